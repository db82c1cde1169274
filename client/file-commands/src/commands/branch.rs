//! `dfsctl branch`: makes, lists, compares, merges and deletes branches, which are writable copies of the whole tree.
mod diff;
mod merge;

use clap::Subcommand;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_cli::pins::{self, Costs};
use dfs_cli::{Call, calendar, profile};
use dfs_fs::v1::{self, NamedPinKind};
use dfs_fs::{Branch, When};
use serde_json::json;

const COLUMNS: [Column; 6] = [
    Column::text("NAME"),
    Column::figure("FORK"),
    Column::text("TIME"),
    Column::text("OWNER"),
    Column::text("SHARED"),
    Column::figure("COST"),
];

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Make a writable copy of the whole tree, from the present or from --at
    ///
    /// It copies nothing, so it takes the same time for any tree. Every command then reads and changes it as NAME:/PATH.
    /// The moment from which it begins is its fork. Only administrators make branches.
    #[command(
        after_help = "Examples:\n  dfsctl branch create trial\n  dfsctl ls trial:/demo\n  dfsctl branch create rescue --at snap/monday"
    )]
    Create {
        /// Letters, digits, `-`, `_` and `.`
        #[arg(value_name = "NAME")]
        name: String,
        /// Let all users work in it, with the permissions that its entries have; default: only administrators
        #[arg(long)]
        shared: bool,
    },
    /// List branches
    ///
    /// The cost is the space on the disks that only the fork of this branch keeps. Files that were written in the branch do
    /// not count.
    #[command(after_help = "Examples:\n  dfsctl branch list")]
    List,
    /// Show one branch
    #[command(after_help = "Examples:\n  dfsctl branch get trial")]
    Get(Named),
    /// Show what was changed in a branch since its fork
    ///
    /// A line begins with + for a new entry, - for a removed one, ~ for a changed one, and > for a moved directory. The
    /// entries of removed and moved directories are not listed. The exit code is 1 if there are changes.
    #[command(after_help = "Examples:\n  dfsctl branch diff trial")]
    Diff(Named),
    /// Make the changes of a branch in the main tree
    ///
    /// No bytes are copied. A change that conflicts with one of the main tree is skipped and listed, and the exit code is 4.
    /// If the command is interrupted, run it again. It prints how to undo the merge. The branch stays until it is deleted.
    #[command(
        after_help = "Examples:\n  dfsctl branch merge trial --dry-run\n  dfsctl branch merge trial"
    )]
    Merge(Named),
    /// Delete a branch, with all its changes
    #[command(after_help = "Examples:\n  dfsctl branch delete trial -y")]
    Delete(Named),
}

#[derive(clap::Args, Debug)]
pub struct Named {
    /// The name of the branch
    #[arg(value_name = "NAME")]
    name: String,
}

impl Args {
    pub(super) fn verb(&self) -> &'static str {
        match self {
            Args::Create { .. } => "branch",
            Args::List | Args::Get(_) => "list",
            Args::Diff(_) => "compare",
            Args::Merge(_) => "merge",
            Args::Delete(_) => "delete",
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Create { name, shared } => create(call, &name, shared).await,
        Args::List => list(call).await,
        Args::Get(Named { name }) => {
            let fs = pins::client(call).await?;
            let seen = fs.pin(&Branch::pin_id(&name)).await?;
            let costs = Costs::of(&fs, std::slice::from_ref(&seen.value)).await?;
            let item = item(&seen.value, &costs);
            call.output.shown("Branch", seen.lsn, item, &COLUMNS)
        }
        Args::Diff(Named { name }) => Box::pin(diff::run(call, &name)).await,
        Args::Merge(Named { name }) => Box::pin(merge::run(call, &name)).await,
        Args::Delete(Named { name }) => {
            pins::delete(call, &pins::client(call).await?, &Branch::pin_id(&name)).await
        }
    }
}

async fn create(call: &Call, name: &str, is_shared: bool) -> Outcome {
    let root = call.place_unresolved("/").await?;
    let prefix = prefix_of(call, name)?;
    let lsn = root.fs.create_branch(name, root.when, is_shared).await?.lsn;
    let fork_lsn = match root.when {
        When::Head => lsn,
        when => root.fs.resolve(when).await?.lsn,
    };
    let fields = json!({ "tree": lsn, "pinned_lsn": fork_lsn, "shared": is_shared });
    let id = Branch::pin_id(name);
    pins::changed(call, "BranchCreated", "created", &id, fields, lsn)?;
    if prefix != name {
        call.messages.note(&format!(
            "warning: {name}:/PATH means the main tree of the profile {name}; for this branch, write {prefix}:/PATH"
        ));
    }
    Ok(())
}

/// Returns the prefix of the addresses in a branch. The name alone is not enough if a profile has it too.
fn prefix_of(call: &Call, name: &str) -> Outcome<String> {
    if !profile::exists(name)? {
        return Ok(name.to_owned());
    }
    let (own, _) = call.connections.own_profile()?;
    Ok(format!("{}:{name}", own.as_deref().unwrap_or("PROFILE")))
}

async fn list(call: &Call) -> Outcome {
    call.note_present_only();
    let fs = pins::client(call).await?;
    let seen = fs.pins(NamedPinKind::Branch).await?;
    let costs = Costs::of(&fs, &seen.value).await?;
    let mut list = call.output.list("BranchList", COLUMNS.to_vec());
    for report in &seen.value {
        list.push(seen.lsn, item(report, &costs))?;
    }
    list.end(seen.lsn, false)
}

fn item(report: &v1::PinReport, costs: &Costs) -> Item {
    let pin = report.pin.clone().unwrap_or_default();
    Item {
        json: pins::to_json(report, costs),
        name: pin.name.clone().into_bytes(),
        cells: vec![
            match pin.is_restoring() {
                true => format!("{} (restoring)", pin.name),
                false => pin.name.clone(),
            },
            pin.lsn.to_string(),
            calendar::format(report.log_time_us),
            pin.owner.clone(),
            if pin.is_shared { "yes" } else { "no" }.to_owned(),
            costs.shown(report),
        ],
    }
}
