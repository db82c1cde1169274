//! The parts that `user`, `key`, `role`, `token` and `security` share: reading the table of users, and reporting a change.
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_fs::{Fs, Seen};
use dfs_rpc::access::Access;
use dfs_wire::v1;
use dfs_wire::v1::access_change::Change;
use serde_json::Value;

/// A role as people type it.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Role {
    /// Only files, as their permissions allow
    None,
    /// Also see the state of the cluster
    Observe,
    /// Also run the cluster
    Operate,
    /// Also users and keys, the log, and all files
    Administer,
    /// The secrets of all access keys, and acting for the owners of directories: for a gateway
    Gateway,
    /// All files, and acting for users: for the mount of a trusted machine
    Machine,
}

impl Role {
    pub(super) fn on_wire(self) -> v1::UserRole {
        match self {
            Role::None => v1::UserRole::None,
            Role::Observe => v1::UserRole::Observe,
            Role::Operate => v1::UserRole::Operate,
            Role::Administer => v1::UserRole::Administer,
            Role::Gateway => v1::UserRole::Gateway,
            Role::Machine => v1::UserRole::Machine,
        }
    }
}

pub(super) async fn read(call: &Call) -> Outcome<Seen<Access>> {
    let fs = call.connections.cluster().await?.fs;
    Ok(fs.access_seen().await?.map(Access::new))
}

pub(super) fn user<'a>(access: &'a Access, name: &str) -> Outcome<&'a v1::User> {
    access.user_named(name).ok_or_else(|| {
        let why = "the cluster has no user with this name";
        let advice = "dfsctl user list shows all users";
        Failure::new(
            Exit::NotFound,
            format!("cannot find the user {name}"),
            why,
            advice,
        )
    })
}

/// Makes the change, or only plans it in a dry run.
pub(super) async fn change(call: &Call, change: Change) -> Outcome<v1::AccessDone> {
    let fs = call.connections.cluster().await?.fs;
    let fs = fs.with_if_lsn(call.options.if_lsn);
    change_in(call, &fs, change).await
}

/// Does the same with another client than that of the command.
pub(super) async fn change_in(call: &Call, fs: &Fs, change: Change) -> Outcome<v1::AccessDone> {
    let fs = fs.with_dry_run(call.options.dry_run);
    let change = Some(change);
    let done = Box::pin(fs.change_access(v1::AccessChange { change })).await?;
    for warning in done.warnings() {
        call.messages.note(&warning);
    }
    Ok(done)
}

/// The result of a change: `added the user etl  lsn 12`.
pub(super) struct Report<'a> {
    /// The kind of the JSON object.
    pub(super) kind: &'static str,
    /// The name or id of the object.
    pub(super) name: &'a str,
    /// The line without its LSN. It begins with a word such as `added`.
    pub(super) did: String,
    pub(super) fields: Value,
}

impl Report<'_> {
    pub(super) fn print(mut self, call: &Call, lsn: u64) -> Outcome {
        let dry_run = call.options.dry_run;
        self.fields["dry_run"] = dry_run.into();
        let line = match dry_run {
            true => format!("would have {}", self.did),
            false => format!("{}  lsn {lsn}", self.did),
        };
        let name = self.name.as_bytes();
        call.output.result(self.kind, lsn, self.fields, name, &line)
    }

    /// Makes the change, and then prints this report.
    pub(super) async fn after(self, call: &Call, wanted: Change) -> Outcome {
        let lsn = change(call, wanted).await?.lsn;
        self.print(call, lsn)
    }
}

/// Parses the lifetime of a key or token to µs.
pub(super) fn parse_lifetime(text: &str) -> Result<u64, String> {
    match dfs_cli::moment::microseconds(text) {
        Ok(us) if us > 0 => Ok(us),
        _ => Err(format!(
            "`{text}` is not a lifetime: write 15m, 1h or 90days"
        )),
    }
}
