//! Makes an administrator, and writes the CA and the access key into a profile. Also `dfsctl security recover`.
use super::members::Members;
use crate::commands::access::change_in;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_cli::profile::{self, Profile, Profiles};
use dfs_cli::tls::TlsFiles;
use dfs_env::hex;
use dfs_fs::Fs;
use dfs_rpc::tls::{SecurityDirectory, write_private};
use dfs_wire::v1::access_change::Change;
use dfs_wire::v1::{self, UserRole};
use serde_json::json;
use std::path::PathBuf;

#[derive(clap::Args, Debug)]
pub struct OperatorFlags {
    /// Prove your right with the certificate in this data directory of a running sequencer
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    dir: Option<PathBuf>,
    /// The profile that gets the CA and the key; default: the one in use, or `default`
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
}

/// The person who runs the command.
pub(super) struct Operator {
    /// How this command connects.
    used: Profile,
    /// The profile that later commands use, and its name.
    saved: Profile,
    name: String,
}

impl Operator {
    pub(super) async fn find(call: &Call, flags: OperatorFlags) -> Outcome<(Operator, Members)> {
        let (own, mut used) = call.connections.own_profile()?;
        let name = flags.name.or(own).unwrap_or_else(|| "default".into());
        profile::check_name(&name)?;
        if let Some(dir) = &flags.dir {
            let directory = SecurityDirectory::of(dir);
            let files = directory.files();
            used = Profile {
                sequencers: vec![directory.address()?],
                tls: TlsFiles {
                    ca: Some(files.ca),
                    certificate: files.certificate,
                    certificate_key: files.key,
                },
                ..Profile::default()
            };
        }
        let connector = match flags.dir {
            Some(_) => call.connections.reach(&used).await?,
            None => call.connections.connector().await?,
        };
        let members = Members::behind(&connector).await?;
        let saved = to_save(&name, &used, &members.status)?;
        Ok((Operator { used, saved, name }, members))
    }

    pub(super) fn needs_key(&self, member: &v1::CertificateState) -> bool {
        self.saved.signs_in_with().is_none() && !member.caller_has_signed_in
    }

    /// While security is off, nobody checks the key of the profile. It may have been deleted, or have expired.
    pub(super) async fn forget_ended_key(&mut self, call: &Call) -> Outcome {
        let Some(id) = &self.saved.access_key else {
            return Ok(());
        };
        let access = self.open(call).await?.access().await?;
        let is_valid = |key: &v1::AccessKey| key.id == *id && !key.has_expired(call.env.wall_us());
        if !access.keys.iter().any(is_valid) {
            for profile in [&mut self.saved, &mut self.used] {
                (profile.access_key, profile.secret_key) = (None, None);
            }
        }
        Ok(())
    }

    /// Writes the CA of this member beside the profiles, unless the profile has one.
    pub(super) fn trust(&mut self, call: &Call, member: &v1::CertificateState) -> Outcome {
        if self.saved.tls.ca.is_none() {
            let short = member.ca_fingerprint.get(..16).unwrap_or_default();
            let path = profile::path()?.with_file_name(format!("ca-{short}.pem"));
            let written = std::path::absolute(&path).and_then(|path| {
                path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
                write_private(&path, &member.ca).map(|()| path)
            });
            let path = written.map_err(|error| Failure::local("write", &path, &error))?;
            let (name, shown) = (&self.name, path.display());
            let note = format!("profile {name} trusts the CA in {shown}; users need this file");
            call.messages.note(&note);
            self.saved.tls.ca = Some(path);
        }
        if self.used.tls.ca.is_none() {
            self.used.tls.ca.clone_from(&self.saved.tls.ca);
        }
        profile::remember(&self.name, self.saved.clone(), false).map(drop)
    }

    /// Connects with TLS. The caller closes the connection.
    pub(super) async fn open(&self, call: &Call) -> Outcome<Fs> {
        Ok(Box::pin(call.connections.cluster_at(&self.used)).await?.fs)
    }

    /// Makes the user an administrator, and writes a new key into the profile. Returns the LSN of the key.
    pub(super) async fn appoint(&mut self, call: &Call, fs: &Fs, user: &str) -> Outcome<u64> {
        if let Some(needed) = promotion(&fs.access().await?, user) {
            change_in(call, fs, needed).await?;
        }
        let create = v1::CreateKey {
            user: user.to_owned(),
            ..v1::CreateKey::default()
        };
        let key = change_in(call, fs, Change::CreateKey(create)).await?;
        let (name, id) = (&self.name, &key.key_id);
        let note = format!("{user} is an administrator; profile {name} has the access key {id}");
        self.saved.use_access_key(key.key_id, key.secret);
        let is_selected = profile::remember(&self.name, self.saved.clone(), false)?;
        call.messages.note(&note);
        if !is_selected {
            let note =
                format!("another profile is selected; to change that: dfsctl profile use {name}");
            call.messages.note(&note);
        }
        Ok(key.lsn)
    }
}

/// Returns the stored profile of this name if it belongs to the cluster, or a new one.
fn to_save(name: &str, used: &Profile, status: &v1::SequencerStatusAnswer) -> Outcome<Profile> {
    let cluster_id = hex::encode(&status.cluster_id);
    let is_same = |stored: &Profile| match stored.cluster_id.is_empty() {
        true => stored.sequencers == used.sequencers,
        false => stored.cluster_id == cluster_id,
    };
    let profile = match Profiles::load(&profile::path()?)?.profiles.remove(name) {
        Some(stored) if is_same(&stored) => stored,
        Some(_) => {
            let what = format!("cannot write the profile {name}");
            let advice = "Choose another name with --name NAME";
            let why = "it belongs to another cluster";
            return Err(Failure::new(Exit::Conflict, what, why, advice));
        }
        None => {
            let mut sequencers = [&used.sequencers[..], &status.voter_addresses[..]].concat();
            sequencers.sort();
            sequencers.dedup();
            Profile {
                sequencers,
                ..Profile::default()
            }
        }
    };
    Ok(Profile {
        cluster_id,
        ..profile
    })
}

/// Returns the change after which the user is an administrator who can sign in; `None` if that is so already.
fn promotion(access: &v1::Access, name: &str) -> Option<Change> {
    let (name, role) = (name.to_owned(), UserRole::Administer as i32);
    // A name that only owns files has no groups yet.
    let mut users = access.users.iter().filter(|user| !user.gids.is_empty());
    match users.find(|user| user.name == name) {
        Some(user) if user.role == role && !user.is_disabled => None,
        Some(_) => Some(Change::SetUser(v1::SetUser {
            name,
            role: Some(role),
            is_disabled: Some(false),
            ..v1::SetUser::default()
        })),
        None => Some(Change::AddUser(v1::AddUser {
            name,
            role,
            ..v1::AddUser::default()
        })),
    }
}

pub(super) async fn recover(call: &Call, user: &str, flags: OperatorFlags) -> Outcome {
    let (mut operator, members) = Operator::find(call, flags).await?;
    let Some(member) = members.answered.iter().find(|it| it.state.has_secret) else {
        let what = format!("cannot make {user} an administrator");
        let why = "security was never turned on";
        let advice = "Run dfsctl security on";
        return Err(Failure::new(Exit::State, what, why, advice));
    };
    let dry_run = call.options.dry_run;
    let (lsn, line) = if dry_run {
        members.warn_if_mirror(call);
        (0, format!("{user} would get a new access key"))
    } else {
        operator.trust(call, &member.state)?;
        let fs = operator.open(call).await?;
        let appointed = Box::pin(operator.appoint(call, &fs, user)).await;
        let _ = fs.close().await; // otherwise the session ends with its lease
        let lsn = appointed?;
        (lsn, format!("{user} has a new access key  lsn {lsn}"))
    };
    let fields = json!({ "user": user, "profile": operator.name, "dry_run": dry_run });
    call.output
        .result("Administrator", lsn, fields, user.as_bytes(), &line)
}
