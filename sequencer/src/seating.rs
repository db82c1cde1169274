//! The identity of a sequencer that joins a group, before it takes part.
use crate::raft::identity::Identity;
use bytes::Bytes;
use dfs_env::{Disk, Env};
use dfs_wire::{Code, Refusal, v1};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The directory of a sequencer that joins. It is locked until `end`.
pub struct Seating {
    env: Env,
    disk: Arc<dyn Disk>,
    identity: Identity,
}

impl Seating {
    /// Reads the identity of the directory. An empty one gets a new identity without an id.
    ///
    /// # Errors
    /// If the directory cannot be read or written.
    pub async fn open(env: &Env, dir: &Path) -> Result<Seating, Refusal> {
        let env = env.group("seating");
        let opened = async {
            let disk = env.disk(dir)?;
            let identity = Identity::open(&env, &*disk).await?;
            Ok((disk, identity))
        };
        match opened.await {
            Ok((disk, identity)) => Ok(Seating {
                env,
                disk,
                identity,
            }),
            Err(e) => {
                env.stop().await;
                Err(unusable(&e))
            }
        }
    }

    /// Returns the id of the voter, if it has one.
    pub fn voter(&self) -> Option<u64> {
        (self.identity.voter != 0).then_some(self.identity.voter)
    }

    /// Returns the request for a seat.
    ///
    /// # Errors
    /// If the nonce of the directory is invalid.
    pub fn request(&self) -> Result<v1::AdminRequest, Refusal> {
        let nonce: Bytes = self.identity.nonce().map_err(|e| unusable(&e))?;
        let seat = v1::SeatRequest { nonce };
        Ok(v1::AdminRequest {
            op: Some(v1::admin_request::Op::Seat(seat)),
        })
    }

    /// Stores the seat permanently.
    ///
    /// # Errors
    /// If it cannot be written.
    pub async fn take(&mut self, seated: &v1::Seated) -> Result<(), Refusal> {
        self.identity.seat(seated.id, &seated.cluster_id);
        let kept = self.identity.keep(&*self.disk).await;
        kept.map_err(|e| unusable(&e))
    }

    /// Releases the directory.
    pub async fn end(self) {
        self.env.stop().await;
    }
}

fn unusable(e: &io::Error) -> Refusal {
    let (code, advice) = advise(e);
    Refusal::new(code, "the sequencer's directory", e.to_string()).advice(advice)
}

/// Returns the code and the advice for a directory that cannot be opened.
pub(crate) fn advise(e: &io::Error) -> (Code, &'static str) {
    match e.kind() {
        _ if dfs_env::is_full(e) => (Code::NoSpace, "Free some space and start again"),
        io::ErrorKind::Unsupported => (
            Code::Mismatch,
            "Start the build that the other processes of the cluster run",
        ),
        _ => (
            Code::State,
            "Look at the directory named in the configuration and start again",
        ),
    }
}
