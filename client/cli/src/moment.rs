//! The moment at which the namespace is read. In an address it follows `@`.
use crate::calendar;
use dfs_fs::pins::{NAME_BYTES_MAX, check_name};
use dfs_fs::{Fs, Refusal, When};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// `head`, an LSN, a time, a duration before now, or a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Head,
    Lsn(u64),
    /// µs since the epoch; negative before it.
    TimeUs(i64),
    /// µs before the cluster's present time.
    AgoUs(u64),
    Snapshot(SnapshotName),
}

/// The name of a snapshot. It has a fixed size, so that a moment can be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotName {
    bytes: [u8; NAME_BYTES_MAX],
    length: u8,
}

impl SnapshotName {
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.length)]).unwrap_or_default()
    }
}

impl FromStr for SnapshotName {
    type Err = String;

    fn from_str(name: &str) -> Result<SnapshotName, String> {
        check_name(name).map_err(|why| format!("`{name}` cannot be a snapshot: {why}"))?;
        let (mut bytes, length) = ([0; NAME_BYTES_MAX], name.len() as u8);
        bytes[..name.len()].copy_from_slice(name.as_bytes());
        Ok(SnapshotName { bytes, length })
    }
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Moment, String> {
        if text == "head" {
            return Ok(Moment::Head);
        }
        if !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
            return match text.parse() {
                Ok(0) => Err("LSNs begin with 1".into()),
                Ok(lsn) => Ok(Moment::Lsn(lsn)),
                Err(_) => Err(format!("`{text}` is larger than any LSN")),
            };
        }
        if let Some(name) = text.strip_prefix("snap/") {
            return name.parse().map(Moment::Snapshot);
        }
        if let Some(ago) = text.strip_prefix('-') {
            return parse_ago(ago);
        }
        calendar::parse(text).map(Moment::TimeUs).ok_or_else(|| {
            format!(
                "`{text}` is not an LSN, `head`, a duration such as `-5m`, a time with its zone, or `snap/NAME`"
            )
        })
    }
}

/// Parses a duration as in an address after `@-`.
pub fn microseconds(text: &str) -> Result<u64, String> {
    match parse_ago(text) {
        Ok(Moment::AgoUs(us)) => Ok(us),
        _ => Err(format!("`{text}` is not a duration: write 1h, 2days or 0s")),
    }
}

fn parse_ago(text: &str) -> Result<Moment, String> {
    let ago = humantime::parse_duration(text).map_err(|e| format!("`-{text}`: {e}"))?;
    let us = u64::try_from(ago.as_micros());
    us.map(Moment::AgoUs)
        .map_err(|_| format!("`-{text}` is too long"))
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Head => f.write_str("head"),
            Moment::Lsn(lsn) => write!(f, "{lsn}"),
            Moment::Snapshot(name) => write!(f, "snap/{}", name.as_str()),
            Moment::TimeUs(us) => f.write_str(&calendar::format_signed(*us)),
            Moment::AgoUs(us) => {
                let ago = humantime::format_duration(Duration::from_micros(*us)).to_string();
                write!(f, "-{}", ago.replace(' ', ""))
            }
        }
    }
}

impl Moment {
    /// Returns the time in ns, as entries have it. It may be outside of their range. `None` if the moment is not a
    /// time.
    pub fn time_ns(self, now_us: u64) -> Option<i128> {
        let us = match self {
            Moment::Head | Moment::Lsn(_) | Moment::Snapshot(_) => return None,
            Moment::TimeUs(us) => us.into(),
            Moment::AgoUs(us) => i128::from(now_us) - i128::from(us),
        };
        Some(us * 1000)
    }

    /// Returns the moment in the form of the file system library. Only a snapshot needs a request.
    pub async fn when(self, fs: &Fs) -> Result<When, Refusal> {
        Ok(match self {
            Moment::Head => When::Head,
            Moment::Lsn(lsn) => When::Lsn(lsn),
            // No log is as old as the epoch.
            Moment::TimeUs(us) => When::TimeUs(us.max(0) as u64),
            Moment::AgoUs(us) => When::AgoUs(us),
            Moment::Snapshot(name) => Box::pin(fs.at_snapshot(name.as_str())).await?,
        })
    }
}
