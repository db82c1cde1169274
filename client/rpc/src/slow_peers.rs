//! Notices a process that always answers, but slowly. No time-out does that. Pure.
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

/// So many consecutive answers must be slow. Fewer can come from one pause of the caller itself.
pub const SLOW_ANSWERS: u32 = 8;
/// A peer is tried again after this time. Trying a slower one delays some answers.
pub const KNOWN_FOR: Duration = Duration::from_secs(600);
/// A healthy peer may need some milliseconds for a longer answer.
const SMALL_BYTES: usize = 32 << 10;

/// The delays of peers that can replace each other.
pub struct SlowPeers<Peer> {
    slow_from: Duration,
    runs: BTreeMap<Peer, SlowRun>,
    known: BTreeMap<Peer, Known>,
}

/// The consecutive slow answers of one peer.
#[derive(Clone, Copy)]
struct SlowRun {
    answers: u32,
    shortest: Duration,
    ended: Instant,
}

#[derive(Clone, Copy)]
struct Known {
    delay: Duration,
    at: Instant,
}

impl<Peer: Ord + Clone> SlowPeers<Peer> {
    /// A healthy peer usually answers in much less than `slow_from`.
    pub fn new(slow_from: Duration) -> SlowPeers<Peer> {
        SlowPeers {
            slow_from,
            runs: BTreeMap::new(),
            known: BTreeMap::new(),
        }
    }

    /// Notes the wait for an answer. Returns true if another peer should be considered.
    pub fn note(&mut self, peer: &Peer, wait: Range<Instant>) -> bool {
        let delay = wait.end - wait.start;
        if delay < self.slow_from {
            self.end_run(peer);
            self.known.remove(peer);
            return false;
        }
        let run = self.runs.entry(peer.clone()).or_insert(SlowRun {
            answers: 0,
            shortest: delay,
            ended: wait.start,
        });
        // Requests that wait at the same time count as one, because one pause delays them all.
        if wait.start < run.ended {
            return false;
        }
        run.answers += 1;
        (run.shortest, run.ended) = (run.shortest.min(delay), wait.end);
        if run.answers < SLOW_ANSWERS {
            return false;
        }
        let (delay, at) = (run.shortest, wait.end);
        self.end_run(peer);
        self.known.retain(|_, it| at < it.at + KNOWN_FOR);
        self.known.insert(peer.clone(), Known { delay, at });
        true
    }

    /// Like [`SlowPeers::note`], but ignores an answer that may be slow because it is long.
    pub fn note_answer(
        &mut self,
        peer: &Peer,
        wait: Range<Instant>,
        answer: &impl prost::Message,
    ) -> bool {
        let is_fast = wait.end - wait.start < self.slow_from;
        (is_fast || answer.encoded_len() <= SMALL_BYTES) && self.note(peer, wait)
    }

    /// Lets the count of its slow answers begin again.
    pub fn end_run(&mut self, peer: &Peer) {
        self.runs.remove(peer);
    }

    /// Returns the shortest time of its slow answers. Zero: it is not known to be slow.
    pub fn delay_of(&self, peer: &Peer, now: Instant) -> Duration {
        let known = self.known.get(peer).filter(|it| now < it.at + KNOWN_FOR);
        known.map_or(Duration::ZERO, |it| it.delay)
    }

    /// Returns a peer that was not tried lately, or one that was at least twice as fast as the slow one.
    pub fn choose(
        &mut self,
        slow: &Peer,
        all: impl Iterator<Item = Peer>,
        now: Instant,
    ) -> Option<Peer> {
        let delay_of = |peer: &Peer| self.delay_of(peer, now);
        let faster = all.filter(|it| delay_of(it) < delay_of(slow) / 2);
        let chosen = faster.min_by_key(delay_of)?;
        // A peer that hangs is never measured, and must not be chosen again.
        let (delay, at) = (Duration::MAX, now);
        self.known.insert(chosen.clone(), Known { delay, at });
        Some(chosen)
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, KNOWN_FOR, SLOW_ANSWERS, SMALL_BYTES, SlowPeers};

    const SLOW: Duration = Duration::from_millis(10);

    #[test]
    fn requests_that_wait_together_count_as_one() {
        let (mut peers, first) = (SlowPeers::new(SLOW), dfs_env::Env::real().now());
        for round in 1..=SLOW_ANSWERS {
            let wait = first + SLOW * round..first + SLOW * (round + 1);
            assert_eq!(peers.note(&7, wait.clone()), round == SLOW_ANSWERS);
            assert!(!peers.note(&7, wait.clone()) && !peers.note(&7, wait));
        }
    }

    #[test]
    fn a_peer_is_not_slow_because_of_long_answers() {
        let (mut peers, first) = (SlowPeers::new(SLOW), dfs_env::Env::real().now());
        let (short, long) = (vec![1u8], vec![1u8; SMALL_BYTES]);
        for round in 1..=SLOW_ANSWERS {
            let wait = first + SLOW * round..first + SLOW * (round + 1);
            assert!(!peers.note_answer(&7, wait.clone(), &long));
            assert_eq!(peers.note_answer(&8, wait, &short), round == SLOW_ANSWERS);
        }
    }

    #[test]
    fn a_peer_is_slow_until_it_answers_fast_or_the_time_has_passed() {
        let (mut peers, mut now) = (SlowPeers::new(SLOW), dfs_env::Env::real().now());
        for round in 0..SLOW_ANSWERS {
            let begun = now;
            now += SLOW * (20 - round);
            peers.note(&7, begun..now);
            peers.note(&8, begun..begun);
        }
        assert_eq!(
            [7, 8].map(|it| peers.delay_of(&it, now)),
            [SLOW * 13, Duration::ZERO]
        );
        assert!(peers.delay_of(&7, now + KNOWN_FOR).is_zero());
        peers.note(&7, now..now + SLOW / 2);
        assert!(peers.delay_of(&7, now).is_zero());
    }
}
