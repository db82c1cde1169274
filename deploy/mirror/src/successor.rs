//! Remembers in a file that the source mirrors a third cluster, its *successor*. A stopped source cannot say this again after
//! a restart of this process, and a promotion would then leave two clusters that accept changes.
//!
//! The file has one line: the id of the source in hex, the addresses of the successor, and `open` or `secured`.
use std::io::{self, ErrorKind};
use std::path::Path;

use dfs_env::hex;
use dfs_rpc::tls::write_private;
use dfs_wire::v1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Successor {
    pub(crate) sequencers: Vec<String>,
    pub(crate) needs_credentials: bool,
}

impl Successor {
    /// `theirs` are the settings with which the source follows it.
    pub(crate) fn of(theirs: &v1::PeerCluster) -> Successor {
        Successor {
            sequencers: theirs.sequencers.clone(),
            needs_credentials: !theirs.ca_file.is_empty(),
        }
    }
}

/// Returns the successor of this source. A file about an earlier source is removed.
pub(crate) fn load(path: &Path, source_id: &[u8]) -> io::Result<Option<Successor>> {
    let text = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    let words = Vec::from_iter(text.split_whitespace());
    let [id, addresses, security @ ("open" | "secured")] = words[..] else {
        return Err(io::Error::new(ErrorKind::InvalidData, "it is damaged"));
    };
    if id != hex::encode(source_id) {
        return store(path, source_id, None).map(|()| None);
    }
    Ok(Some(Successor {
        sequencers: addresses.split(',').map(str::to_owned).collect(),
        needs_credentials: security == "secured",
    }))
}

pub(crate) fn store(path: &Path, source_id: &[u8], found: Option<&Successor>) -> io::Result<()> {
    let Some(found) = found else {
        return match std::fs::remove_file(path) {
            // The attempt to write it may have failed.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
    };
    let (id, addresses) = (hex::encode(source_id), found.sequencers.join(","));
    let security = match found.needs_credentials {
        true => "secured",
        false => "open",
    };
    write_private(path, &format!("{id} {addresses} {security}\n"))
}

#[cfg(test)]
mod tests {
    use super::{Successor, load, store};

    #[test]
    fn the_file_counts_only_for_its_source_and_damage_is_no_answer() {
        let dir = tempfile::tempdir().unwrap();
        let path = &dir.path().join("successor");
        let successor = Successor {
            sequencers: vec!["a:1".into(), "b:1".into()],
            needs_credentials: true,
        };
        store(path, b"east", Some(&successor)).unwrap();
        assert_eq!(load(path, b"east").unwrap(), Some(successor));
        assert_eq!(load(path, b"west").unwrap(), None);
        assert_eq!(load(path, b"east").unwrap(), None);
        store(path, b"east", None).unwrap();
        std::fs::write(path, "").unwrap();
        assert!(load(path, b"east").is_err());
    }
}
