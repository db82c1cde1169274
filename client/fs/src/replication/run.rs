//! Sends successive changes together, so that they share their round trips and their commits (FS-F12).

use std::collections::BTreeSet;

use bytes::Bytes;
use dfs_wire::replication::MADE;
use dfs_wire::{Refusal, v1};
use futures::future::join_all;
use prost::Message;
use tokio::sync::watch;

use super::backlog::{Change, Route};
use super::transfer::LARGE_BYTES;
use super::write::{Step, Write};
use super::{Side, Stream, is_of_limit};

/// A session can have at most this many changes in flight.
pub(super) const RUN_MAX: usize = dfs_wire::limits::SESSION_SLOTS as usize;
/// The files of a run have at most so many bytes, unless it has only one. They are in memory on their way.
const BYTES_MAX: u64 = 64 << 20;

/// The place of a step in its run.
pub(crate) struct Turn {
    number: usize,
    /// The number of steps of the run that were sent, or have failed.
    sent: watch::Sender<usize>,
    /// The position that the step before it stores; empty for the first one.
    pub(super) follows: Bytes,
}

/// Makes the next change of a client a step of a stream.
pub(crate) struct Stepping {
    pub(crate) step: v1::StreamStep,
    pub(crate) turn: Turn,
}

impl Turn {
    pub(super) fn alone() -> Turn {
        Turn {
            number: 0,
            sent: watch::Sender::new(0),
            follows: Bytes::new(),
        }
    }

    /// Waits until the earlier steps are sent, and lets the next one follow. The cluster refuses a step that comes too early,
    /// so this order is needed only for speed.
    pub(crate) async fn take(&self) {
        let mut sent = self.sent.subscribe();
        let _ = sent.wait_for(|it| *it >= self.number).await; // this has a sender
        self.sent.send_modify(|it| *it = (*it).max(self.number + 1));
    }
}

/// Counts the first changes, as long as none of them names an entry or a name that an earlier one changes.
pub(super) fn independent<'a>(changes: impl Iterator<Item = &'a Change>) -> usize {
    let (mut inodes, mut names) = (BTreeSet::new(), BTreeSet::new());
    let changes = changes.take_while(|change| {
        let is_plain = change.route == Route::Sent && change.replaced == 0;
        is_plain
            && inodes.insert(change.inode)
            && change.places().all(|(place, _)| {
                !inodes.contains(&place.parent) && names.insert((place.parent, place.name.clone()))
            })
    });
    changes.count()
}

impl Stream {
    /// Sends at most this many of the first changes of `sender`, and returns them. If there are none, the first one needs
    /// to be delivered alone.
    pub(super) async fn send_run(
        &mut self,
        sender: Side,
        most: u64,
    ) -> Result<Vec<Change>, Refusal> {
        let most = most.min(self.run_length as u64) as usize;
        let front = self.end(sender).backlog.front();
        let length = independent(front.iter().take(most));
        if length < 2 || self.expects_refusal() {
            return Ok(Vec::new());
        }
        let mut changes: Vec<Change> = front.iter().take(length).cloned().collect();
        let writes = Box::pin(self.plain_writes(sender, &changes)).await?;
        let (handled, lsn) = Box::pin(self.send_all(sender, &changes, writes)).await?;
        // Decisions and steps after the end of a run are in vain.
        let least = if handled < length { 2 } else { self.run_length };
        self.run_length = (2 * handled).clamp(least, RUN_MAX);
        Box::pin(self.read_after(sender.other(), lsn, sender, handled)).await?;
        changes.truncate(handled);
        Ok(changes)
    }

    /// Returns the writes for the first changes, as long as each needs only one, and meets no change of the other cluster.
    async fn plain_writes(&self, sender: Side, changes: &[Change]) -> Result<Vec<Write>, Refusal> {
        let mut deciding = Vec::new();
        for (index, change) in changes.iter().enumerate() {
            deciding.push(Box::pin(self.decide(
                sender,
                change,
                Some(&changes[..index]),
            )));
        }
        let (mut writes, mut bytes) = (Vec::new(), 0);
        let mut changed = BTreeSet::new();
        for decided in join_all(deciding).await {
            let (write, attempt) = match decided {
                Ok(decided) => decided,
                Err(refusal) if writes.is_empty() => return Err(refusal),
                Err(_) => break,
            };
            // A large write goes alone, because it looks at the results of the steps before it.
            let is_large = write.bytes() > LARGE_BYTES;
            bytes += write.bytes();
            let is_plain = write.completes && write.side != sender && !write.is_sent;
            let fits = writes.is_empty() || (!is_large && bytes <= BYTES_MAX);
            // A partner may have another name than its entry, so different changes can meet the same one.
            let mut rows = write.rows.iter().filter(|row| row.inode != MADE);
            let is_apart = rows.all(|row| changed.insert((row.is_of_target, row.inode)));
            if !is_plain || !fits || !is_apart || attempt.is_conflict || attempt.has_rival {
                break;
            }
            writes.push(write);
            if is_large {
                break;
            }
        }
        Ok(writes)
    }

    /// Returns the number of changes before the first one that was refused, and the last LSN.
    async fn send_all(
        &mut self,
        sender: Side,
        changes: &[Change],
        writes: Vec<Write>,
    ) -> Result<(usize, u64), Refusal> {
        let (mut handled, mut steps) = (writes.len(), Vec::<(usize, Step)>::new());
        for (index, write) in writes.into_iter().enumerate() {
            let number = self.position.step + 1 + steps.len() as u64;
            let step = Box::pin(self.step_of(write, sender, &changes[index], number)).await?;
            steps.extend(step.map(|step| (index, step)));
        }
        let run = self.end(sender).fs.env().random_u64().max(1);
        let (sent, mut last) = (watch::Sender::new(0), Bytes::new());
        let (mut indexes, mut sending) = (Vec::new(), Vec::new());
        for (index, mut step) in steps {
            step.position.run = run;
            let turn = Turn {
                number: indexes.len(),
                sent: sent.clone(),
                follows: std::mem::replace(&mut last, step.position.encode_to_vec().into()),
            };
            indexes.push(index);
            sending.push(Box::pin(self.send(step, turn)));
        }
        let (outcomes, mut lsn) = (join_all(sending).await, 0);
        for (index, outcome) in indexes.into_iter().zip(outcomes) {
            match outcome {
                Ok(done) => lsn = self.note_done(done),
                // It may still take effect.
                Err(refusal) if refusal.is_retryable() => return Err(refusal),
                // Its delivery alone finds out why.
                Err(refusal) => {
                    handled = handled.min(index);
                    self.has_met_limit |= is_of_limit(&refusal);
                }
            }
        }
        Ok((handled, lsn))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(inode: u64, parent: u64, name: &'static str) -> Change {
        let name = name.into();
        Change {
            inode,
            to: Some(v1::StreamPlace { parent, name }),
            ..Change::default()
        }
    }

    #[test]
    fn a_run_ends_before_a_change_that_depends_on_an_earlier_one() {
        let own = Change {
            route: Route::Own,
            ..made(9, 1, "c")
        };
        let length = |third: Change| independent([made(7, 1, "a"), made(8, 1, "b"), third].iter());
        assert_eq!(length(made(9, 1, "c")), 3);
        for third in [made(7, 1, "c"), made(9, 7, "c"), made(9, 1, "b"), own] {
            assert_eq!(length(third), 2);
        }
    }
}
