//! Stores the local key and the address of the last gateway, in a directory beside the profiles.
use dfs_cli::{Exit, Failure, Outcome, profile};
use dfs_env::hex;
use dfs_keys::Secret;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The key of a cluster without users. No record stores it, and it stops working when users must sign in.
#[derive(Clone)]
pub struct LocalKey {
    pub id: String,
    pub secret: String,
}

fn file(name: &str) -> Outcome<PathBuf> {
    let mut directory = profile::path()?.into_os_string();
    directory.push(".s3");
    Ok(PathBuf::from(directory).join(name))
}

/// Writes a file that only this user can read, and gives it its name with `publish`.
fn write(path: &Path, bytes: &[u8], publish: fn(&Path, &Path) -> io::Result<()>) -> io::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    let draft = path.with_extension(std::process::id().to_string());
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&draft)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    let published = written.and_then(|()| publish(&draft, path));
    let _ = fs::remove_file(&draft);
    published
}

impl LocalKey {
    /// Derives the key from the secret of this user, which the first call makes. `cluster_id` is hexadecimal.
    pub fn of(cluster_id: &str) -> Outcome<LocalKey> {
        let path = file("secret")?;
        if !path.exists() {
            // A link fails if another process was faster, so both use the same secret.
            match write(&path, Secret::random().expose(), |from, to| {
                fs::hard_link(from, to)
            }) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(Failure::local("write", &path, &error));
                }
                _ => {}
            }
        }
        let bytes = fs::read(&path).map_err(|error| Failure::local("read", &path, &error))?;
        let Some(secret) = Secret::from_slice(&bytes) else {
            let what = format!("cannot use {}", path.display());
            let advice = "Remove the file to get a new key";
            return Err(Failure::new(Exit::State, what, "it is damaged", advice));
        };
        let derived = |purpose| hex::encode(secret.derive(purpose, cluster_id.as_bytes()).expose());
        Ok(LocalKey {
            id: format!("DFSLOCAL{}", derived("s3 key id")[..12].to_uppercase()),
            secret: derived("s3 secret key")[..40].to_owned(),
        })
    }
}

/// The gateway of a cluster that this user has started last.
pub(crate) struct LastGateway {
    pub(crate) endpoint: String,
    pub(crate) root: String,
}

impl LastGateway {
    /// A gateway also works without this note, so a failure is only logged.
    pub(crate) fn remember(&self, cluster_id: &str) {
        let text = format!("{}\n{}", self.endpoint, self.root);
        let Ok(path) = file(cluster_id) else { return };
        if let Err(error) = write(&path, text.as_bytes(), |from, to| fs::rename(from, to)) {
            tracing::debug!(%error, "dfsctl share will need --endpoint");
        }
    }

    pub(crate) fn recall(cluster_id: &str) -> Option<LastGateway> {
        let text = fs::read_to_string(file(cluster_id).ok()?).ok()?;
        let (endpoint, root) = text.split_once('\n')?;
        Some(LastGateway {
            endpoint: endpoint.to_owned(),
            root: root.to_owned(),
        })
    }
}
