//! `dfsctl run`: runs many command lines in one process, in parallel, and reports a result for each.
mod line;
mod lines;

use crate::arguments::{Arguments, Command, LineParser};
use crate::{client, usage};
use dfs_cli::options::GlobalOptions;
use dfs_cli::{Call, Exit, Failure, Outcome, put_json_bytes};
use dfs_env::text::look_alike;
use futures::FutureExt;
use futures::future::{Fuse, FusedFuture};
use futures::stream::{FuturesUnordered, StreamExt};
use lines::{Line, Lines};
use serde_json::json;
use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// The largest output of one line. It is kept in memory until the line ends, so that the outputs of lines are not
/// mixed.
const OUTPUT_BYTES_MAX: usize = 16 << 20;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Each line is a command without the word dfsctl. Words are quoted as in a shell, and \
        # begins a comment. There are no variables and no pipes, and only commands that use a cluster are \
        allowed. The text is UTF-8 or UTF-16. With -j, several lines run at the same time and end in any \
        order.

The options --profile, --sequencers, --at, --consistency, --timeout, --literal, --dry-run and --yes apply to \
        every line. -o and -q control how the results are shown; a line can have its own. --if-lsn is only \
        allowed in a line.

For each line, its output is printed, and then its number, exit code and text. With -o json or -o jsonl this \
        is one JSON object per line, and with -o yaml one document. Output that is not text is in \
        output_hex.

The exit code is the worst of all lines. From mild to bad: 0 1 3 4 9 2 6 12 5 11 10 7 8 13.

Examples:
  dfsctl run cmds.txt -j 32
  printf 'mkdir /new\\nput a.txt /new/\\n' | dfsctl run
  dfsctl run --stop deploy.txt -o jsonl"
)]
pub(crate) struct Args {
    /// File with one command per line; - is standard input
    #[arg(value_name = "FILE", default_value = "-")]
    file: PathBuf,
    /// Number of lines that run at the same time
    #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: u16,
    /// Start no further line after a failure
    #[arg(long)]
    stop: bool,
}

type Parsed = Result<(GlobalOptions, client::Command), Failure>;

struct Ended {
    number: u64,
    text: String,
    exit: Exit,
    /// Each line is a separate request.
    request_id: String,
    /// The LSN that the command has printed; 0: it has printed none.
    lsn: u64,
    output: Vec<u8>,
    /// The id of its records, if it has any.
    operation: Option<String>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Exit {
    let done = Box::pin(all(call, &args)).await;
    call.connections.close().await;
    call.end(done)
}

async fn all(call: &Call, args: &Args) -> Outcome {
    if call.options.if_lsn.is_some() {
        let why = "a batch changes many entries, and the condition is for one";
        let advice = "Nothing was done; write --if-lsn into the line that it is for";
        return Err(Failure::usage("--if-lsn is not for run", why, advice));
    }
    let from_stdin = args.file == Path::new("-");
    let mut idle = Some(Lines::open(&args.file)?);
    // Running lines continue while the next one is read, because its writer may be waiting for a result.
    let mut reading = Fuse::terminated();
    let mut running = FuturesUnordered::new();
    let (mut sum, mut parser) = (Sum::default(), LineParser::new());
    let mut begin = |line: Line| {
        let parsed = parsed(&mut parser, &line.text, line.words);
        one(call, line.number, line.text, parsed, from_stdin)
    };
    let jobs = usize::from(args.jobs);
    loop {
        // Lines that begin together share messages and frames. With --stop, each waits for the failures before it.
        while !args.stop
            && running.len() < jobs
            && let Some(line) = idle.as_mut().and_then(Lines::next_in_memory)
        {
            running.push(begin(line));
        }
        let may_begin = !args.stop || sum.worst == Exit::Done;
        let has_room = may_begin && running.len() < jobs;
        if let Some(mut lines) = idle.take_if(|_| has_room) {
            let read = call.env.blocking(move || (lines.next(), lines));
            reading = read.boxed().fuse();
        }
        tokio::select! {
            biased;
            Some(ended) = running.next() => {
                sum.add(&ended);
                tell(call, &ended)?;
            }
            (read, lines) = &mut reading, if may_begin && !reading.is_terminated() => {
                if let Some(line) = read? {
                    idle = Some(lines);
                    running.push(begin(line));
                }
            }
            else => break,
        }
    }
    sum.tell(call);
    Ok(())
}

/// The result of all lines.
struct Sum {
    worst: Exit,
    ended: u64,
    failed: u64,
}

impl Default for Sum {
    fn default() -> Sum {
        Sum {
            worst: Exit::Done,
            ended: 0,
            failed: 0,
        }
    }
}

impl Sum {
    fn add(&mut self, ended: &Ended) {
        self.worst = self.worst.worse(ended.exit);
        self.ended += 1;
        self.failed += u64::from(ended.exit != Exit::Done);
    }

    fn tell(&self, call: &Call) {
        let lines = if self.ended == 1 { "line" } else { "lines" };
        call.messages
            .note(&format!("{} {lines}, {} failed", self.ended, self.failed));
        call.exit.add(self.worst);
    }
}

async fn one(call: &Call, number: u64, text: String, parsed: Parsed, from_stdin: bool) -> Ended {
    let output = Held::default();
    let heading = format!("line {number}: {text}");
    let part = |options| {
        let part = call.part(options, Box::new(output.clone()), heading);
        match from_stdin {
            true => part.without_stdin(),
            false => part,
        }
    };
    let (exit, part) = match parsed {
        Ok((options, command)) => {
            let part = part(options);
            (client::run(&part, command).await, part)
        }
        Err(failure) => {
            let part = part(GlobalOptions::default());
            (part.end(Err(failure)), part)
        }
    };
    Ended {
        number,
        text,
        exit,
        lsn: part.output.lsn(),
        request_id: part.request_id,
        output: output.take(),
        operation: part.output.operation(),
    }
}

fn parsed(parser: &mut LineParser, text: &str, words: Result<Vec<OsString>, String>) -> Parsed {
    let advice = "Correct this line and run it again; the other lines have run";
    let what = || format!("cannot understand `{text}`");
    let not_understood = |why: String| {
        let why = format!("{why}{}", look_alike(text));
        Failure::usage(what(), why, advice)
    };
    let words = words.map_err(not_understood)?;
    let named = words.first().is_some_and(|word| word == "dfsctl");
    let program = (!named).then(|| OsString::from("dfsctl"));
    let arguments = parser.parse(program.into_iter().chain(words).collect());
    match arguments {
        Ok(Arguments {
            options,
            command: Command::Client(command),
        }) => Ok((options, command)),
        Ok(_) => {
            let why = "a batch can only run commands that use a cluster";
            Err(Failure::usage(what(), why, advice))
        }
        Err(error) => Err(not_understood(usage::wrong(&error))),
    }
}

fn tell(call: &Call, ended: &Ended) -> Outcome {
    let (number, exit) = (ended.number, ended.exit as u8);
    if call.output.is_json() {
        let mut fields = json!({
            "line": number, "command": ended.text, "exit": exit, "request_id": ended.request_id,
        });
        put_json_bytes(&mut fields, "output", &ended.output);
        if let Some(id) = &ended.operation {
            fields["operation"] = id.as_str().into();
        }
        return call.output.object("Line", ended.lsn, fields);
    }
    call.output.raw(&ended.output)?;
    if call.options.quiet {
        return call.output.flush();
    }
    let is_ended = ended.output.last().is_none_or(|last| *last == b'\n');
    let begin = if is_ended { "" } else { "\n" };
    let result = format!("{begin}{number}\t{exit}\t{}\n", ended.text);
    call.output.raw(result.as_bytes())?;
    call.output.flush()
}

/// Output that is kept until the line has ended.
#[derive(Clone, Default)]
struct Held(Arc<Mutex<Vec<u8>>>);

impl Held {
    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Write for Held {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if held.len() + bytes.len() > OUTPUT_BYTES_MAX {
            let why = "a line of a batch can print at most 16 MiB: run this command alone";
            return Err(io::Error::other(why));
        }
        held.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
