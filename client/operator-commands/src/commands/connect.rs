//! `dfsctl connect`: asks a cluster for its identity, and stores it as a profile.
use dfs_cli::CredentialFlags;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::profile::{self, Profile, Profiles, check_sequencer};
use dfs_cli::remote::Cluster;
use dfs_cli::tls::TlsFiles;
use dfs_env::hex;
use dfs_wire::v1::UnitState;
use serde_json::json;

#[derive(clap::Args, Debug)]
#[command(after_help = "Example:\n  dfsctl connect 10.0.0.1:9010 --name prod")]
pub struct Args {
    /// Address of any sequencer; the profile stores all sequencers of the cluster
    #[arg(required = true, value_parser = check_sequencer, value_name = "HOST:PORT")]
    sequencers: Vec<String>,
    #[command(flatten)]
    tls: TlsFiles,
    /// Name of the profile, which becomes the current one; without this option, it is named `default`
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    credentials: CredentialFlags,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let name = args.name.as_deref().unwrap_or("default");
    let other = call.options.profile_flag().filter(|it| *it != name);
    if let (None, Some(other)) = (&args.name, other) {
        let why = format!("it would replace the profile `{name}`, and not `{other}`");
        let advice = format!("Name the profile that it stores: --name {other}");
        return Err(Failure::usage(
            "connect does not use --profile",
            why,
            advice,
        ));
    }
    profile::check_name(name)?;
    let mut found = Profile {
        sequencers: args.sequencers,
        tls: args.tls.absolute()?,
        consistency: call.options.consistency,
        ..Profile::default()
    };
    args.credentials.store_in(&mut found)?;
    let cluster = call.connections.cluster_at(&found).await?;
    let status = cluster.fs.status().await?;
    found.cluster_id = hex::encode(&status.sequencer.cluster_id);
    // Stores all voters, because the addresses that the user typed may be unreachable tomorrow.
    for address in &status.sequencer.voter_addresses {
        if !found.sequencers.contains(address) {
            found.sequencers.push(address.clone());
        }
    }
    if !call.options.dry_run {
        let is_of_other =
            |it: &Profile| !it.cluster_id.is_empty() && it.cluster_id != found.cluster_id;
        let kept = Profiles::change(|all| {
            Ok(match all.profiles.get(name).is_some_and(is_of_other) {
                true => all.keep_aside(name, name),
                false => None,
            })
        })?;
        if let Some(note) = kept {
            call.messages.note(&note);
        }
        profile::remember(name, found, true)?;
        call.messages
            .note(&format!("profile {name} is saved and in use"));
    }
    if Box::pin(cluster.fs.branch(name)).await.is_ok() {
        call.messages.warning(&format!(
            "warning: the cluster has a branch {name}, but with this profile the address {name}:/ means its main tree\n  \
             do: write {name}:{name}:/ for the branch, or give the profile another name"
        ));
    }
    tell(call, &cluster).await
}

/// Prints one line about a cluster that answers.
pub(crate) async fn tell(call: &Call, cluster: &Cluster) -> Outcome {
    let status = cluster.fs.status().await?;
    let sequencer = &status.sequencer;
    let id = hex::encode(&sequencer.cluster_id);
    let lsn = sequencer.next_lsn.saturating_sub(1);
    let units = status.units.iter().map(|(unit, _)| unit.state());
    let units = units.filter(|state| *state != UnitState::Dead).count();
    let materializers = status.materializers.len();
    let fields = json!({ "cluster_id": id, "units": units, "materializers": materializers });
    let line = format!("cluster {id}  units {units}  materializers {materializers}  lsn {lsn}");
    call.output
        .data("Cluster", lsn, fields, id.as_bytes(), &line)
}
