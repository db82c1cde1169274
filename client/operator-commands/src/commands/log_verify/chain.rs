//! Reads the checkpoints in order, and checks their signatures, their keys and their chain.
use super::findings::{Finding, Findings, Problem};
use dfs_fs::Fs;
use dfs_log::proof::{Checkpoint, PublicKey, Statement};
use dfs_wire::{Code, v1};
use std::collections::VecDeque;

const PAGE: u32 = 64;

pub(super) struct Chain<'a> {
    fs: &'a Fs,
    /// Empty: each checkpoint is checked with the key that it names.
    trusted: Vec<PublicKey>,
    /// Where the next page begins; `None` after the last.
    from_lsn: Option<u64>,
    page: VecDeque<v1::Checkpoint>,
    previous: Option<Statement>,
    current: Option<Checkpoint>,
}

impl<'a> Chain<'a> {
    pub(super) fn new(fs: &'a Fs, trusted: Vec<PublicKey>, from_lsn: u64) -> Chain<'a> {
        Chain {
            fs,
            trusted,
            from_lsn: Some(from_lsn),
            page: VecDeque::new(),
            previous: None,
            current: None,
        }
    }

    /// Returns the first valid checkpoint that ends at this LSN or later.
    pub(super) async fn reaching(
        &mut self,
        lsn: u64,
        findings: &mut Findings,
    ) -> Option<Checkpoint> {
        while self.current.as_ref().is_none_or(|it| it.lsns().end <= lsn) {
            if self.page.is_empty() {
                self.read_page(findings).await;
            }
            let wire = self.page.pop_front()?;
            self.current = self.checked(&wire, findings);
            self.previous = Statement::of(&wire);
        }
        self.current.clone()
    }

    async fn read_page(&mut self, findings: &mut Findings) {
        let Some(from_lsn) = self.from_lsn.take() else {
            return;
        };
        match self.fs.checkpoints(from_lsn, PAGE).await {
            Ok(seen) => {
                self.page = seen.value.checkpoints.into();
                let next = self.page.back().and_then(|it| it.last_lsn.checked_add(1));
                self.from_lsn = next.filter(|next| *next > from_lsn);
            }
            // A cluster with an older build has no checkpoints.
            Err(refusal) if refusal.code() == Code::Mismatch => {}
            // The journal of a mirror has no checkpoints.
            Err(refusal) if refusal.state_cause() == v1::StateCause::Mirror => {}
            Err(refusal) => {
                let why = format!("the checkpoints cannot be read: {}", refusal.get().why);
                findings.add(Finding::new(Problem::Unread, why));
            }
        }
    }

    fn checked(&self, wire: &v1::Checkpoint, findings: &mut Findings) -> Option<Checkpoint> {
        let mut found = |why: &str| {
            let why = format!("checkpoint {}: {why}", wire.number);
            findings.add(Finding {
                lsns: Some(wire.first_lsn..=wire.last_lsn),
                ..Finding::new(Problem::Checkpoint, why)
            });
        };
        let checkpoint = match Checkpoint::from_wire(wire) {
            Ok(checkpoint) => checkpoint,
            Err(refusal) => {
                found(&refusal.get().why);
                return None;
            }
        };
        let key = checkpoint.statement().key;
        if !self.trusted.is_empty() && !self.trusted.contains(&key) {
            found(&format!("its key {key} is not one of the given keys"));
            return None;
        }
        if self
            .previous
            .as_ref()
            .is_some_and(|it| !checkpoint.follows(it))
        {
            found("it does not follow the one before it");
        }
        Some(checkpoint)
    }
}
