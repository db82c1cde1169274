//! `dfsctl policy can`: says whether a user may do something with a path, and why.
use clap::{Subcommand, ValueEnum};
use dfs_cli::Call;
use dfs_cli::address;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::quote;
use dfs_fs::When;
use dfs_fs::v1::FileAction;
use serde_json::json;
use std::ffi::OsString;

#[derive(Subcommand, Debug)]
#[command(after_help = "Examples:\n  dfsctl policy can alice write /demo")]
pub enum Args {
    /// Say whether a user may do something with a path, and why
    Can(Can),
}

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Exit code 0 means yes, and 1 means no. The answer is about the present. Only an administrator can ask \
        about another user.

Examples:
  dfsctl policy can alice write /demo
  dfsctl policy can alice list /demo -o json"
)]
pub struct Can {
    /// A user of the cluster, such as alice
    #[arg(value_name = "USER")]
    who: String,
    /// The action to ask about
    #[arg(value_enum, value_name = "ACTION")]
    action: Action,
    /// A path, such as /demo/a.txt
    #[arg(value_name = "ADDRESS")]
    path: OsString,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Action {
    /// Read the contents and the extended attributes
    Read,
    /// Change a file, or add entries to a directory
    Write,
    /// List a directory
    List,
    /// See the attributes
    Stat,
    /// Make an entry with this path
    Create,
    /// Remove or rename the entry itself
    Remove,
    /// Change the mode or the ACL
    Chmod,
}

pub(crate) async fn run(call: &Call, Args::Can(args): Args) -> Outcome {
    let action = match args.action {
        Action::Read => FileAction::Read,
        Action::Write => FileAction::Write,
        Action::List => FileAction::List,
        Action::Stat => FileAction::Stat,
        Action::Create => FileAction::Create,
        Action::Remove => FileAction::Remove,
        Action::Chmod => FileAction::Chmod,
    };
    let place = call.place(&args.path).await?;
    if place.when != When::Head {
        let what = format!("cannot ask about {}", place.typed);
        let why = "permissions are explained only for the present";
        return Err(Failure::usage(what, why, "Omit the moment"));
    }
    let seen = place.fs.can(&args.who, action, &place.at).await?;
    let (verdict, path) = (&seen.value, place.at.path());
    let why = quote::shown(verdict.why.as_bytes());
    let text = match verdict.is_allowed {
        true => format!("yes: {why}"),
        false => format!("no: {why}\n{}", quote::shown(verdict.advice.as_bytes())),
    };
    if !verdict.is_allowed {
        call.exit.add(Exit::Other);
    }
    let fields = json!({
        "user": args.who, "action": format!("{:?}", args.action).to_lowercase(),
        "path": place.at.to_string(), "allowed": verdict.is_allowed,
        "why": verdict.why, "advice": verdict.advice,
    });
    let name = address::escape(path);
    call.output
        .data("Permission", seen.lsn, fields, &name, &text)
}
