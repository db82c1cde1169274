//! Reads the status of every role: the sequencer, each unit that it lists, and each materializer.

use std::time::Duration;

use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;

use crate::dialog::silent;
use crate::fs::Fs;

/// A unit that is listed as away may still answer, but usually its machine hangs.
const AWAY_ANSWERS_WITHIN: Duration = Duration::from_millis(200);

/// The status of every role, or a refusal if the role does not answer.
#[derive(Clone, Debug)]
pub struct Status {
    pub sequencer: v1::SequencerStatusAnswer,
    pub units: Vec<(v1::UnitRef, Result<v1::UnitStatusAnswer, Refusal>)>,
    pub materializers: Vec<(v1::Member, Result<v1::MaterializerStatusAnswer, Refusal>)>,
}

impl Fs {
    /// Asks all roles at the same time. Waits for each no longer than one attempt.
    pub async fn status(&self) -> Result<Status, Refusal> {
        let sequencer = self.sequencer_status().await?;
        let members = sequencer.members.clone().unwrap_or_default();
        let units = members.units.into_iter().map(|unit| async move {
            let status = self.unit_status(&unit).await;
            (unit, status)
        });
        let materializers = members.members.into_iter();
        let materializers = materializers.filter(|member| member.is_materializer());
        let materializers = materializers.map(|member| async move {
            let status = self.materializer_status(&member).await;
            (member, status)
        });
        let (units, materializers) = futures::join!(join_all(units), join_all(materializers));
        Ok(Status {
            sequencer,
            units,
            materializers,
        })
    }

    /// Returns the status of each log unit, or a refusal if it does not answer. No materializer is asked.
    /// It hardly waits for units that are away.
    pub async fn status_of_units(
        &self,
    ) -> Result<Vec<Result<v1::UnitStatusAnswer, Refusal>>, Refusal> {
        let sequencer = self.sequencer_status().await?;
        let is_sure = sequencer.is_of_leader() && !sequencer.awaits_members;
        let units = sequencer.members.unwrap_or_default().units;
        let asked = units.into_iter().map(|unit| async move {
            let asked = self.unit_status(&unit);
            if unit.live || !is_sure {
                return asked.await;
            }
            let answered = self.env().timeout(AWAY_ANSWERS_WITHIN, asked).await;
            answered.unwrap_or_else(|_| Err(silent("a unit")))
        });
        Ok(join_all(asked).await)
    }

    /// Returns how far each scheduled backup has come. It waits only for the primary.
    pub async fn archive_reports(&self) -> Result<Vec<v1::ArchiveReport>, Refusal> {
        Ok(self.status_of_primary_only("the backups").await?.archives)
    }

    /// Returns the status of the primary, and the members of the cluster. If the primary does not answer, another
    /// materializer does.
    pub(super) async fn status_of_primary(
        &self,
        what: &str,
    ) -> Result<(v1::Members, v1::MaterializerStatusAnswer), Refusal> {
        let members = self.sequencer_status().await?.members.unwrap_or_default();
        let there = members.members.iter();
        let there = there.filter(|member| member.is_materializer() && !member.gone);
        let asked = there.map(|member| self.materializer_status(member));
        let mut asked: FuturesUnordered<_> = asked.collect();
        let mut reply = None;
        while let Some(answer) = asked.next().await {
            let answer = match answer {
                Ok(answer) => answer,
                Err(refusal) if refusal.code() == Code::Denied => return Err(refusal),
                Err(_) => continue,
            };
            let is_primary = answer.is_primary();
            reply = Some(answer);
            if is_primary {
                break;
            }
        }
        drop(asked);
        let silent = || Refusal::new(Code::Unavailable, what, "no materializer answers");
        reply.map(|reply| (members, reply)).ok_or_else(silent)
    }

    /// Does the same, but refuses with `Unavailable` if only other materializers answer.
    pub(super) async fn status_of_primary_only(
        &self,
        what: &str,
    ) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        of_primary(what, self.status_of_primary(what).await?.1)
    }

    /// Asks only the sequencer.
    pub async fn sequencer_status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        let connector = &self.shared.dialog.connector;
        let asked = async { connector.sequencer().await?.status().await };
        self.patiently("the sequencer", asked).await
    }

    async fn unit_status(&self, unit: &v1::UnitRef) -> Result<v1::UnitStatusAnswer, Refusal> {
        let connector = &self.shared.dialog.connector;
        let request = v1::UnitStatusRequest {
            unit_id: unit.unit_id,
        };
        let asked = async {
            connector
                .unit(unit.unit_id, &unit.address)
                .await?
                .status(request)
                .await
        };
        self.patiently("a unit", asked).await
    }

    pub(super) async fn materializer_status(
        &self,
        member: &v1::Member,
    ) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        let connector = &self.shared.dialog.connector;
        let asked = async {
            connector
                .materializer(&member.address)
                .await?
                .status()
                .await
        };
        self.patiently("a materializer", asked).await
    }

    pub(super) async fn patiently<T>(
        &self,
        who: &str,
        asked: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        match self.env().timeout(self.patience(), asked).await {
            Ok(answered) => answered,
            Err(_) => Err(silent(who)),
        }
    }

    /// Returns the time in which one member must answer.
    pub(super) fn patience(&self) -> Duration {
        self.config().attempt_timeout.min(self.config().timeout)
    }
}

/// Refuses the answer of another materializer than the primary.
pub(super) fn of_primary(
    what: &str,
    answer: v1::MaterializerStatusAnswer,
) -> Result<v1::MaterializerStatusAnswer, Refusal> {
    let why = "no materializer is the primary now";
    match answer.is_primary() {
        true => Ok(answer),
        false => Err(Refusal::new(Code::Unavailable, what, why)),
    }
}
