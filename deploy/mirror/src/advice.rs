//! Writes the commands that a failing mirror advises.
use dfs_wire::v1;

/// Stands for the name of the mirror in advice, because most code that fails does not know it.
pub(crate) const NAME: &str = "MIRROR_NAME";

/// Returns the advice for a source that lacks records. It contains [`NAME`].
pub(crate) fn check_address_or(otherwise: &str) -> String {
    format!(
        "If its address is wrong, name the right one with dfsctl repl create mirror {NAME} --peer ADDRESSES, \
         its flags for credentials, and --bandwidth keep. Otherwise {otherwise}"
    )
}

/// Replaces [`NAME`] in advice.
pub(crate) fn with_name(advice: &str, mirror: &v1::Mirror) -> String {
    advice.replace(NAME, &mirror.name)
}

/// Returns the command that lets `mirror` follow `source`. Credentials are placeholders, because the mirror needs new ones.
/// The command removes each setting whose flag is omitted, so it names them all.
pub(crate) fn command_to_follow(mirror: &v1::Mirror, source: &[String], signs_in: bool) -> String {
    let (name, peer) = (&mirror.name, source.join(","));
    let bandwidth = match mirror.bytes_per_s {
        0 => String::new(),
        limit if limit.is_multiple_of(1 << 20) => format!(" --bandwidth {}MiB", limit >> 20),
        limit => format!(" --bandwidth {limit}"),
    };
    let credentials = match signs_in {
        true => " --peer-ca FILE --peer-access-key ID --peer-secret-key-file FILE",
        false => "",
    };
    format!("dfsctl repl create mirror {name} --peer {peer}{bandwidth}{credentials}")
}

#[cfg(test)]
mod tests {
    use super::{command_to_follow, v1};

    #[test]
    fn the_command_repeats_the_exact_limit() {
        for (bytes_per_s, signs_in, flags) in [
            (0, false, ""),
            (50 << 20, false, " --bandwidth 50MiB"),
            (
                1500,
                true,
                " --bandwidth 1500 --peer-ca FILE --peer-access-key ID --peer-secret-key-file FILE",
            ),
        ] {
            let mirror = v1::Mirror {
                name: "north".to_owned(),
                bytes_per_s,
                ..v1::Mirror::default()
            };
            assert_eq!(
                command_to_follow(&mirror, &["a:1".into(), "b:1".into()], signs_in),
                format!("dfsctl repl create mirror north --peer a:1,b:1{flags}")
            );
        }
    }
}
