//! Sets the settings of the cluster, and reads their current or former values and their history.

use std::time::Duration;

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::mutate;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use super::status::of_primary;
use crate::entry::{Committed, Seen};
use crate::fs::Fs;
use crate::when::When;

/// The interval between two questions while somebody waits for the end of safe mode.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Only advice depends on this question, so it must not delay a command for long.
const MIRROR_WITHIN: Duration = Duration::from_secs(2);

impl Fs {
    /// Sets all of these settings in one record, or none. A setting without a value returns to the value that the
    /// cluster was made with. With [`Fs::with_if_lsn`], refused if any named setting was changed after that LSN; 0:
    /// if it was ever changed.
    pub async fn set_settings(
        &self,
        changes: Vec<v1::SettingChanged>,
    ) -> Result<Committed, Refusal> {
        let set = mutate::Op::SetSettings(v1::SetSettings { changes });
        self.mutate_there(&"settings", set).await
    }

    /// Returns the settings that the cluster knows.
    pub async fn settings(&self, when: When) -> Result<Seen<Vec<v1::SettingState>>, Refusal> {
        let view = self.view(when);
        let op = Op::Settings(v1::SettingsRequest { view });
        let settings = self.ask("settings", op, |body| match body {
            Body::Settings(list) => Some(list.settings),
            _ => None,
        });
        settings.await
    }

    /// Returns what the cluster waits for after a cold start. Until then it deletes, repairs and balances nothing, but
    /// accepts changes. `None` if it does not wait.
    pub async fn start_up(&self) -> Result<Option<v1::StartUp>, Refusal> {
        let (members, answer) = self.status_of_primary("safe mode").await?;
        match members.is_mirror {
            true => Ok(None), // it has no primary that could wait
            false => Ok(of_primary("safe mode", answer)?.start_up),
        }
    }

    /// Asks the sequencer whether the cluster is a mirror. It needs no role.
    pub async fn is_mirror(&self) -> Result<bool, Refusal> {
        let sequencer = self.shared.dialog.connector.sequencer().await?;
        let members = sequencer.status().await?.members;
        Ok(members.is_some_and(|it| it.is_mirror))
    }

    /// Like [`Fs::is_mirror`], but returns [`Fs::was_mirror`] if the sequencer does not answer in time.
    pub async fn is_known_mirror(&self) -> bool {
        let asked = Box::pin(self.is_mirror());
        match self.env().timeout(MIRROR_WITHIN, asked).await {
            Ok(Ok(is_mirror)) => is_mirror,
            _ => self.was_mirror(),
        }
    }

    /// Returns whether the cluster was a mirror when this client connected, or last looked for another materializer.
    pub fn was_mirror(&self) -> bool {
        self.shared.dialog.places.is_mirror()
    }

    /// Returns who has entered safe mode, and when. `None` if nobody has, or if the cluster runs an older build. See also
    /// [`Fs::start_up`].
    pub async fn safe_mode(&self) -> Result<Seen<Option<v1::SettingState>>, Refusal> {
        let seen = self.settings(When::Head).await?;
        let is_on = |state: &v1::SettingState| {
            state.setting == v1::Setting::SafeMode as u32 && state.value != 0
        };
        Ok(Seen {
            value: seen.value.into_iter().find(is_on),
            lsn: seen.lsn,
            log_time_us: seen.log_time_us,
        })
    }

    /// Enters safe mode, or ends it. This also ends the wait after a cold start.
    pub async fn set_safe_mode(&self, is_on: bool) -> Result<Committed, Refusal> {
        let change = v1::SettingChanged {
            setting: v1::Setting::SafeMode as u32,
            value: Some(u64::from(is_on)),
        };
        self.set_settings(vec![change]).await
    }

    /// Waits until safe mode is off, and until the cluster waits for no log unit after a cold start.
    pub async fn wait_for_safe_mode(&self) -> Result<Seen<Option<v1::SettingState>>, Refusal> {
        loop {
            let seen = self.safe_mode().await?;
            if seen.value.is_none() {
                match self.start_up().await {
                    Ok(None) => return Ok(seen),
                    Ok(Some(_)) => {}
                    Err(refusal) if refusal.is_retryable() => {} // another primary is about to take over
                    Err(refusal) => return Err(refusal),
                }
            }
            self.env().sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the changes of one setting, or of all, newest first, and only those below `before_lsn`. All changes of
    /// one record are on one page.
    pub async fn setting_history(
        &self,
        when: When,
        setting: Option<v1::Setting>,
        before_lsn: Option<u64>,
        limit: u32,
    ) -> Result<Seen<v1::SettingHistory>, Refusal> {
        let request = v1::SettingHistoryRequest {
            view: self.view(when),
            setting: setting.map_or(0, |setting| setting as u32),
            before_lsn: before_lsn.unwrap_or(0),
            limit,
        };
        let history = self.ask("settings", Op::SettingHistory(request), |body| match body {
            Body::SettingHistory(history) => Some(history),
            _ => None,
        });
        history.await
    }
}
