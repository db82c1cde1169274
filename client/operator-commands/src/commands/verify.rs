//! `dfsctl verify digest`: shows a digest of everything that a replica has folded. `verify/slices.rs` has the other subcommand.
mod slices;

use crate::status::gather::gather;
use crate::status::problems::digests;
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::Moment;
use dfs_fs::{Digest, Fs, v1};
use serde_json::json;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show the digest of the tree, or compute it again from the log
    #[command(
        after_help = "The digest is a checksum of all changes up to an LSN, so replicas have the same one there. \
        To compare the files of two trees, use dfsctl diff. \
        --refold compares one materializer with the log, and all others that are at the same LSN. \
        The exit code is 13 if a state differs from what the log says. Computing a large state again needs a longer --timeout.

Examples:
  dfsctl verify digest                 digest and LSN of the current state
  dfsctl verify digest --at 1219       computed from the log up to this LSN
  dfsctl verify digest --refold        computes both, and compares them"
    )]
    Digest {
        /// Compute the state again from the log, and compare the digests
        #[arg(long)]
        refold: bool,
    },
    /// Check that all copies of each slice have the same entries
    #[command(
        after_help = "Each materializer reads the current entries of its slices, so a large tree needs a longer --timeout. \
        Earlier versions and the block map are not read. If copies differ, the damaged store is computed again from the log, \
        also with --dry-run.

Exit code 0: all copies are equal, or there are no slices. 9: some could not be compared. 11: the cluster is a mirror, or \
        a materializer with an older build has answered. 13: some differ.

Examples:
  dfsctl verify slices
  dfsctl verify slices -o wide         also lists the digests of equal copies"
    )]
    Slices,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Digest { refold } => digest(call, refold).await,
        Args::Slices => slices::run(call).await,
    }
}

async fn digest(call: &Call, refold: bool) -> Outcome {
    let cluster = call.connections.cluster().await?;
    let fs = &cluster.fs;
    let at = lsn(call, fs).await?;
    let digest = fs.digest(at).await?;
    if refold && !digest.refolded {
        // The others are asked first, because they are then most likely at the same LSN.
        let seen = Box::pin(gather(&call.env, &cluster.connector)).await;
        let refolded = fs.digest(Some(digest.lsn)).await?;
        let current = seen.map(|it| digests::current(&it)).unwrap_or_default();
        compare(digest, &current, refolded)?;
    }
    let Digest {
        lsn,
        digest,
        refolded,
    } = digest;
    let hex = format!("{digest:016x}");
    let fields = json!({ "digest": hex, "refolded": refolded || refold });
    let how = match (refolded, refold) {
        (true, _) => "  computed again from the log",
        (false, true) => "  equal to the state that was computed again from the log",
        (false, false) => "",
    };
    let line = format!("{hex}  lsn {lsn}{how}");
    let name = hex.clone().into_bytes();
    call.output.data("Digest", lsn, fields, &name, &line)
}

async fn lsn(call: &Call, fs: &Fs) -> Outcome<Option<u64>> {
    Ok(match call.options.at {
        None | Some(Moment::Head) => None,
        Some(Moment::Lsn(lsn)) => Some(lsn),
        Some(moment) => Some(fs.resolve(moment.when(fs).await?).await?.lsn),
    })
}

/// Names the materializers that have another state at the same LSN. The one that has served may be further by now.
fn compare(served: Digest, current: &[v1::DigestTold], refolded: Digest) -> Outcome {
    let is_wrong = |it: &&v1::DigestTold| it.lsn == refolded.lsn && it.digest != refolded.digest;
    let wrong = current.iter().filter(is_wrong);
    let wrong = wrong.map(|it| format!("materializer/{} has {:016x}", it.node_id, it.digest));
    let mut found = Vec::from_iter(wrong).join(", ");
    if found.is_empty() {
        if (served.lsn, served.digest) == (refolded.lsn, refolded.digest) {
            return Ok(());
        }
        found = format!("the current state has {:016x}", served.digest);
    }
    let what = format!("the digests at lsn {} differ", served.lsn);
    let why = format!(
        "{found}, but the log gives {:016x} at lsn {}",
        refolded.digest, refolded.lsn
    );
    let advice = "Keep all data directories and report this: a materializer has a state that differs from the log";
    Err(Failure::new(Exit::Violation, what, why, advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_materializer_with_another_digest_at_the_same_lsn_is_named() {
        let told = |node_id, lsn, digest| v1::DigestTold {
            node_id,
            lsn,
            digest,
            ..Default::default()
        };
        let refolded = Digest {
            lsn: 9,
            digest: 1,
            refolded: true,
        };
        let current = [told(1, 9, 1), told(2, 8, 7), told(3, 9, 2)];
        assert!(compare(refolded, &current[..2], refolded).is_ok());
        let why = compare(refolded, &current, refolded).unwrap_err().why;
        assert!(
            why.starts_with("materializer/3 has 0000000000000002, but"),
            "{why}"
        );
    }
}
