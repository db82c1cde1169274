//! `dfsctl hdfs dfs -ls …`: the file system shell of HDFS, with the output and exit codes that scripts rely on.
//!
//! - each family of commands has a file; `usage.rs`: their names and options
//! - `generic.rs`, `authority.rs`: choose the cluster; `uri.rs`, `words.rs`, `resolve.rs`: find the paths that words
//!   mean
//! - `location.rs`, `local_path.rs`: paths in the cluster and on this machine; `copy_into.rs`: copies between them;
//!   `action.rs`: carries out changes, or describes them
//! - this file: runs a command and reports its errors
mod acl;
mod action;
mod authority;
mod contents;
mod copies;
mod copy_into;
mod count;
mod dfsadmin;
mod find;
mod generic;
mod instead;
mod list;
mod local_path;
mod location;
mod look;
mod move_from_local;
mod names;
mod quota;
mod resolve;
mod setrep;
mod summary;
mod touch;
mod unpacked;
mod uri;
mod usage;
mod words;
mod xattr;

use dfs_cli::Doing;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome, Unusable};
use dfs_cli::options::GlobalOptions;
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress, say};
use dfs_fs::{Code, Refusal, v1};
use futures::future::LocalBoxFuture;
use std::ffi::OsString;
use words::Words;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "These commands exist: -appendToFile -cat -checksum -chgrp -chmod -chown \
        -copyFromLocal -copyToLocal -count -cp -df -du -find -get -getfacl -getfattr -getmerge -head -help \
        -ls -mkdir -moveFromLocal -mv -put -rm -rmdir -setfacl -setfattr -stat -tail -test -text -touch \
        -touchz -truncate -usage. To see the arguments of one: dfsctl hdfs dfs -help ls.

A path is /a/b, hdfs://host:port/a/b, file:///a/b for a file of this machine, or relative to /user/NAME, \
        where NAME is HADOOP_USER_NAME or the current user. Write ./a:b if a name contains a colon. An @ is \
        part of the name; to read the past, use dfsctl --at -1h hdfs dfs ….

The host of an address must be a sequencer of a profile, or the name of a profile. So that existing scripts \
        with hdfs://nn1:8020/a work, add the cluster as the profile nn1. Unknown hosts are refused. \
        Addresses without a host use the current profile. The generic options -fs, -D fs.defaultFS and -conf \
        choose the cluster, too; all others have no effect.

Removed files stay readable at earlier moments, so there is no trash. Directories are merged into existing \
        ones, and existing files are replaced only with -f. Times are in UTC. --dry-run before hdfs shows \
        what would be done.

Besides dfs there is dfsctl hdfs dfsadmin with -safemode get|enter|leave|wait, -setQuota, -clrQuota, \
        -setSpaceQuota and -clrSpaceQuota. A quota of space counts the sizes of files, without their copies.

Exit code 0: done. 1: at least one part failed. 255: unknown command.

Examples:
  dfsctl hdfs dfs -ls /demo
  dfsctl hdfs dfs -put -f a.txt /demo
  dfsctl hdfs dfs -test -d /demo && echo a directory
  dfsctl profile add nn1 10.0.0.1:9010 && dfsctl hdfs dfs -ls hdfs://nn1:8020/demo"
)]
pub struct Args {
    /// The word dfs, and then a command with its options and paths
    #[arg(
        required = true,
        num_args = 1..,
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_names = ["dfs", "COMMAND"]
    )]
    words: Vec<OsString>,
}

/// An error message: the line on standard error after the name of the command.
struct Complaint {
    /// Empty if nobody reads the output any more.
    line: String,
    /// The command line itself is wrong.
    usage: bool,
    /// There is no such file.
    absent: bool,
    /// The credentials have ended. See [`Failure::have_credentials_ended`].
    ends_command: bool,
    /// As in [`Failure`].
    unusable: Option<Box<Unusable>>,
}

impl Complaint {
    fn of(line: String) -> Complaint {
        Complaint {
            line,
            usage: false,
            absent: false,
            ends_command: false,
            unusable: None,
        }
    }

    fn usage(line: String) -> Complaint {
        Complaint {
            usage: true,
            ..Complaint::of(line)
        }
    }

    fn empty_path() -> Complaint {
        Complaint::usage("Can not create a Path from an empty string".into())
    }

    fn absent(shown: &str) -> Complaint {
        Complaint {
            absent: true,
            ..Complaint::of(format!("`{shown}': No such file or directory"))
        }
    }

    fn no_directory(shown: &str) -> Complaint {
        Complaint::of(format!("`{shown}': Is not a directory"))
    }

    fn exists(shown: &str) -> Complaint {
        Complaint::of(format!("`{shown}': File exists"))
    }
}

type ShellResult<T = ()> = Result<T, Complaint>;

impl From<Failure> for Complaint {
    fn from(failure: Failure) -> Complaint {
        let line = match failure.silent {
            true => String::new(),
            false => format!("{}: {}", failure.what, failure.why),
        };
        Complaint {
            ends_command: failure.have_credentials_ended(),
            unusable: failure.unusable,
            ..Complaint::of(line)
        }
    }
}

/// Describes a refusal about a path in the words of HDFS.
fn complaint(path: &str, refusal: &Refusal) -> Complaint {
    if refusal.is_of_sign_in() {
        return Failure::from(refusal.clone()).into();
    }
    let said = refusal.get();
    let why = match refusal.code() {
        Code::NotFound => "No such file or directory",
        Code::Exists => "File exists",
        Code::NotEmpty => "Directory is not empty",
        Code::Denied => "Permission denied",
        Code::WrongKind if refusal.found_kind() == v1::Kind::File => "Is not a directory",
        Code::WrongKind if refusal.found_kind() == v1::Kind::Directory => "Is a directory",
        _ => &said.why,
    };
    Complaint::of(format!("`{path}': {why}"))
}

/// A path as the user gave it, and its place in a cluster.
#[derive(Clone)]
struct Path {
    /// The path as HDFS would print it.
    shown: String,
    place: ResolvedAddress,
}

impl Path {
    fn up_to_date(mut self) -> Path {
        self.place = self.place.up_to_date();
        self
    }

    fn refused(&self) -> impl Fn(Refusal) -> Complaint + '_ {
        |refusal| complaint(&self.shown, &refusal)
    }

    async fn stat(&self) -> ShellResult<dfs_fs::Seen<dfs_fs::Entry>> {
        let seen = self.place.fs.stat(&self.place.at, self.place.when).await;
        seen.map_err(self.refused())
    }

    /// Like `stat`, but for a symlink it returns the entry to which that leads, if there is one.
    async fn followed(&self) -> ShellResult<(Path, dfs_fs::Seen<dfs_fs::Entry>)> {
        let (mut path, seen) = (self.clone(), self.stat().await?);
        if seen.kind != dfs_fs::Kind::Symlink {
            return Ok((path, seen));
        }
        let place = &self.place;
        match place.fs.follow_links(&place.at, place.when).await {
            Ok((end, seen)) => {
                path.place = place.elsewhere(end.path())?;
                Ok((path, seen))
            }
            Err(it) if matches!(it.code(), Code::NotFound | Code::WrongKind) => Ok((path, seen)),
            Err(refusal) => Err(complaint(&self.shown, &refusal)),
        }
    }

    async fn find(&self) -> ShellResult<Option<dfs_fs::Entry>> {
        let found = self.place.fs.find(&self.place.at, self.place.when).await;
        Ok(found.map_err(self.refused())?.map(|seen| seen.value))
    }

    fn join(&self, name: &[u8]) -> ShellResult<Path> {
        let place = self.place.join(name)?;
        let shown = uri::shown_below(&self.shown, &quote::shown(name));
        Ok(Path { shown, place })
    }
}

/// Runs a command and returns its exit code.
pub fn run(call: &Call, args: Args) -> LocalBoxFuture<'_, Exit> {
    let doing = Doing {
        verb: "use",
        reports_problems: false,
    };
    dfs_cli::run(call, doing, begun(call, args))
}

async fn begun(call: &Call, args: Args) -> Outcome {
    call.options
        .one_record("an HDFS command may change many entries")?;
    let mut words = args.words;
    check_no_global_flag(&words)?;
    let program = words.remove(0).to_string_lossy().into_owned();
    if program == "dfsadmin" {
        if let Err(complaint) = dfsadmin::run(call, Words::new(words)).await {
            complain(call, &program, &complaint);
        }
        return Ok(());
    }
    if program != "dfs" {
        let what = "unknown program";
        let advice = "Write, for example, dfsctl hdfs dfs -ls /demo";
        let advice = instead::instead_of(&program).unwrap_or(advice);
        let why = "dfsctl has only the commands of `hdfs dfs`";
        return Err(Failure::usage(what, why, advice));
    }
    if let Err(complaint) = generic::take(call, &mut words) {
        complain(call, &program, &complaint);
        return Ok(());
    }
    if words.is_empty() {
        usage::all().iter().for_each(|line| say(line));
        call.exit.add(Exit::HdfsUsage);
        return Ok(());
    }
    let wants_help = possible_flags(&words).any(|word| word == "--help");
    let command = words.remove(0).to_string_lossy().into_owned();
    let name = command.trim_start_matches('-');
    let done = match wants_help {
        true => usage::show(call, true, Words::new(vec![name.into()])),
        false => dispatch(call, name, Words::new(words)).await,
    };
    if let Err(complaint) = done {
        complain(call, name, &complaint);
    }
    Ok(())
}

/// Returns the words after the first one, except for paths after `--` and the value of an extended attribute.
fn possible_flags(words: &[OsString]) -> impl Iterator<Item = &str> {
    let pairs = words.windows(2).take_while(|pair| pair[1] != "--");
    pairs
        .filter(|pair| pair[0] != "-v")
        .filter_map(|pair| pair[1].to_str())
}

/// HDFS would take `--dry-run` after a path for another path, and so remove the first one.
fn check_no_global_flag(words: &[OsString]) -> Outcome {
    let Some(flag) = possible_flags(words).find(|word| GlobalOptions::is_long_flag(word)) else {
        return Ok(());
    };
    let what = format!("{flag} is not an option of HDFS");
    let advice = format!("Write it before the word hdfs; if it is a path, write ./{flag}");
    Err(Failure::usage(
        what,
        "options of dfsctl have no effect here",
        advice,
    ))
}

/// Reports the failure of one entry. Returns it instead if the command should not continue with the others.
fn go_on(call: &Call, name: &str, done: ShellResult) -> ShellResult {
    match done {
        Err(complaint) if !complaint.ends_command => complain(call, name, &complaint),
        done => done?,
    }
    Ok(())
}

fn complain(call: &Call, name: &str, complaint: &Complaint) {
    if complaint.line.is_empty() || call.messages.is_repeated(complaint.unusable.as_deref()) {
        return;
    }
    let line = quote::one_line(&complaint.line);
    match complaint.usage {
        true => say(&format!("-{name}: {line}")),
        false => say(&format!("{name}: {line}")),
    }
    if complaint.usage {
        match (usage::find(name), instead::instead_of(name)) {
            (Some(usage), _) => say(&usage::line(usage)),
            (None, Some(advice)) => say(&format!("  do:  {advice}")),
            (None, None) => {}
        }
    }
    call.messages.print_request_id();
    call.exit.add(if complaint.usage {
        Exit::HdfsUsage
    } else {
        Exit::Other
    });
}

/// The commands that may overwrite or remove something. At a terminal they print how to undo it.
const REPLACING: [&str; 13] = [
    "put",
    "copyFromLocal",
    "moveFromLocal",
    "cp",
    "rm",
    "rmr",
    "rmdir",
    "truncate",
    "chmod",
    "chown",
    "chgrp",
    "setfacl",
    "setfattr",
];

/// The other commands that change files.
const ADDING: [&str; 6] = ["appendToFile", "mkdir", "mv", "setrep", "touch", "touchz"];

fn changes_files(command: &str) -> bool {
    REPLACING.contains(&command) || ADDING.contains(&command)
}

async fn dispatch(call: &Call, name: &str, words: Words) -> ShellResult {
    let known = usage::find(name).map_or("", |usage| usage.name);
    // They would choose their files in the past, and change them in the present. The source of a copy is only read.
    if known != "cp" && changes_files(known) {
        call.options
            .check_present(|| "cannot change files".into())?;
    }
    // Scripts for HDFS may take any line on standard error for a failure.
    if REPLACING.contains(&known) && std::io::IsTerminal::is_terminal(&std::io::stderr()) {
        call.undoing.replaces();
    }
    match known {
        "help" | "usage" => usage::show(call, name == "help", words),
        "ls" | "lsr" => list::ls(call, name, words).await,
        "du" | "dus" => summary::du(call, name, words).await,
        "count" => count::count(call, words).await,
        "df" => summary::df(call, words).await,
        "stat" => look::stat(call, words).await,
        "test" => look::test(call, words).await,
        "checksum" => look::checksum(call, words).await,
        "find" => find::find(call, words).await,
        "cat" | "text" => contents::cat(call, name, words).await,
        "head" | "tail" => contents::head_or_tail(call, name, words).await,
        "put" | "copyFromLocal" | "moveFromLocal" => contents::put(call, name, words).await,
        "moveToLocal" => {
            let why = "HDFS never had this command: use -get, and then -rm";
            Err(Complaint::of(why.into()))
        }
        "get" | "copyToLocal" => contents::get(call, name, words).await,
        "getmerge" => contents::getmerge(call, words).await,
        "appendToFile" => contents::append(call, words).await,
        "mkdir" => names::mkdir(call, words).await,
        "rm" | "rmr" => names::rm(call, name, words).await,
        "rmdir" => names::rmdir(call, words).await,
        "mv" => names::mv(call, words).await,
        "cp" => names::cp(call, words).await,
        "touchz" => touch::touchz(call, words).await,
        "touch" => touch::touch(call, words).await,
        "truncate" => names::truncate(call, words).await,
        "chmod" | "chown" | "chgrp" => names::change(call, name, words).await,
        "getfacl" => acl::get(call, words).await,
        "setfacl" => acl::set(call, words).await,
        "setrep" => setrep::setrep(call, words).await,
        "getfattr" => xattr::get(call, words).await,
        "setfattr" => xattr::set(call, words).await,
        _ => Err(Complaint::usage("Unknown command".into())),
    }
}

fn print(call: &Call, line: &str) -> ShellResult {
    Ok(call.output.raw(format!("{line}\n").as_bytes())?)
}
