//! Writes the notes of a shard to the log messages of the process.
use crate::shard::Note;

pub(super) fn write(note: Note) {
    match note {
        Note::Owns { term } => {
            tracing::info!(term, "this materializer is now the primary of the shard")
        }
        Note::OwnsOther { shard, term } => tracing::info!(shard, term, "now leading a shard"),
        Note::Leaves { term } => tracing::info!(
            term,
            "this materializer is no longer the primary of the shard"
        ),
        Note::StepsDown { term } => {
            tracing::warn!(
                term,
                "giving up the shard, because records get no LSNs or are not folded"
            );
        }
        Note::LaneLost(why) => {
            tracing::warn!(%why, "giving up the shard, because its lane is lost")
        }
        Note::RaisesFormat(format) => {
            tracing::info!(format, "switching to a newer data format");
        }
        Note::SnapshotTaken { lsn, bytes } => tracing::info!(lsn, bytes, "took a snapshot"),
        Note::SnapshotFailed(refusal) => {
            tracing::info!(%refusal, "a snapshot failed; trying again")
        }
        Note::DigestsDiffer { lsn, held, report } => {
            let held = format!("{held:016x}");
            tracing::error!(
                lsn,
                held,
                reported = report,
                "digests differ: this materializer answers no more requests"
            );
        }
        Note::DigestsAgree { lsn } => {
            tracing::info!(lsn, "the state agrees with that of other replicas");
        }
        Note::OthersDiffer {
            lsn,
            held,
            report,
            differing,
        } => tracing::error!(
            lsn,
            held = format!("{held:016x}"),
            reported = report,
            odd = ?differing,
            "digests differ: most replicas agree with this one; the others compute their state again"
        ),
        Note::RefoldAgrees { lsn, report } => {
            let build = env!("CARGO_PKG_VERSION");
            tracing::error!(
                lsn,
                build,
                reported = report,
                "digests differ: folding the log again gives the same state; answer nothing until others agree"
            );
        }
        Note::RefoldFailed { lsn, why } => {
            tracing::warn!(refusal = %why, lsn, "cannot fold the log again; try again later");
        }
    }
}
