//! `dfsctl policy`: says whether a user may do something with a path, and manages the policies of users for S3.
mod s3;
mod users;

use bytes::Bytes;
use clap::Subcommand;
use dfs_cli::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_cli::quote;
use dfs_fs::v1::FileAction;
use dfs_fs::{Address, When};
use serde_json::json;
use std::ffi::OsString;
use std::path::PathBuf;

const OF_FILES: [(&str, FileAction); 7] = [
    ("read", FileAction::Read),
    ("write", FileAction::Write),
    ("list", FileAction::List),
    ("stat", FileAction::Stat),
    ("create", FileAction::Create),
    ("remove", FileAction::Remove),
    ("chmod", FileAction::Chmod),
];

#[derive(Subcommand, Debug)]
#[command(after_help = "Examples:\n  dfsctl policy can alice write /demo")]
pub enum Args {
    /// Say whether a user may do something with a path, and why
    Can(Can),
    /// Give a user a policy for S3, or replace it
    #[command(
        after_help = "Through a gateway, the user can then do only what this policy or that of a bucket allows. It does \
not apply to dfsctl or to a mount. See deploy/docs/s3-policies.md.

Examples:
  dfsctl policy set alice policy.json"
    )]
    Set {
        /// The name of the user
        #[arg(value_name = "USER")]
        name: String,
        /// A local file with the policy, in the JSON of AWS
        #[arg(value_name = "FILE", value_parser = local_path())]
        file: PathBuf,
    },
    /// Print the policy of a user
    #[command(after_help = "Examples:\n  dfsctl policy get alice")]
    Get {
        /// The name of the user
        #[arg(value_name = "USER")]
        name: String,
    },
    /// List the users who have a policy
    #[command(after_help = "Examples:\n  dfsctl policy list")]
    List,
    /// Remove the policy of a user, who then has the permissions of files in S3 too
    #[command(after_help = "Examples:\n  dfsctl policy remove alice")]
    Remove {
        /// The name of the user
        #[arg(value_name = "USER")]
        name: String,
    },
}

impl Args {
    /// Returns the verb after `cannot` in errors.
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            Args::Can(_) | Args::Get { .. } | Args::List => "look at",
            Args::Set { .. } | Args::Remove { .. } => "change",
        }
    }
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Actions on files:
  read    Read the contents and the extended attributes
  write   Change a file, or add entries to a directory
  list    List a directory
  stat    See the attributes
  create  Make an entry with this path
  remove  Remove or rename the entry itself
  chmod   Change the mode or the ACL

Exit code 0 means yes, and 1 means no. The answer is about the present. Only an administrator can ask about another user.

Examples:
  dfsctl policy can alice write /demo
  dfsctl policy can alice list /demo -o json
  dfsctl policy can alice s3:GetObject /demo/a.txt --with aws:SourceIp=10.0.0.7")]
pub struct Can {
    /// A user of the cluster, such as alice; for S3 also anonymous
    #[arg(value_name = "USER")]
    who: String,
    /// An action on files, or one of S3 such as s3:GetObject
    #[arg(value_name = "ACTION", value_parser = parse_action)]
    action: Action,
    /// A path, such as /demo/a.txt
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// For S3: the directory whose subdirectories are the buckets
    #[arg(long, value_name = "PATH", default_value = "/")]
    root: String,
    /// For S3: the value of a key that conditions name; can be repeated
    #[arg(long = "with", value_name = "KEY=VALUE", value_parser = s3::parse_fact)]
    facts: Vec<s3::Fact>,
}

#[derive(Clone, Debug)]
struct Action {
    word: String,
    /// `None`: it is an action of S3.
    of_files: Option<FileAction>,
}

fn parse_action(word: &str) -> Result<Action, String> {
    let of_files = OF_FILES.iter().find(|it| it.0 == word).map(|it| it.1);
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|it| it.is_ascii_alphabetic());
    if of_files.is_none() && !word.strip_prefix("s3:").is_some_and(is_name) {
        let words = OF_FILES.map(|it| it.0).join(", ");
        return Err(format!(
            "use {words}, or an action of S3 such as s3:GetObject"
        ));
    }
    let word = word.to_owned();
    Ok(Action { word, of_files })
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Can(args) => Box::pin(can(call, args)).await,
        Args::Set { name, file } => Box::pin(users::set(call, &name, &file)).await,
        Args::Get { name } => Box::pin(users::get(call, &name)).await,
        Args::List => Box::pin(users::list(call)).await,
        Args::Remove { name } => Box::pin(users::change(call, &name, Bytes::new())).await,
    }
}

async fn can(call: &Call, args: Can) -> Outcome {
    let place = call.place(&args.path).await?;
    if place.when != When::Head {
        let what = format!("cannot ask about {}", place.typed);
        let why = "permissions are explained only for the present";
        return Err(Failure::usage(what, why, "Omit the moment"));
    }
    let seen = match args.action.of_files {
        Some(action) => place.fs.can(&args.who, action, &place.at).await?,
        None => {
            let question = s3::Question {
                who: &args.who,
                action: args.action.word.trim_start_matches("s3:"),
                at: &place.at,
                root: Address::new(&args.root)?,
                facts: &args.facts,
            };
            Box::pin(question.answer(&place.fs)).await?
        }
    };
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
        "user": args.who, "action": args.action.word,
        "path": place.at.to_string(), "allowed": verdict.is_allowed,
        "why": verdict.why, "advice": verdict.advice,
    });
    let name = place.typed.name_of(path);
    call.output
        .data("Permission", seen.lsn, fields, &name, &text)
}
