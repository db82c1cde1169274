//! The settings of a cluster: the table of their names, units, bounds, defaults and reasons.
use crate::jobs;
use crate::limits::{FILE_BYTES_MAX, INLINE_BYTES_DEFAULT, INLINE_BYTES_MAX, NAME_BYTES_MAX};
use crate::v1::redundancy::Rule;
use crate::v1::{Redundancy, Setting as Number, Settings};
use crate::{Code, Refusal};

/// A century. Log time is counted in µs, and nobody could keep a longer promise.
const SECONDS_MAX: u64 = 100 * 366 * 24 * 3600;
/// A PiB: larger than any log, and far from an overflow of bytes.
const MIB_MAX: u64 = 1 << 30;
const MIB: u64 = 1 << 20;
const SECOND_US: u64 = 1_000_000;
const BALANCE_PERCENT: u64 = 10;
const BALANCE_MIB_PER_S: u64 = 16;
const REPAIR_AFTER_S: u64 = 600;
const REPAIR_MIB_PER_S: u64 = 32;
const CHECKPOINT_S: u64 = 600;
const PIN_BUDGET_MIB: u64 = 10 << 10;
const PINS_PER_USER: u64 = 8;

/// A setting. Its value is a whole number.
pub struct Setting {
    pub number: Number,
    pub name: &'static str,
    pub unit: &'static str,
    pub least: u64,
    pub most: u64,
    /// The value in a new cluster whose founder does not set it.
    pub default: u64,
    /// The key in a process's TOML file that sets the value when the cluster is created; empty: there is none.
    pub made_by: &'static str,
    pub what: &'static str,
    pub why: &'static str,
    get: fn(&Settings) -> u64,
    set: fn(&mut Settings, u64),
}

impl std::fmt::Debug for Setting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl Setting {
    /// Returns the current value.
    pub fn get(&self, settings: &Settings) -> u64 {
        (self.get)(settings)
    }

    pub fn set(&self, settings: &mut Settings, value: u64) {
        (self.set)(settings, value)
    }

    /// Returns a text such as `a whole number, 1 to 7 (copies)`.
    pub fn allowed(&self) -> String {
        let (least, most, unit) = (self.least, self.most, self.unit);
        format!("a whole number, {least} to {most} ({unit})")
    }

    /// [`Code::Invalid`], with the values that are allowed.
    pub fn check(&self, value: u64) -> Result<(), Refusal> {
        if (self.least..=self.most).contains(&value) {
            return Ok(());
        }
        let why = format!("{value} is not allowed: {}", self.allowed());
        let what = format!("setting {}", self.name);
        Err(Refusal::new(Code::Invalid, what, why).advice(self.why))
    }

    /// Returns whether a refusal has the reason of [`Self::exceeded`]. Streams rely on this, so its end must not change.
    pub fn is_cause_of(&self, refusal: &crate::Refusal) -> bool {
        refusal
            .get()
            .why
            .ends_with(&format!("(setting {})", self.name))
    }

    /// Returns the reason of a refusal because of this limit. It ends with `(setting name_bytes_max)`, so that users
    /// know what to change.
    pub fn exceeded(&self, asked: impl std::fmt::Display, settings: &Settings) -> String {
        let most = self.get(settings);
        format!(
            "{asked}, but at most {most} are allowed (setting {})",
            self.name
        )
    }

    /// Returns the advice that belongs to [`Setting::exceeded`].
    pub fn advice(&self) -> String {
        let name = self.name;
        format!("Stay within the limit, or change it: dfsctl config set {name} VALUE")
    }
}

/// Sorted by number.
pub const SETTINGS: &[Setting] = &[
    Setting {
        number: Number::ShardReplicas,
        name: "shard_replicas",
        unit: "materializers",
        least: 1,
        most: crate::shards::SHARDS_MAX,
        default: 2,
        made_by: "cluster.shard_replicas",
        what: "Number of materializers that each keep the tree, or slices of it.",
        why: "With two, the second takes over at once if the first fails. With three, the cluster can tell which one has a wrong state.",
        get: |s| u64::from(s.replicas),
        set: |s, value| s.replicas = value as u32,
    },
    Setting {
        number: Number::Replication,
        name: "replication",
        unit: "copies",
        least: 1,
        most: 7,
        default: 1,
        made_by: "cluster.file_copies",
        what: "Number of copies of each file. Applies to files that are written from now on.",
        why: "Each copy is on another log unit. A file stays readable as long as one of them remains.",
        get: |s| match s.redundancy.and_then(|redundancy| redundancy.rule) {
            Some(Rule::Replicated(copies)) => u64::from(copies),
            _ => 1,
        },
        set: |s, value| {
            let rule = Some(Rule::Replicated(value as u32));
            s.redundancy = Some(Redundancy { rule });
        },
    },
    Setting {
        number: Number::InlineBytes,
        name: "inline_bytes",
        unit: "bytes",
        least: 1,
        most: INLINE_BYTES_MAX as u64,
        default: INLINE_BYTES_DEFAULT as u64,
        made_by: "",
        what: "Files up to this size are stored in the log, and larger ones in extents. Applies to files that are written from now on.",
        why: "An extent costs one more request to each log unit; contents in the log are also stored by every materializer.",
        get: |s| or(s.inline_bytes_max.into(), INLINE_BYTES_DEFAULT as u64),
        set: |s, value| s.inline_bytes_max = value as u32,
    },
    Setting {
        number: Number::RetentionSeconds,
        name: "retention_seconds",
        unit: "seconds",
        least: 0,
        most: SECONDS_MAX,
        default: 7 * 24 * 3600,
        made_by: "retention.seconds",
        what: "How long deleted and overwritten files stay readable; 0: for ever.",
        why: "The default of 7 days leaves time to notice a mistake after a weekend.",
        get: |s| s.retention_us / SECOND_US,
        set: |s, value| s.retention_us = value * SECOND_US,
    },
    Setting {
        number: Number::RetentionMib,
        name: "retention_mib",
        unit: "MiB of log",
        least: 0,
        most: MIB_MAX,
        default: 0,
        made_by: "retention.mib",
        what: "Limits the history by the size of the log, in addition to retention_seconds; 0: no limit.",
        why: "With many changes, the history of a week could fill the disks of the log units.",
        get: |s| s.retention_bytes / MIB,
        set: |s, value| s.retention_bytes = value * MIB,
    },
    Setting {
        number: Number::FileBytesMax,
        name: "file_bytes_max",
        unit: "bytes",
        least: INLINE_BYTES_MAX as u64,
        most: FILE_BYTES_MAX,
        default: FILE_BYTES_MAX,
        made_by: "",
        what: "Largest size of a file. Existing larger files are not changed.",
        why: "A lower limit keeps a faulty program from filling the disks.",
        get: |s| or(s.file_bytes_max, FILE_BYTES_MAX),
        set: |s, value| s.file_bytes_max = value,
    },
    Setting {
        number: Number::NameBytesMax,
        name: "name_bytes_max",
        unit: "bytes",
        least: 32,
        most: NAME_BYTES_MAX as u64,
        default: NAME_BYTES_MAX as u64,
        made_by: "",
        what: "Largest length of a name. Existing longer names are not changed.",
        why: "Some programs allow shorter names than POSIX does; eCryptfs, for example, allows 143. Unfinished transfers need 32.",
        get: |s| or(s.name_bytes_max.into(), NAME_BYTES_MAX as u64),
        set: |s, value| s.name_bytes_max = value as u32,
    },
    Setting {
        number: Number::DirectoryEntriesMax,
        name: "directory_entries_max",
        unit: "entries",
        least: 0,
        most: 1 << 40,
        default: 0,
        made_by: "",
        what: "Largest number of entries in a directory; 0: no limit. Requests that run at the same time may exceed it slightly.",
        why: "A limit stops a program that writes millions of files into one directory, which then takes minutes to list.",
        get: |s| s.directory_entries_max,
        set: |s, value| s.directory_entries_max = value,
    },
    Setting {
        number: Number::BalancePercent,
        name: "balance_percent",
        unit: "percent",
        least: 1,
        most: 100,
        default: BALANCE_PERCENT,
        made_by: "",
        what: "Files move to emptier disks while the used shares of the fullest and the emptiest disk differ by more than this.",
        why: "A new unit gets a share of the files; smaller differences are not worth the copies.",
        get: |s| or(s.balance_percent.into(), BALANCE_PERCENT),
        set: |s, value| s.balance_percent = value as u32,
    },
    Setting {
        number: Number::BalanceMibPerS,
        name: "balance_mib_per_s",
        unit: "MiB/s",
        least: 1,
        most: 1 << 20,
        default: BALANCE_MIB_PER_S,
        made_by: "",
        what: "The speed at which a unit copies files for that.",
        why: "Disks and networks are for clients first; repairs do not wait for this.",
        get: |s| or(s.balance_mib_per_s.into(), BALANCE_MIB_PER_S),
        set: |s, value| s.balance_mib_per_s = value as u32,
    },
    Setting {
        number: Number::BalancePaused,
        name: "balance_paused",
        unit: "flag",
        least: 0,
        most: 1,
        default: 0,
        made_by: "",
        what: "1: files do not move to emptier disks, and copies for that stop.",
        why: "During a busy hour, disks and networks are needed for other things.",
        get: |s| s.balance_paused.into(),
        set: |s, value| s.balance_paused = value > 0,
    },
    Setting {
        number: Number::SafeMode,
        name: "safe_mode",
        unit: "flag",
        least: 0,
        most: 1,
        default: 0,
        made_by: "",
        what: "1: changes of files are refused, and no extent is deleted or moved; `dfsctl safemode` sets it.",
        why: "While an operator looks for the cause of a fault, nothing may make it worse.",
        get: |s| u64::from(s.safe_mode),
        set: |s, value| s.safe_mode = value != 0,
    },
    Setting {
        number: Number::PausedJobs,
        name: "paused_jobs",
        unit: "sum of flags",
        least: 0,
        most: jobs::FLAGS_MAX,
        default: 0,
        made_by: "",
        what: "Jobs that are paused: 1 repair, 2 drains, 4 scrub, 8 collect, 16 convert, 32 merge; `dfsctl job pause` sets it.",
        why: "During a busy hour, disks and networks are needed for other things.",
        get: |s| s.paused_jobs,
        set: |s, value| s.paused_jobs = value,
    },
    Setting {
        number: Number::HdfsRacks,
        name: "hdfs_racks",
        unit: "flag",
        least: 0,
        most: 1,
        default: 0,
        made_by: "",
        what: "1: copies of files lie in two racks, as in HDFS, if possible one of them near the writer; 0: in as many racks as possible.",
        why: "Two racks need less traffic between racks; more racks keep files readable when more of them fail.",
        get: |s| u64::from(s.hdfs_racks),
        set: |s, value| s.hdfs_racks = value != 0,
    },
    Setting {
        number: Number::RepairAfterSeconds,
        name: "repair_after_seconds",
        unit: "seconds",
        least: 0,
        most: SECONDS_MAX,
        default: REPAIR_AFTER_S,
        made_by: "",
        what: "When a log unit has been away for this long, other units make the copies of files that it had; 0: never.",
        why: "A machine that only restarts is back within ten minutes, and causes no copies.",
        get: |s| s.repair_after_s.unwrap_or(REPAIR_AFTER_S),
        set: |s, value| s.repair_after_s = Some(value),
    },
    Setting {
        number: Number::RepairMibPerS,
        name: "repair_mib_per_s",
        unit: "MiB/s",
        least: 1,
        most: 1 << 20,
        default: REPAIR_MIB_PER_S,
        made_by: "",
        what: "The speed at which a unit copies files for repairs and drains. Files that one more failure would destroy are copied without a limit.",
        why: "The default is a quarter of a gigabit link, so most of the disk and the network is left for clients.",
        get: |s| or(s.repair_mib_per_s.into(), REPAIR_MIB_PER_S),
        set: |s, value| s.repair_mib_per_s = value as u32,
    },
    Setting {
        number: Number::PinBudgetMib,
        name: "pin_budget_mib",
        unit: "MiB",
        least: 1,
        most: MIB_MAX,
        default: PIN_BUDGET_MIB,
        made_by: "",
        what: "The space that a consumer, an archive, a stream or a mirror may keep beyond the retention, unless its pin has a budget of its own.",
        why: "A program that stands still must not fill the disks.",
        get: |s| or(s.pin_budget_mib.into(), PIN_BUDGET_MIB),
        set: |s, value| s.pin_budget_mib = value as u32,
    },
    Setting {
        number: Number::PinsPerUser,
        name: "pins_per_user",
        unit: "pins",
        least: 0,
        most: 1024,
        default: PINS_PER_USER,
        made_by: "",
        what: "Number of snapshots and other pins that a user without the role operate may have.",
        why: "Each snapshot keeps the whole tree of its moment, also the files of other users.",
        get: |s| s.pins_per_user.map_or(PINS_PER_USER, u64::from),
        set: |s, value| s.pins_per_user = Some(value as u32),
    },
    Setting {
        number: Number::CheckpointSeconds,
        name: "checkpoint_seconds",
        unit: "seconds",
        least: 0,
        most: 24 * 3600,
        default: CHECKPOINT_S,
        made_by: "",
        what: "How often new changes are signed, so that `dfsctl log prove` can prove them; 0: only when that command asks for it.",
        why: "A record that is altered before it is signed is signed in its altered form.",
        get: |s| s.checkpoint_s.map_or(CHECKPOINT_S, u64::from),
        set: |s, value| s.checkpoint_s = Some(value as u32),
    },
];

/// Returns `default` if the value is 0, which means that it was not set.
fn or(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

pub fn by_name(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

/// Returns `None` for a setting of a newer build.
pub fn by_number(number: u32) -> Option<&'static Setting> {
    let mut all = SETTINGS.iter();
    all.find(|setting| u32::try_from(setting.number as i32) == Ok(number))
}

/// Returns the row of a setting that this build knows.
pub fn of(number: Number) -> &'static Setting {
    // Every number except 0 has a row; a test checks that.
    by_number(number as u32).unwrap_or(&SETTINGS[0])
}

/// Returns the setting whose first value comes from this key of a process's TOML file.
pub fn made_by(key: &str) -> Option<&'static Setting> {
    let mut all = SETTINGS.iter();
    all.find(|setting| !key.is_empty() && setting.made_by == key)
}

/// Returns the table of all settings, for people.
pub fn reference() -> String {
    let mut text = String::from(
        "# Settings of a cluster. Change one at any time with `dfsctl config set NAME VALUE`: all processes use the new value within\n\
         # a second. `dfsctl config history` shows earlier changes. The configuration of a process is in reference.toml.\n",
    );
    for setting in SETTINGS {
        let Setting {
            name,
            what,
            why,
            default,
            ..
        } = setting;
        let made_by = match setting.made_by {
            "" => String::new(),
            key => format!(", or the value of `{key}` when the cluster was created"),
        };
        let allowed = setting.allowed();
        text.push_str(&format!(
            "\n{name}\n  {what}\n  {allowed}; default: {default}{made_by}\n  {why}\n"
        ));
    }
    text
}

/// Returns all names, as in `inline_bytes, …`, for the error about an unknown name.
pub fn names() -> String {
    let names: Vec<&str> = SETTINGS.iter().map(|setting| setting.name).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_has_one_row_and_its_bounds_hold() {
        let numbers = (1..=64).filter(|number| Number::try_from(*number).is_ok());
        let rows = SETTINGS.iter().map(|setting| setting.number as i32);
        assert!(rows.eq(numbers), "a number without a row, or another order");
        for setting in SETTINGS {
            assert_eq!(of(setting.number).name, setting.name);
            assert_eq!(
                by_name(setting.name).map(|s| s.number),
                Some(setting.number)
            );
            assert!(setting.check(setting.default).is_ok(), "{setting:?}");
            assert!(setting.check(setting.most + 1).is_err(), "{setting:?}");
            let mut settings = Settings::default();
            for value in [setting.most, setting.least] {
                setting.set(&mut settings, value);
                assert_eq!(setting.get(&settings), value, "{setting:?}");
            }
        }
    }

    #[test]
    fn a_value_out_of_bounds_is_refused_with_what_is_allowed() {
        let refused = of(Number::Replication).check(9).map_err(Refusal::into_wire);
        let refused = refused.expect_err("refused");
        assert_eq!(refused.what, "setting replication");
        assert_eq!(
            refused.why,
            "9 is not allowed: a whole number, 1 to 7 (copies)"
        );
    }
}
