//! Names the pin of a mirror on its source, and describes the report of a mirror.
use crate::pins::NAME_BYTES_MAX;
use crate::v1::{MirrorReport, NamedPinKind, PinId};

/// The role that the materializers of a mirror report.
pub const ROLE: &str = "mirror";
const PIN_PREFIX: &str = "mirror-";

/// # Errors
/// The reason why a mirror cannot have this name.
pub fn check_name(name: &str) -> Result<(), String> {
    let most = NAME_BYTES_MAX - PIN_PREFIX.len();
    if name.len() > most {
        return Err(format!("the name of a mirror has at most {most} bytes"));
    }
    crate::pins::check_name(name)
}

impl PinId {
    /// Returns the pin with which a source keeps what this mirror lacks.
    pub fn of_mirror(name: &str) -> PinId {
        PinId::new(NamedPinKind::Consumer, format!("{PIN_PREFIX}{name}"))
    }

    /// Returns the name for which [`PinId::of_mirror`] gives this pin.
    pub fn mirror(&self) -> Option<&str> {
        let name = self.name.strip_prefix(PIN_PREFIX);
        name.filter(|_| self.kind() == NamedPinKind::Consumer)
    }
}

impl MirrorReport {
    pub fn lag_records(&self) -> u64 {
        self.source_lsn.saturating_sub(self.lsn)
    }

    pub fn state_word(&self) -> &'static str {
        if self.is_closed {
            "promoting"
        } else if !self.trouble.is_empty() {
            "failing"
        } else if self.is_seeding || self.lsn == 0 {
            "copying"
        } else {
            "following"
        }
    }
}
