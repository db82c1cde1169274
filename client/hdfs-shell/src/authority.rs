//! Finds the cluster that an HDFS address names. The host of `hdfs://host:port/a` must belong to a profile; otherwise
//! the address is refused.
//!
//! A script that removes files must never reach another cluster than the one it names. A profile matches the
//! addresses of its sequencers. It also matches a host or nameservice with its own name, at any port: an old script
//! with `hdfs://nn1:8020/a` means the cluster whose profile is `nn1`.
use super::{Complaint, Path, ShellResult, uri};
use bytes::Bytes;
use dfs_cli::call::Call;
use dfs_cli::profile::{self, Profiles};
use dfs_cli::quote;
use dfs_cli::remote::MAIN_TREE_NAME;

/// Returns the profile of the cluster with this name; `None` if `--sequencers` names the cluster.
///
/// # Errors
/// If no profile matches this name.
pub(super) fn profile_of(call: &Call, authority: &[u8]) -> ShellResult<Option<String>> {
    let shown = quote::shown(authority);
    if !call.options.sequencers.is_empty() {
        return match call.options.sequencers.contains(&shown) {
            true => Ok(None),
            false => Err(Complaint::of(format!(
                "{shown} is not among --sequencers {}: omit one of the two",
                call.options.sequencers.join(",")
            ))),
        };
    }
    let profiles = Profiles::load(&profile::path()?)?;
    match find(&profiles, call.connections.profile_in_use(), &shown) {
        Some(name) => Ok(Some(name)),
        None => Err(unknown(&shown)),
    }
}

fn find(profiles: &Profiles, in_use: Option<&str>, authority: &str) -> Option<String> {
    let in_use = in_use.or(profiles.current.as_deref());
    let has = |name: &str| {
        let profile = profiles.profiles.get(name);
        profile.is_some_and(|profile| profile.sequencers.iter().any(|at| at == authority))
    };
    // Two profiles may belong to one cluster. If the current one matches, it is used.
    let at_address = in_use.filter(|name| has(name));
    let mut names = profiles.profiles.keys().map(String::as_str);
    let at_address = at_address.or_else(|| names.find(|name| has(name)));
    let named = profiles.profiles.get_key_value(host(authority));
    at_address
        .or(named.map(|(name, _)| name.as_str()))
        .map(str::to_owned)
}

fn host(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|b| b.is_ascii_digit()) => host,
        _ => authority,
    }
}

fn unknown(authority: &str) -> Complaint {
    let host = host(authority);
    let name = if profile::check_name(host).is_ok() {
        host
    } else {
        "NAME"
    };
    Complaint::of(format!(
        "no profile belongs to {authority}; add one with the address of a sequencer of this cluster: \
         dfsctl profile add {name} HOST:PORT"
    ))
}

/// Returns the prefix of addresses in this cluster. It includes the tree, because a profile may have the same name as
/// a tree.
pub(super) fn prefix(profile: &str) -> Vec<u8> {
    format!("{profile}:{MAIN_TREE_NAME}:").into_bytes()
}

/// Makes the cluster that `-fs` or `fs.defaultFS` names the default for the whole command.
pub(super) fn select(call: &Call, file_system: &[u8]) -> ShellResult {
    let Some(authority) = uri::file_system(file_system)? else {
        return Ok(());
    };
    if let Some(profile) = profile_of(call, authority)? {
        call.connections.use_profile(profile);
    }
    Ok(())
}

/// Refuses a change that involves two clusters, because it could be neither one record nor a copy by reference. Two
/// profiles may belong to the same cluster.
pub(super) async fn refuse_two_clusters(call: &Call, from: &Path, to: &Path) -> ShellResult {
    let (one, other) = (&from.place, &to.place);
    if one.profile == other.profile {
        return Ok(());
    }
    if id_of(call, from).await? == id_of(call, to).await? {
        return Ok(());
    }
    let [source, target] = [one, other].map(|place| place.typed.for_shell());
    let why = format!(
        "`{}': in another cluster than `{}': use dfsctl sync {source} {target}",
        from.shown, to.shown
    );
    Err(Complaint::of(why))
}

async fn id_of(call: &Call, path: &Path) -> ShellResult<Bytes> {
    let cluster = call
        .connections
        .cluster_of(path.place.profile.as_deref())
        .await?;
    cluster.id().await.map_err(path.refused())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_cli::profile::Profile;

    #[test]
    fn a_profile_stands_for_its_sequencers_and_for_the_host_it_is_named_after() {
        let profile = |sequencer: &str| Profile {
            sequencers: vec![sequencer.into()],
            ..Profile::default()
        };
        let all = [
            ("dev", "127.0.0.1:9010"),
            ("other", "127.0.0.1:9010"),
            ("nn1", "10.0.0.1:9010"),
            ("prod.example.com", "nn2:9010"),
        ];
        let profiles = Profiles {
            current: Some("other".into()),
            profiles: all.map(|(name, at)| (name.to_string(), profile(at))).into(),
        };
        for (authority, in_use, expected) in [
            ("nn1:8020", None, Some("nn1")),
            ("nn1", None, Some("nn1")),
            ("10.0.0.1:9010", None, Some("nn1")),
            ("127.0.0.1:9010", None, Some("other")),
            ("127.0.0.1:9010", Some("dev"), Some("dev")),
            ("127.0.0.1:9010", Some("nn1"), Some("dev")),
            ("prod.example.com", None, Some("prod.example.com")),
            ("nn2:9010", None, Some("prod.example.com")),
            // Another service on a host of the cluster is another cluster.
            ("nn2:8020", None, None),
            ("nn2", None, None),
            ("10.0.0.1", None, None),
        ] {
            let found = find(&profiles, in_use, authority);
            assert_eq!(found.as_deref(), expected, "{authority}");
        }
    }

    #[test]
    fn the_command_that_makes_a_cluster_known_has_a_name_that_is_allowed() {
        for (authority, name) in [
            ("nn1:8020", "nn1"),
            ("mycluster", "mycluster"),
            ("[::1]:8020", "NAME"),
        ] {
            let line = unknown(authority).line;
            let command = format!(": dfsctl profile add {name} HOST:PORT");
            assert!(line.ends_with(&command), "{line}");
        }
    }
}
