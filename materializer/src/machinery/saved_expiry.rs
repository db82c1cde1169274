//! A file with the expiry time that this materializer has reached, so that a restart does not set it back (FOLD-C3).
//! The file is not made durable. Without it, history and locks only end later.
use std::fs::File;
use std::io::Write;
use std::ops::RangeInclusive;
use std::path::Path;

use dfs_wire::crc32c::crc32c;

const FILE: &str = "expiry";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SavedExpiry {
    /// The time that the state had noted. The file says nothing about another state, such as a restored one.
    pub(super) noted_us: u64,
    pub(super) reached_us: u64,
}

impl SavedExpiry {
    /// Returns the time with which a start continues, or 0. `noted_us` reaches from the row to the time of the floor, if that
    /// is later. The clock may have been corrected since the file was written.
    pub(super) fn time_for(self, noted_us: RangeInclusive<u64>, wall_us: u64) -> u64 {
        match noted_us.contains(&self.noted_us) {
            true => self.reached_us.min(wall_us),
            false => 0,
        }
    }

    fn encode(self) -> String {
        let times = format!("{} {}", self.noted_us, self.reached_us);
        format!("{times} {:08x}\n", crc32c(times.as_bytes()))
    }

    /// Returns `None` if the file is missing or damaged.
    pub(super) fn read(dir: &Path) -> Option<SavedExpiry> {
        let text = std::fs::read_to_string(dir.join(FILE)).ok()?;
        let mut times = text.split(' ').map_while(|it| it.parse().ok());
        let saved = SavedExpiry {
            noted_us: times.next()?,
            reached_us: times.next()?,
        };
        text.starts_with(&saved.encode()).then_some(saved)
    }

    /// Writes in place, which also works on most full disks, and leaves no empty file after a crash.
    pub(super) fn write(self, dir: &Path) {
        let file = File::options()
            .create(true)
            .write(true)
            .truncate(false)
            .open(dir.join(FILE));
        if let Err(error) = file.and_then(|mut file| file.write_all(self.encode().as_bytes())) {
            tracing::debug!(%error, "cannot save the expiry time");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{FILE, SavedExpiry};

    #[test]
    fn a_start_continues_the_time_of_the_same_state_up_to_its_clock() {
        let saved = SavedExpiry {
            noted_us: 20,
            reached_us: 50,
        };
        assert_eq!(
            [10..=10, 20..=20, 0..=30, 30..=30].map(|it| saved.time_for(it, 99)),
            [0, 50, 50, 0]
        );
        assert_eq!(saved.time_for(20..=20, 40), 40);
    }

    #[test]
    fn only_an_intact_file_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, saved) = (
            dir.path(),
            SavedExpiry {
                noted_us: 12,
                reached_us: 34,
            },
        );
        assert_eq!(SavedExpiry::read(dir), None);
        std::fs::write(dir.join(FILE), saved.encode().replace(" 34 ", " 3400 ")).unwrap();
        assert_eq!(SavedExpiry::read(dir), None);
        saved.write(dir);
        assert_eq!(SavedExpiry::read(dir), Some(saved));
    }
}
