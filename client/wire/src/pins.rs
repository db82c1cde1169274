//! The kinds, names and bounds of named pins (FOLD-K1), and the attribute that turns history off (FOLD-K8).
use crate::v1::{NamedPin, NamedPinKind, PinId, PinLoss, PinPolicy, PinReport, PinState};
use std::fmt;
use std::str::FromStr;

/// A name fits into a label of DNS, so that a gateway can use it in an address.
pub const NAME_BYTES_MAX: usize = 63;
/// The bounds of the fields of a pin. Every change but an advance has the whole row in its record.
pub const SETTINGS_BYTES_MAX: usize = 4096;
pub const POSITION_BYTES_MAX: usize = 256;
pub const TARGET_BYTES_MAX: usize = 512;

/// The attribute of a directory that says whether overwritten and removed contents are kept, and its two values.
pub const HISTORY_ATTRIBUTE: &[u8] = b"dfs.history";
pub const HISTORY_ON: &[u8] = b"on";
pub const HISTORY_OFF: &[u8] = b"off";

/// Begins the name of the pin of a running backup. A user is unlikely to choose it.
const BACKUP_PREFIX: &str = "dfsctl-backup-";

/// A pin lags after this time. An idle cluster writes a record each hour, so a working consumer may be an hour behind.
const LAG_US: u64 = 6 * 3_600_000_000;

/// # Errors
/// The reason why a pin cannot have this name.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let begins_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    if begins_well && name.len() <= NAME_BYTES_MAX && name.chars().all(is_plain) {
        return Ok(());
    }
    Err(format!(
        "a name has 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`, and begins with a letter or a digit"
    ))
}

impl NamedPinKind {
    pub const ALL: [NamedPinKind; 7] = [
        NamedPinKind::Snapshot,
        NamedPinKind::Branch,
        NamedPinKind::Consumer,
        NamedPinKind::Archive,
        NamedPinKind::Schedule,
        NamedPinKind::Stream,
        NamedPinKind::Mirror,
    ];

    pub fn word(self) -> &'static str {
        match self {
            NamedPinKind::Unspecified => "pin",
            NamedPinKind::Snapshot => "snapshot",
            NamedPinKind::Branch => "branch",
            NamedPinKind::Consumer => "consumer",
            NamedPinKind::Archive => "archive",
            NamedPinKind::Schedule => "schedule",
            NamedPinKind::Stream => "stream",
            NamedPinKind::Mirror => "mirror",
        }
    }

    /// Returns whether pins of this kind keep the state at one LSN (FOLD-K2).
    pub fn is_point(self) -> bool {
        matches!(self, NamedPinKind::Snapshot | NamedPinKind::Branch)
    }

    /// Returns whether pins of this kind keep everything from an LSN on (FOLD-K3).
    pub fn is_range(self) -> bool {
        matches!(
            self,
            NamedPinKind::Consumer
                | NamedPinKind::Archive
                | NamedPinKind::Stream
                | NamedPinKind::Mirror
        )
    }
}

impl PinPolicy {
    pub fn word(self) -> &'static str {
        match self {
            PinPolicy::Drop => "drop",
            PinPolicy::Restart => "restart",
            PinPolicy::Block => "block",
        }
    }
}

impl PinId {
    pub fn new(kind: NamedPinKind, name: impl Into<String>) -> PinId {
        PinId {
            kind: kind as i32,
            name: name.into(),
        }
    }

    /// Returns the pin that keeps the files while a single backup copies them. `archive` tells archives apart.
    pub fn of_backup(archive: u32) -> PinId {
        let name = format!("{BACKUP_PREFIX}{archive:08x}");
        PinId::new(NamedPinKind::Consumer, name)
    }

    /// Returns whether [`PinId::of_backup`] gives this pin.
    pub fn is_of_backup(&self) -> bool {
        let digits = self.name.strip_prefix(BACKUP_PREFIX);
        let archive = digits.and_then(|it| u32::from_str_radix(it, 16).ok());
        archive.is_some_and(|it| *self == PinId::of_backup(it))
    }
}

impl fmt::Display for PinId {
    /// Writes `snapshot/monday`.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.kind().word(), self.name)
    }
}

impl FromStr for PinId {
    type Err = String;

    fn from_str(text: &str) -> Result<PinId, String> {
        let (word, name) = text.split_once('/').unwrap_or_default();
        let Some(kind) = NamedPinKind::ALL.into_iter().find(|it| it.word() == word) else {
            let kinds = NamedPinKind::ALL.map(NamedPinKind::word).join(", ");
            return Err(format!("write KIND/NAME; the kinds are {kinds}"));
        };
        check_name(name)?;
        Ok(PinId::new(kind, name))
    }
}

impl NamedPin {
    pub fn id(&self) -> PinId {
        PinId {
            kind: self.kind,
            name: self.name.clone(),
        }
    }

    /// Returns the LSN that a point pin keeps.
    pub fn point(&self) -> Option<u64> {
        self.kind().is_point().then_some(self.lsn)
    }

    /// Returns the LSN from which on a range pin keeps everything. A dropped pin keeps nothing.
    pub fn cursor(&self) -> Option<u64> {
        (self.kind().is_range() && self.state() != PinState::Dropped).then_some(self.lsn)
    }

    /// Returns a range pin after it was dropped or restarted, as a mutation.
    pub fn after_loss(&self, state: PinState) -> NamedPin {
        // If the user has not noticed the last loss yet, the new one includes it.
        let unnoticed = self.loss.filter(|_| self.state() != PinState::Active);
        let loss = PinLoss {
            from_lsn: unnoticed.map_or(self.lsn + 1, |loss| loss.from_lsn),
            ..PinLoss::default()
        };
        NamedPin {
            lsn: if state == PinState::Dropped {
                self.lsn
            } else {
                0
            },
            version: 0,
            position: Default::default(),
            state: state as i32,
            blocks_writers: false,
            loss: Some(loss),
            ..self.clone()
        }
    }

    pub fn state_word(&self) -> &'static str {
        match self.state() {
            _ if self.blocks_writers => "blocking",
            PinState::Active => "active",
            PinState::Dropped => "dropped",
            PinState::Restarted => "restarted",
        }
    }

    /// Returns the LSNs that the policy has made the pin's user lose, in words.
    pub fn lost_range(&self) -> Option<String> {
        self.loss.map(|loss| match loss.until_lsn {
            0 => format!("the changes from LSN {} on", loss.from_lsn),
            until => format!("the changes from LSN {} to {until}", loss.from_lsn),
        })
    }
}

impl PinReport {
    /// Returns the bytes that count against the budget.
    pub fn used_bytes(&self) -> u64 {
        self.log_bytes.saturating_add(self.file_bytes)
    }

    /// Returns whether four fifths of the budget are used.
    pub fn is_near_budget(&self) -> bool {
        self.budget_bytes > 0 && self.used_bytes() >= self.budget_bytes - self.budget_bytes / 5
    }

    /// Returns the lag of a consumer, a stream or a mirror. An archive reports its own age, because its pin rests while nothing changes.
    pub fn consumer_lag_us(&self) -> u64 {
        let is_archive = |pin: &NamedPin| pin.kind() == NamedPinKind::Archive;
        match self.pin.as_ref().is_some_and(is_archive) {
            true => 0,
            false => self.lag_us,
        }
    }

    pub fn lags(&self) -> bool {
        self.consumer_lag_us() >= LAG_US
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_shown() {
        for kind in NamedPinKind::ALL {
            let id = PinId::new(kind, "a-1.b_c");
            assert_eq!(id.to_string().parse::<PinId>(), Ok(id));
        }
        let long = format!("snapshot/{}", "a".repeat(NAME_BYTES_MAX + 1));
        for bad in [
            "a",
            "pin/a",
            "snapshot/",
            "snapshot/-a",
            "snapshot/a/b",
            long.as_str(),
        ] {
            assert!(bad.parse::<PinId>().is_err(), "{bad}");
        }
    }
}
