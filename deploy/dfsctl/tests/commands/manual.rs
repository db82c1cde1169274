//! Types the manual: every `console` block of a page runs in a shell, in the order of the page. The output must equal
//! the lines below the commands.
//!
//! Numbers in lines that describe the machine differ between runs (`LOOKS`). LSNs and the ids of operations differ,
//! too: if a command contains one of the page, the test replaces it by the one that was printed. With `REWRITE=1` in the
//! environment, a page that differs is rewritten.
use crate::nodes::free_address;
use crate::system::System;
use crate::transcript::{operation_id, steady};
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Write as _};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// The pages with commands. A test below checks that the others have none.
const PAGES: [&str; 5] = [
    "README.md",
    "deploy/docs/configuration.md",
    "deploy/docs/first-steps.md",
    "deploy/docs/monitoring.md",
    "deploy/docs/operate.md",
];
/// The output of these commands depends on the machine and on the order in which processes start, so the test
/// compares only the first words of each line.
const LOOKS: [&str; 6] = ["dev up", "log show", "node", "offline", "status", "verify"];
/// The time for a page. It starts up to a dozen processes, and the machine may be busy.
const SECONDS: &str = "300";
/// Printed after the output of each command.
const MARK: &str = "=====ended=====";
/// The default port and directory of `dfsctl dev up`.
const DEV_PORT: &str = "9010";
const DEV_DIR: &str = "/home/me/.local/share/dfsctl/dev";
const ONE_HOST: &str = "deploy/config/one-host";
const ONE_HOST_DATA: &str = "/tmp/dfs-one-host";

#[test]
fn readme() {
    typed("README.md");
}

#[test]
fn configuration() {
    typed("deploy/docs/configuration.md");
}

#[test]
fn first_steps() {
    typed("deploy/docs/first-steps.md");
}

#[test]
fn monitoring() {
    typed("deploy/docs/monitoring.md");
}

#[test]
fn operate() {
    typed("deploy/docs/operate.md");
}

#[test]
fn every_page_with_commands_is_typed() {
    let pages = std::fs::read_dir(root().join("deploy/docs")).expect("listed");
    let names = pages.map(|page| page.expect("read").file_name().into_string().expect("text"));
    let mut with_commands: BTreeSet<String> = names.map(|it| format!("deploy/docs/{it}")).collect();
    with_commands.insert("README.md".into());
    with_commands.retain(|name| read(name).contains("```console\n$ "));
    let typed: BTreeSet<String> = PAGES.map(String::from).into();
    assert_eq!(with_commands, typed);
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(page: &str) -> String {
    std::fs::read_to_string(root().join(page)).expect("a page")
}

/// Types all commands of a page, and compares their output.
fn typed(page: &str) {
    let text = read(page);
    let mut shell = Shell::open(&text);
    let (mut now, mut differs) = (String::new(), Vec::new());
    let mut lines = text.lines().peekable();
    let mut in_console = false;
    while let Some(line) = lines.next() {
        in_console = match line {
            "```console" => true,
            "```" => false,
            _ => in_console,
        };
        let Some(command) = line.strip_prefix("$ ").filter(|_| in_console) else {
            let _ = writeln!(now, "{line}");
            continue;
        };
        let below = |line: &&str| !line.starts_with("$ ") && *line != "```";
        let expected: Vec<&str> = std::iter::from_fn(|| lines.next_if(below)).collect();
        let command = shell.lsns.in_command(command);
        let printed = shell.run(&command);
        let _ = writeln!(now, "$ {command}");
        printed
            .iter()
            .for_each(|line| now.push_str(&format!("{line}\n")));
        if !is_same(&command, &expected, &printed) {
            differs.push(format!("$ {command}\n{}", printed.join("\n")));
        }
        shell.lsns.learn(&expected, &printed);
    }
    if dfs_env::given::variable("REWRITE").is_some() && !differs.is_empty() {
        std::fs::write(root().join(page), now).expect("written");
        return;
    }
    let differs = differs.join("\n");
    assert!(
        differs.is_empty(),
        "{page} shows something else (REWRITE=1 rewrites it):\n{differs}"
    );
}

fn is_same(command: &str, expected: &[&str], printed: &[String]) -> bool {
    let looks = LOOKS
        .iter()
        .any(|verb| command.contains(&format!("dfsctl {verb}")));
    let printed = printed.iter().map(String::as_str);
    if !looks {
        return printed
            .map(steady)
            .eq(expected.iter().map(|line| steady(line)));
    }
    let printed: BTreeSet<String> = printed.map(first_words).collect();
    printed == expected.iter().map(|line| first_words(line)).collect()
}

/// Returns the first two words of a line, without numbers and ids.
fn first_words(line: &str) -> String {
    let words = line.split_whitespace().take(2);
    let words = words.map(|word| match word.contains(|c: char| c.is_ascii_digit()) {
        true => word.split_once('/').map_or("#", |(role, _)| role),
        false => word,
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Maps the LSNs of the page to those of this run.
#[derive(Default)]
struct Lsns(BTreeMap<String, String>);

impl Lsns {
    /// Learns LSNs from lines that differ only in numbers, because their LSNs are at the same positions.
    fn learn(&mut self, expected: &[&str], printed: &[String]) {
        for (old, new) in expected.iter().zip(printed) {
            if steady(old) == steady(new) {
                let pairs = lsns(old).into_iter().zip(lsns(new));
                self.0
                    .extend(pairs.map(|(was, is)| (old[was].into(), new[is].into())));
            }
        }
    }

    fn in_command(&self, command: &str) -> String {
        let mut now = command.to_owned();
        for place in lsns(command).into_iter().rev() {
            if let Some(lsn) = self.0.get(&command[place.clone()]) {
                now.replace_range(place, lsn);
            }
        }
        now
    }
}

/// Returns the positions of the LSNs and of the ids of operations in a line.
fn lsns(line: &str) -> Vec<Range<usize>> {
    let behind = |before: &'static str| {
        line.match_indices(before).map(move |(at, _)| {
            let begin = at + before.len();
            let digits = line[begin..].bytes().take_while(u8::is_ascii_digit);
            begin..begin + operation_id(&line[begin..]).unwrap_or(digits.count())
        })
    };
    let mut found: Vec<Range<usize>> = ["lsn ", "@", "log show ", "undo "]
        .into_iter()
        .flat_map(behind)
        .collect();
    found.retain(|place| !place.is_empty());
    found.sort_by_key(|place| place.start);
    found
}

/// A bash that runs one command after the other, with its own directory and ports.
struct Shell {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    lsns: Lsns,
    /// Addresses and paths of the page, with those that the test uses instead.
    places: Vec<(String, String)>,
    /// This is the last field, because `dev down` needs its directory.
    system: System,
}

impl Shell {
    fn open(page: &str) -> Shell {
        let system = System::new();
        let here = system.path("here");
        std::fs::create_dir(&here).expect("made");
        let places = places(&system, page);
        let programs = programs(&system);
        // `timeout` ends the shell and all processes that it has started.
        let mut command = Command::new("timeout");
        command.args([SECONDS, "bash"]).env_clear();
        command.env("PATH", format!("{programs}:/usr/bin:/bin"));
        command.env("LC_ALL", "C.UTF-8").env("TZ", "UTC");
        system.settle(&mut command);
        command.current_dir(here);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().expect("bash and timeout are installed");
        let input = process.stdin.take().expect("piped");
        let output = BufReader::new(process.stdout.take().expect("piped"));
        let lsns = Lsns::default();
        let mut shell = Shell {
            process,
            input,
            output,
            lsns,
            places,
            system,
        };
        shell.run("exec 2>&1");
        shell
    }

    /// Runs one command, and returns the lines of its output.
    fn run(&mut self, command: &str) -> Vec<String> {
        let typed = self
            .places
            .iter()
            .fold(command.to_owned(), |line, (page, here)| {
                line.replace(page, here)
            });
        // Each command finds the exit code of the previous one, and has no input.
        let script =
            format!("(exit $code)\n{{ {typed}\n}} < /dev/null\ncode=$?; echo; echo {MARK} $code\n");
        self.input.write_all(script.as_bytes()).expect("it listens");
        let mut printed = Vec::new();
        loop {
            let mut line = String::new();
            let length = self.output.read_line(&mut line).expect("text");
            assert_ne!(
                length, 0,
                "the shell ended, or it took longer than {SECONDS} s: {command}\n{printed:#?}"
            );
            if let Some(code) = line.strip_prefix(MARK) {
                printed.pop_if(|last: &mut String| last.is_empty());
                let code = code.trim();
                let is_told = code == "0" || !printed.is_empty();
                assert!(is_told, "{command}: exit code {code}, and not a word");
                return printed;
            }
            // On a busy machine, any command may say what it waits for.
            if !line.starts_with("waiting: ") {
                printed.push(self.as_on_the_page(line.trim_end_matches('\n')));
            }
        }
    }

    fn as_on_the_page(&self, line: &str) -> String {
        let line = self
            .places
            .iter()
            .fold(line.to_owned(), |line, (page, here)| {
                line.replace(here, page)
            });
        let dev = self.system.path("dev").display().to_string();
        let line = line.replace(&dev, DEV_DIR);
        let mut parts = line.split("127.0.0.1:");
        let mut now = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let digits = part.bytes().take_while(u8::is_ascii_digit).count();
            let (port, rest) = part.split_at(digits);
            let is_known = self
                .places
                .iter()
                .any(|(page, _)| page.ends_with(&format!(":{port}")));
            let port = if is_known { port } else { DEV_PORT };
            now.push_str(&format!("127.0.0.1:{port}{rest}"));
        }
        now
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // `timeout` leads the process group of everything that was started here. `System` stops the systems of `dev
        // up`.
        let _ = kill_process_group(Pid::from_child(&self.process), Signal::KILL);
        let _ = self.process.wait();
    }
}

/// Creates a directory with a `dfsctl` whose `dev up` uses a free port, because the default port may be in use.
fn programs(system: &System) -> String {
    let script = format!(
        "#!/bin/sh\n[ \"$1 $2\" != \"dev up\" ] || set -- \"$@\" --port 0\nexec {} \"$@\"\n",
        env!("CARGO_BIN_EXE_dfsctl")
    );
    let program = system.write("bin/dfsctl", script);
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("set");
    system.path("bin").display().to_string()
}

/// Writes the configurations of a cluster on one host, with the directory of the test and with free ports.
fn places(system: &System, page: &str) -> Vec<(String, String)> {
    if !page.contains(&format!("{ONE_HOST}/$")) {
        return Vec::new();
    }
    let files = std::fs::read_dir(root().join(ONE_HOST)).expect("listed");
    let files: Vec<PathBuf> = files.map(|file| file.expect("read").path()).collect();
    let texts: Vec<String> = files
        .iter()
        .map(|file| std::fs::read_to_string(file).expect("text"))
        .collect();
    let all = texts.iter().map(String::as_str).chain([page]);
    let addresses: BTreeSet<String> = all.flat_map(addresses).collect();
    let mut places: Vec<(String, String)> = addresses
        .into_iter()
        .map(|address| (address, free_address()))
        .collect();
    let data = system.path("one-host").display().to_string();
    places.push((ONE_HOST_DATA.to_owned(), data));
    let configurations = system.path("here").join(ONE_HOST);
    std::fs::create_dir_all(&configurations).expect("made");
    for (file, text) in files.iter().zip(texts) {
        let text = places
            .iter()
            .fold(text, |text, (page, here)| text.replace(page, here));
        std::fs::write(configurations.join(file.file_name().expect("a name")), text)
            .expect("written");
    }
    places
}

fn addresses(text: &str) -> impl Iterator<Item = String> {
    let behind = text.split("127.0.0.1:").skip(1);
    behind.map(|rest| {
        let port: String = rest.chars().take_while(char::is_ascii_digit).collect();
        format!("127.0.0.1:{port}")
    })
}
