//! `dfsctl profile list|use|add|remove|test`: manages the known clusters, and selects the one to use.
use clap::Subcommand;
use dfs_cli::CredentialFlags;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_cli::profile::{self, Profile, Profiles, check_sequencer};
use dfs_cli::quote;
use dfs_cli::tls::TlsFiles;
use serde_json::json;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List all profiles; * marks the current one
    #[command(after_help = "Example:\n  dfsctl profile list -o json")]
    List,
    /// Make a profile the current one, which commands use by default
    #[command(after_help = "Example:\n  dfsctl profile use dev")]
    Use {
        /// The profile; dfsctl profile list shows all
        name: String,
    },
    /// Add a profile, or change the addresses of its sequencers
    #[command(
        after_help = "A --consistency that you give here is stored in the profile. Commands use it unless \
            they are given another one.

Examples:
  dfsctl profile add prod 10.0.0.1:9010 10.0.0.2:9010 10.0.0.3:9010
  dfsctl profile add near 10.0.0.1:9010 --consistency bounded:2s"
    )]
    Add {
        /// The name of the profile, such as prod
        name: String,
        /// Addresses of sequencers, such as 10.0.0.1:9010
        #[arg(required = true, value_parser = check_sequencer, value_name = "HOST:PORT")]
        sequencers: Vec<String>,
        /// The expected id of the cluster, in hexadecimal; default: any cluster that answers
        #[arg(long, default_value = "", hide_default_value = true)]
        cluster_id: String,
        #[command(flatten)]
        tls: TlsFiles,
        #[command(flatten)]
        credentials: CredentialFlags,
    },
    /// Remove a profile
    #[command(
        visible_alias = "rm",
        after_help = "The cluster itself is not changed. If the profile was the current one, choose \
            another with dfsctl profile use.

Example:
  dfsctl profile remove old"
    )]
    Remove {
        /// The profile; dfsctl profile list shows all
        name: String,
    },
    /// Check whether the cluster of a profile answers
    #[command(after_help = "Example:\n  dfsctl profile test dev")]
    Test {
        /// The profile; default: the current one
        name: Option<String>,
    },
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::List => list(call),
        Args::Use { name } => select(call, &name),
        Args::Add {
            name,
            sequencers,
            cluster_id,
            tls,
            credentials,
        } => {
            profile::check_name(&name)?;
            let mut profile = Profile {
                sequencers,
                cluster_id,
                consistency: call.options.consistency,
                tls: tls.absolute()?,
                ..Profile::default()
            };
            credentials.store_in(&mut profile)?;
            add(call, name, profile)
        }
        Args::Remove { name } => change(call, &name, |all| remove(call, all, &name)),
        Args::Test { name } => test(call, name).await,
    }
}

fn list(call: &Call) -> Outcome {
    let profiles = Profiles::load(&profile::path()?)?;
    let columns = ["", "NAME", "SEQUENCERS", "CLUSTER", "CONSISTENCY"].map(Column::text);
    let mut list = call.output.list("ProfileList", columns.to_vec());
    for (name, profile) in &profiles.profiles {
        let current = profiles.current.as_ref() == Some(name);
        let mark = if current { "*" } else { "" };
        let sequencers = profile.sequencers.join(",");
        let consistency = profile.consistency.unwrap_or_default().to_string();
        list.push(
            0,
            Item {
                json: json!({
                    "name": name, "current": current, "sequencers": profile.sequencers,
                    "cluster_id": profile.cluster_id, "consistency": consistency,
                }),
                name: name.clone().into_bytes(),
                cells: vec![
                    mark.into(),
                    name.clone(),
                    sequencers,
                    profile.cluster_id.clone(),
                    consistency,
                ],
            },
        )?;
    }
    list.end(0, false)
}

fn select(call: &Call, name: &str) -> Outcome {
    change(call, name, |profiles| {
        profiles.get(name)?;
        profiles.current = Some(name.to_string());
        Ok(format!("profile {name} {} in use", is_or_would_be(call)))
    })
}

fn add(call: &Call, name: String, profile: Profile) -> Outcome {
    change(call, &name, |profiles| {
        profiles.put(&name, profile);
        profiles.current.get_or_insert_with(|| name.clone());
        Ok(format!("profile {name} {} saved", is_or_would_be(call)))
    })
}

/// Removes a profile, and returns a line with the command that restores it.
fn remove(call: &Call, profiles: &mut Profiles, name: &str) -> Outcome<String> {
    let Profile {
        sequencers,
        cluster_id,
        consistency,
        tls,
        ..
    } = profiles.get(name)?.clone();
    let credentials = profiles.get(name)?.signs_in_with();
    profiles.profiles.remove(name);
    if profiles.current.as_deref() == Some(name) {
        profiles.current = None;
    }
    let mut again = format!("dfsctl profile add {name} {}", sequencers.join(" "));
    if !cluster_id.is_empty() {
        again.push_str(&format!(" --cluster-id {cluster_id}"));
    }
    if let Some(consistency) = consistency {
        again.push_str(&format!(" --consistency {consistency}"));
    }
    for (flag, file) in [
        ("ca", tls.ca),
        ("certificate", tls.certificate),
        ("certificate-key", tls.certificate_key),
    ] {
        if let Some(file) = file {
            let file = quote::path_for_shell(&file);
            again.push_str(&format!(" --{flag} {file}"));
        }
    }
    let is = is_or_would_be(call);
    let with = credentials.map_or_else(String::new, |it| format!(" with its {it}"));
    Ok(format!(
        "profile {name} {is} removed{with}; to undo: {again}"
    ))
}

fn is_or_would_be(call: &Call) -> &'static str {
    if call.options.dry_run {
        "would be"
    } else {
        "is"
    }
}

/// Saves an edit, and prints the line that it returns. A dry run creates no file, so it takes no lock.
fn change(call: &Call, name: &str, edit: impl FnOnce(&mut Profiles) -> Outcome<String>) -> Outcome {
    let edit = |all: &mut Profiles| edit(all).map(|line| (line, all.current.clone()));
    let dry_run = call.options.dry_run;
    let (line, current) = match dry_run {
        true => edit(&mut Profiles::load(&profile::path()?)?)?,
        false => Profiles::change(edit)?,
    };
    if dry_run {
        call.messages.note("this is a dry run, so nothing is saved");
    }
    let fields = json!({ "name": name, "current": current, "dry_run": dry_run });
    call.output
        .result("Profile", 0, fields, name.as_bytes(), &line)
}

async fn test(call: &Call, name: Option<String>) -> Outcome {
    let name = name.as_deref().or(call.connections.profile_in_use());
    let cluster = call.connections.cluster_of(name).await?;
    super::connect::tell(call, &cluster).await
}
