//! Asks the log units to check their files, and for the hashes of their frames.
use super::compare::Copies;
use super::findings::{Finding, Findings, Problem};
use dfs_cli::call::Call;
use dfs_cli::figures;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::verify_log_request::Wanted;
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The units that were not removed, and the stripes that they should have.
pub(super) struct Units<'a> {
    call: &'a Call,
    connector: &'a dyn Connector,
    by_id: BTreeMap<u64, v1::UnitRef>,
    stripes: Vec<v1::StripeState>,
    answered: BTreeSet<u64>,
    /// A unit that has failed once is not asked again.
    failed: BTreeSet<u64>,
    bytes: u64,
}

/// The answers of one unit to consecutive requests.
struct Answers {
    unit_id: u64,
    pages: Vec<v1::VerifyLogAnswer>,
    /// Why the rest is missing.
    refusal: Option<Refusal>,
}

impl<'a> Units<'a> {
    pub(super) fn new(
        call: &'a Call,
        connector: &'a dyn Connector,
        status: v1::SequencerStatusAnswer,
    ) -> Units<'a> {
        let units = status.members.unwrap_or_default().units.into_iter();
        let units = units.filter(|unit| unit.state() != v1::UnitState::Dead);
        Units {
            call,
            connector,
            by_id: units.map(|unit| (unit.unit_id, unit)).collect(),
            stripes: status.stripes,
            answered: BTreeSet::new(),
            failed: BTreeSet::new(),
            bytes: 0,
        }
    }

    pub(super) fn node_of(&self, unit_id: u64) -> Option<u64> {
        self.by_id.get(&unit_id).map(|unit| unit.node_id)
    }

    /// Returns the number of units that have answered all requests.
    pub(super) fn answered(&self) -> u64 {
        self.answered.difference(&self.failed).count() as u64
    }

    /// Returns the number of bytes that the units have checked.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Lets each unit check all files of its log.
    pub(super) async fn check_files(&mut self, findings: &mut Findings) {
        let next = |page: &v1::VerifyLogAnswer| {
            (page.next_file_at > 0).then_some(Wanted::FileAt(page.next_file_at))
        };
        let asked = self.by_id.values();
        let asked = asked.map(|unit| self.pages(unit, Wanted::FileAt(0), next));
        let all = join_all(asked).await;
        for mut answers in all {
            self.note(&mut answers, findings);
        }
    }

    /// Returns all copies of the frames that have these LSNs.
    pub(super) async fn copies(&mut self, lsns: Range<u64>, findings: &mut Findings) -> Copies {
        let mut copies = Copies::new(lsns.clone());
        let has_any = |stripe: &&v1::StripeState| {
            stripe.first_lsn < lsns.end && (!stripe.closed || stripe.last_lsn >= lsns.start)
        };
        let stripes = self.stripes.iter().filter(has_any);
        let stripes: Vec<(u64, Vec<u64>)> = stripes.map(|it| (it.stripe, holders(it))).collect();
        for (stripe, holders) in stripes {
            copies.is_partial |= holders.iter().any(|id| self.failed.contains(id));
            let from = |from_lsn| {
                Wanted::Frames(v1::VerifyFrames {
                    stripe,
                    from_lsn,
                    until_lsn: lsns.end,
                })
            };
            let next = |page: &v1::VerifyLogAnswer| {
                (page.until_lsn < lsns.end).then(|| from(page.until_lsn))
            };
            let asked = holders.iter().filter(|id| !self.failed.contains(*id));
            let asked = asked.filter_map(|id| self.by_id.get(id));
            let asked = asked.map(|unit| self.pages(unit, from(lsns.start), next));
            let all = join_all(asked).await;
            for mut answers in all {
                match self.note(&mut answers, findings) {
                    true => copies.add(stripe, answers.unit_id, answers.pages),
                    false => copies.is_partial = true,
                }
            }
        }
        copies
    }

    /// Asks a unit until `next` returns no further request.
    async fn pages(
        &self,
        unit: &v1::UnitRef,
        first: Wanted,
        next: impl Fn(&v1::VerifyLogAnswer) -> Option<Wanted>,
    ) -> Answers {
        let mut answers = Answers {
            unit_id: unit.unit_id,
            pages: Vec::new(),
            refusal: None,
        };
        let mut wanted = Some(first);
        while let Some(asked) = wanted.take() {
            match self.ask(unit, asked).await {
                Ok(page) => {
                    wanted = next(&page).filter(|next| *next != asked);
                    answers.pages.push(page);
                }
                Err(refusal) => answers.refusal = Some(refusal),
            }
        }
        answers
    }

    async fn ask(
        &self,
        unit: &v1::UnitRef,
        wanted: Wanted,
    ) -> Result<v1::VerifyLogAnswer, Refusal> {
        let (unit_id, wanted) = (unit.unit_id, Some(wanted));
        let asked = async {
            let role = self.connector.unit(unit_id, &unit.address).await?;
            let request = v1::VerifyLogRequest { unit_id, wanted };
            role.verify_log(Caller::own(), request).await
        };
        let within = self.call.options.timeout();
        let answer = self.call.env.timeout(within, asked).await;
        answer.unwrap_or_else(|_| {
            let why = format!("it has not answered within {}", figures::span(within));
            Err(Refusal::new(Code::Unavailable, "the unit", why))
        })
    }

    /// Takes the damage out of the answers of a unit. Returns true if they are complete.
    fn note(&mut self, answers: &mut Answers, findings: &mut Findings) -> bool {
        let unit_id = answers.unit_id;
        for page in &mut answers.pages {
            self.bytes += page.bytes;
            for damage in page.damage.drain(..) {
                findings.add_damage(unit_id, damage);
            }
        }
        let Some(refusal) = &answers.refusal else {
            self.answered.insert(unit_id);
            return true;
        };
        self.failed.insert(unit_id);
        let mut finding = Finding::new(Problem::Unread, refusal.get().why.clone());
        finding.unit_id = Some(unit_id);
        match refusal.code() {
            Code::Mismatch => {
                finding.advice = "Upgrade its process first: deploy/UPGRADE.md".into()
            }
            Code::Denied => finding.advice.clone_from(&refusal.get().advice),
            _ => {}
        }
        findings.add(finding);
        false
    }
}

/// Returns the units of a stripe, and those that have finished a copy of it.
fn holders(stripe: &v1::StripeState) -> Vec<u64> {
    let own = stripe.units.iter().map(|unit| unit.unit_id);
    let all: BTreeSet<u64> = own.chain(stripe.locations.iter().copied()).collect();
    all.into_iter().collect()
}
