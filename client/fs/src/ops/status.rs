//! Reads the status of every role: the sequencer, each unit that it lists, and each materializer.

use std::time::Duration;

use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;

use crate::dialog::silent;
use crate::fs::Fs;

/// A member that is listed as away may still answer, but usually its machine hangs.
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
        self.ask_members(self.sequencer_status().await?, self.patience())
            .await
    }

    /// Does the same, but hardly waits for members that are listed as away. These may still run, so use it only to show figures.
    pub async fn quick_status(&self) -> Result<Status, Refusal> {
        let sequencer = self.sequencer_status().await?;
        let if_away = self.patience_if_away(&sequencer);
        self.ask_members(sequencer, if_away).await
    }

    async fn ask_members(
        &self,
        sequencer: v1::SequencerStatusAnswer,
        if_away: Duration,
    ) -> Result<Status, Refusal> {
        let members = sequencer.members.clone().unwrap_or_default();
        let units = members.units.into_iter().map(|unit| async move {
            let status = self.unit_status(&unit, if_away).await;
            (unit, status)
        });
        let materializers = members.members.into_iter();
        let materializers = materializers.filter(|member| member.is_materializer());
        let materializers = materializers.map(|member| async move {
            let limit = if member.gone {
                if_away
            } else {
                self.patience()
            };
            let status = self.materializer_status_within(&member, limit).await;
            (member, status)
        });
        let (units, materializers) = futures::join!(join_all(units), join_all(materializers));
        Ok(Status {
            sequencer,
            units,
            materializers,
        })
    }

    /// Returns only the units of [`Fs::quick_status`]. No materializer is asked.
    pub async fn status_of_units(
        &self,
    ) -> Result<Vec<Result<v1::UnitStatusAnswer, Refusal>>, Refusal> {
        let sequencer = self.sequencer_status().await?;
        let mut asked = Vec::new();
        for unit in sequencer.members.iter().flat_map(|it| &it.units) {
            asked.push(self.unit_status(unit, self.patience_if_away(&sequencer)));
        }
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

    async fn unit_status(
        &self,
        unit: &v1::UnitRef,
        if_away: Duration,
    ) -> Result<v1::UnitStatusAnswer, Refusal> {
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
        let limit = if unit.live { self.patience() } else { if_away };
        self.within(limit, "a unit", asked).await
    }

    pub(super) async fn materializer_status(
        &self,
        member: &v1::Member,
    ) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        self.materializer_status_within(member, self.patience())
            .await
    }

    async fn materializer_status_within(
        &self,
        member: &v1::Member,
        limit: Duration,
    ) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        let connector = &self.shared.dialog.connector;
        let asked = async {
            connector
                .materializer(&member.address)
                .await?
                .status()
                .await
        };
        self.within(limit, "a materializer", asked).await
    }

    pub(super) async fn patiently<T>(
        &self,
        who: &str,
        asked: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        self.within(self.patience(), who, asked).await
    }

    async fn within<T>(
        &self,
        limit: Duration,
        who: &str,
        asked: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let answered = self.env().timeout(limit, asked).await;
        answered.unwrap_or_else(|_| Err(silent(who)))
    }

    /// Returns the time for a member that this list calls away. Only a leader that has heard all members knows that.
    fn patience_if_away(&self, listed: &v1::SequencerStatusAnswer) -> Duration {
        match !listed.is_of_leader() || listed.awaits_members {
            true => self.patience(),
            false => self.patience().min(AWAY_ANSWERS_WITHIN),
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
