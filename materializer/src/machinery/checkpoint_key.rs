//! Finds the private key with which this materializer signs checkpoints (FOLD-Z3). It is never in the log or the store.
use std::io;
use std::path::Path;
use std::sync::Arc;

use dfs_env::hex;
use dfs_keys::{Secret, Signer};
use dfs_rpc::tls::write_private;
use dfs_wire::{Code, Refusal};

use super::file_jobs::look;
use super::hub::RoleHub;
use crate::state;

/// The file in the role's directory. It has 64 hexadecimal digits.
const FILE: &str = "checkpoint-key";

/// Returns the key. It stays the same until the role ends.
pub(super) async fn signer(hub: &RoleHub) -> Result<Arc<Signer>, Refusal> {
    let find = || async move { secret(hub).await.map(|it| Arc::new(Signer::new(&it))) };
    hub.signer.get_or_try_init(find).await.cloned()
}

async fn secret(hub: &RoleHub) -> Result<Secret, Refusal> {
    let cluster = look(hub, |read| state::cluster(read)).await?;
    let cluster_id = cluster.unwrap_or_default().cluster_id;
    let shared = hub.gate.as_ref().and_then(|gate| gate.secret());
    let shared = shared.map(|secret| secret.derive("checkpoints", &cluster_id));
    let Some(dir) = hub.dir() else {
        return Ok(shared.unwrap_or_else(|| simulated(hub)));
    };
    let path = dir.join(FILE);
    let what = format!("the key for checkpoints in {}", path.display());
    let found = hub.env.blocking(move || of_file(&path, shared)).await;
    found.map_err(|error| {
        Refusal::new(Code::State, what, error.to_string()).advice(
            "Correct the file or its permissions. If you move it away, a new key signs from then on",
        )
    })
}

/// A role without a directory runs in a simulation, which must be repeatable.
fn simulated(hub: &RoleHub) -> Secret {
    let salt = hub.env.random_u128().to_be_bytes();
    Secret::from_bytes([0; 32]).derive("simulated checkpoints", &salt)
}

/// Returns the key in the file. Without the file, returns the key that all members share, or makes the file.
fn of_file(path: &Path, shared: Option<Secret>) -> io::Result<Secret> {
    match (std::fs::read_to_string(path), shared) {
        (Ok(digits), _) => {
            let secret = hex::decode(digits.trim()).and_then(|bytes| Secret::from_slice(&bytes));
            secret.ok_or_else(|| io::Error::other("it does not consist of 64 hexadecimal digits"))
        }
        (Err(error), _) if error.kind() != io::ErrorKind::NotFound => Err(error),
        (Err(_), Some(shared)) => Ok(shared),
        (Err(_), None) => {
            let secret = Secret::random();
            write_private(path, &format!("{}\n", hex::encode(secret.expose())))?;
            Ok(secret)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_wins_over_the_shared_key_and_is_made_only_without_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let shared = || Some(Secret::from_bytes([1; 32]));
        assert_eq!(of_file(&path, shared()).unwrap().expose(), &[1; 32]);
        assert!(!path.exists());
        let made = of_file(&path, None).unwrap();
        assert_eq!(of_file(&path, shared()).unwrap().expose(), made.expose());
        std::fs::write(&path, "0123").unwrap();
        assert!(of_file(&path, shared()).is_err());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "0123");
    }
}
