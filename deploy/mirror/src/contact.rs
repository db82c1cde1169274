//! Keeps what the last question has shown about the source. `dfsctl repl promote` decides by it.
use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};

pub(crate) enum Finding {
    /// It has answered or denied the question, so it may accept changes.
    Runs,
    /// It mirrors this cluster.
    Demoted,
    Unreached,
    /// It mirrors a third cluster, which may still run after the source has stopped.
    Replaced(Refusal),
    /// The question could not be asked.
    Doubt(Refusal),
}

impl Finding {
    pub(crate) fn of_refusal(refusal: &Refusal, source: &v1::PeerCluster) -> Finding {
        match refusal.code() {
            Code::Denied => Finding::Runs,
            // A source with a new or an expired certificate looks like another cluster at its address.
            Code::Mismatch if !source.ca_file.is_empty() => Finding::Doubt(refusal.clone()),
            _ => Finding::Unreached,
        }
    }
}

pub(crate) struct Contact {
    source_id: Bytes,
    last: Finding,
    /// The elapsed time of the last question that the source has answered, or of the start.
    heard_us: u64,
}

impl Contact {
    pub(crate) fn new(now_us: u64) -> Contact {
        Contact {
            source_id: Bytes::new(),
            last: Finding::Runs,
            heard_us: now_us,
        }
    }

    /// Forgets the finding if it is about another cluster.
    pub(crate) fn turn_to(&mut self, source: &v1::PeerCluster) {
        if self.source_id != source.cluster_id {
            (self.source_id, self.last) = (source.cluster_id.clone(), Finding::Runs);
        }
    }

    pub(crate) fn note(&mut self, asked_us: u64, finding: Finding) {
        match (&finding, &self.last) {
            (Finding::Runs | Finding::Demoted, _) => self.heard_us = asked_us,
            (Finding::Unreached | Finding::Doubt(_), Finding::Replaced(_)) => return,
            _ => {}
        }
        self.last = finding;
    }

    /// Fills only the fields about the contact.
    pub(crate) fn report(&self, now_us: u64) -> v1::MirrorReport {
        let silent_us = now_us.saturating_sub(self.heard_us);
        let mut report = v1::MirrorReport {
            source_silent_us: silent_us,
            source_may_answer: true,
            ..v1::MirrorReport::default()
        };
        match &self.last {
            Finding::Runs => {}
            Finding::Demoted => {
                (report.source_silent_us, report.demoted_seen_us) = (u64::MAX, silent_us)
            }
            Finding::Unreached => report.source_may_answer = false,
            Finding::Replaced(refusal) | Finding::Doubt(refusal) => {
                report.doubt = refusal.to_string()
            }
        }
        report
    }
}
