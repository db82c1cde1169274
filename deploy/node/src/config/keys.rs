//! The table of keys: the meaning, the unit, the limits and the default of each, and the reasons.
use crate::config::encryption::{KEY_COMMAND, KEY_FILE, KEY_VARIABLE};
use crate::config::kind::Kind;
use crate::config::mistake::{Mistake, Place};
use crate::config::tls::shown_path;
use crate::config::{NodeConfig, RoleName};
use dfs_rpc::tls::LIFETIME_MAX;
use toml::Value;

/// The prefix of environment variables that set keys: `DFS_CLUSTER__LOG_REPLICAS`.
pub const VARIABLES_BEGIN: &str = "DFS_";
/// The longest name of a rack, which is the same as for a host.
const RACK_BYTES_MAX: usize = 64;
/// A century. Log time is counted in µs, and no longer retention makes sense.
const SECONDS_MAX: u64 = 100 * 366 * 24 * 3600;
/// A PiB. This is more than any log has, and far below the value at which a number of bytes overflows.
const MIB_MAX: u64 = 1 << 30;

/// A key of the configuration.
pub struct Key {
    /// The name with its section: `cluster.log_replicas`.
    pub name: &'static str,
    pub kind: Kind,
    /// Empty: the value has no unit.
    pub unit: &'static str,
    /// Describes the default, if it is not a plain value.
    pub default: &'static str,
    /// A value in TOML that differs from the default.
    pub example: &'static str,
    pub what: &'static str,
    pub why: &'static str,
    /// Returns the value in force; `None`: there is none.
    pub get: fn(&NodeConfig) -> Option<Value>,
}

impl Key {
    /// Returns the section of the key; `None`: the top of the file.
    pub fn section(&self) -> Option<&'static str> {
        self.name.split_once('.').map(|(section, _)| section)
    }

    /// Returns the name without its section.
    pub fn last(&self) -> &'static str {
        self.name.rsplit('.').next().unwrap_or(self.name)
    }

    pub fn variable(&self) -> String {
        let name = self.name.replace('.', "__").to_ascii_uppercase();
        format!("{VARIABLES_BEGIN}{name}")
    }

    /// Returns text such as `slots, a whole number, 1 to 64`.
    pub fn allowed(&self) -> String {
        match self.unit {
            "" => self.kind.allowed(),
            unit => format!("{} ({unit})", self.kind.allowed()),
        }
    }
}

/// All keys in the order in which they are shown. The keys of a section are together.
pub const KEYS: &[Key] = &[
    Key {
        name: "dir",
        kind: Kind::Path,
        unit: "",
        default: "none: this key is required",
        example: "\"/var/lib/dfs\"",
        what: "The data directory of the process. It is created if it does not exist.",
        why: "Each process needs its own directory, and must always use the same one.",
        get: |c| Some(c.dir.to_string_lossy().into_owned().into()),
    },
    Key {
        name: "listen",
        kind: Kind::Listen,
        unit: "",
        default: "",
        example: "\"127.0.0.1:9101\"",
        what: "The address at which the process answers. Port 0 chooses a free port.",
        why: "Other addresses than loopback need tls.enabled, or insecure.",
        get: |c| Some(c.listen.clone().into()),
    },
    Key {
        name: "advertise",
        kind: Kind::Address,
        unit: "",
        default: "the value of `listen`",
        example: "\"node-1:9010\"",
        what: "The address at which other processes and clients reach this process.",
        why: "Set it if that is not the address in `listen`, for example in a container.",
        get: |c| c.advertise.clone().map(Value::from),
    },
    Key {
        name: "metrics",
        kind: Kind::Listen,
        unit: "",
        default: "none",
        example: "\"127.0.0.1:9090\"",
        what: "The address for monitoring over HTTP: /metrics, /healthz, /readyz, /raft. Port 0 chooses a free port.",
        why: "It is separate from `listen`, so that a monitoring system needs no access to the data.",
        get: |c| c.metrics.clone().map(Value::from),
    },
    Key {
        name: "traces",
        kind: Kind::Url,
        unit: "",
        default: "none",
        example: "\"http://127.0.0.1:4317\"",
        what: "The collector that receives traces of sampled requests, over OTLP (gRPC).",
        why: "A collector shows the steps of a request on all processes together. While it does not answer, traces are dropped.",
        get: |c| c.traces.clone().map(Value::from),
    },
    Key {
        name: "roles",
        kind: Kind::Roles,
        unit: "",
        default: "",
        example: "[\"unit\"]",
        what: "The roles that this process runs.",
        why: "The smallest system has all roles in one process. In a cluster, each role usually has its own processes.",
        get: |c| {
            let names = c.roles.iter().map(|role| role.as_str());
            Some(names.map(Value::from).collect::<Vec<_>>().into())
        },
    },
    Key {
        name: "sequencers",
        // More sequencers would make every cut slower, and failures no less likely.
        kind: Kind::Addresses { most: 7 },
        unit: "",
        default: "",
        example: "[\"a:9010\", \"b:9010\", \"c:9010\"]",
        what: "The addresses of all sequencers. Until the cluster is created, all files must have the same list in the same order.",
        why: "Processes find the cluster with this list. Leave it empty if all sequencers run in this process.",
        get: |c| {
            let list = c.sequencers.iter().cloned();
            Some(list.map(Value::from).collect::<Vec<_>>().into())
        },
    },
    Key {
        name: "join",
        kind: Kind::Flag,
        unit: "",
        default: "",
        example: "true",
        what: "True if the sequencer of this process joins the existing cluster in `sequencers`, and does not create a new one.",
        why: "Start the process, and then run dfsctl node add with its address.",
        get: |c| Some(c.join.into()),
    },
    Key {
        name: "voters",
        kind: Kind::OneOf(&[1, 3, 5]),
        unit: "voters",
        default: "",
        example: "3",
        what: "Number of sequencers in this process. It can be more than 1 only if no other process has a sequencer.",
        why: "Only odd numbers are useful: one more sequencer would not allow more failures.",
        get: |c| Some(i64::from(c.voters).into()),
    },
    Key {
        name: "units",
        kind: Kind::Whole { least: 1, most: 64 },
        unit: "slots",
        default: "",
        example: "6",
        what: "Number of log units in this process.",
        why: "Each unit has its own directory. More units than disks do not make the machine faster.",
        get: |c| Some(i64::from(c.units).into()),
    },
    Key {
        name: "rack",
        kind: Kind::Text {
            bytes_max: RACK_BYTES_MAX,
        },
        unit: "",
        default: "",
        example: "\"rack-1\"",
        what: "The name of the rack of this machine.",
        why: "Copies are stored on different racks if possible, so that the failure of one rack leaves the others.",
        get: |c| Some(c.rack.clone().into()),
    },
    Key {
        name: "direct_io",
        kind: Kind::Flag,
        unit: "",
        default: "",
        example: "false",
        what: "Log units bypass the page cache when they write large files, and when they read them for the first time.",
        why: "This saves CPU and keeps the cache for data that is read often. Turn it off if disks are slow and new files are read at once.",
        get: |c| Some(c.direct_io.into()),
    },
    Key {
        name: "rank",
        kind: Kind::Whole {
            least: 0,
            most: u32::MAX as u64,
        },
        unit: "",
        default: "",
        example: "1",
        what: "The order in which materializers become primary: the lowest rank first.",
        why: "Give the lowest rank to the best machine.",
        get: |c| Some(i64::from(c.rank).into()),
    },
    Key {
        name: "insecure",
        kind: Kind::Flag,
        unit: "",
        default: "",
        example: "true",
        what: "Allows addresses that other machines can reach without TLS, and admits their callers without credentials.",
        why: "Until security is required, everybody who can reach the port can read and change all data: use it only in a trusted network.",
        get: |c| Some(c.insecure.into()),
    },
    Key {
        name: "tls.enabled",
        kind: Kind::Flag,
        unit: "",
        default: "",
        example: "true",
        what: "True if the process needs a certificate to start, and never connects without TLS.",
        why: "The first sequencer of a new cluster then creates the CA. Every other new process needs a join token.",
        get: |c| Some(c.tls.enabled.into()),
    },
    Key {
        name: "tls.token_file",
        kind: Kind::Path,
        unit: "",
        default: "none",
        example: "\"/etc/dfs/join-token\"",
        what: "A file with the join token of a new process, which dfsctl node add prints.",
        why: "The token can also be given with --token or in DFS_JOIN_TOKEN. The file may be removed once the process has joined.",
        get: |c| shown_path(c.tls.token_file.as_deref()),
    },
    Key {
        name: "tls.certificate_seconds",
        kind: Kind::Whole {
            least: 3600,
            most: LIFETIME_MAX.as_secs(),
        },
        unit: "seconds",
        default: "",
        example: "604800",
        what: "The life of each certificate that the cluster's own CA gives this process. It is renewed at half of it.",
        why: "A process that is stopped until its certificate has expired needs a new join token.",
        get: |c| Some((c.tls.lifetime().as_secs() as i64).into()),
    },
    Key {
        name: "tls.ca_file",
        kind: Kind::Path,
        unit: "",
        default: "none: the cluster's own CA",
        example: "\"/etc/dfs/ca.pem\"",
        what: "The certificates of an external CA, in PEM.",
        why: "Everybody who has a certificate of this CA with the DNS name dfs-member is a member of the cluster.",
        get: |c| shown_path(c.tls.ca_file.as_deref()),
    },
    Key {
        name: "tls.certificate_file",
        kind: Kind::Path,
        unit: "",
        default: "none",
        example: "\"/etc/dfs/member.pem\"",
        what: "The certificate of this process from the external CA, followed by those of intermediate CAs.",
        why: "The process reads the three files again when they change, without a restart.",
        get: |c| shown_path(c.tls.certificate_file.as_deref()),
    },
    Key {
        name: "tls.key_file",
        kind: Kind::Path,
        unit: "",
        default: "none: the key is in certificate_file",
        example: "\"/etc/dfs/member-key.pem\"",
        what: "The private key of certificate_file, in PEM and not encrypted.",
        why: "Only the user of the process should be able to read it.",
        get: |c| shown_path(c.tls.key_file.as_deref()),
    },
    Key {
        name: "cluster.log_replicas",
        kind: Kind::Whole { least: 1, most: 7 },
        unit: "log units",
        default: "3, or 1 if one process with fewer than 3 units is the whole cluster",
        example: "5",
        what: "R: the number of log units that store each record. A larger number applies as soon as there are enough units.",
        why: "More copies allow more failures, but every write has to be sent to all of them.",
        get: |c| Some(i64::from(c.log_replicas()).into()),
    },
    Key {
        name: "cluster.log_write_quorum",
        kind: Kind::Whole { least: 1, most: 7 },
        unit: "log units",
        default: "a majority of R",
        example: "2",
        what: "W: the number of log units that must have a record on disk before a write is acknowledged. Used only when the cluster is created or R grows.",
        why: "Records survive the loss of W - 1 disks at the same time. Writes continue while R - W units are slow or away.",
        get: |c| Some(i64::from(c.log_write_quorum()).into()),
    },
    Key {
        name: "cluster.file_copies",
        kind: Kind::Whole { least: 1, most: 7 },
        unit: "copies",
        default: "R",
        example: "2",
        what: "Number of copies of each file. Used only when the cluster is created.",
        why: "Files may have fewer copies than the log. Later, change it with dfsctl config set replication.",
        get: |c| Some(i64::from(c.file_copies()).into()),
    },
    Key {
        name: "cluster.shard_replicas",
        kind: Kind::Whole { least: 1, most: 32 },
        unit: "materializers",
        default: "",
        example: "3",
        what: "Number of materializers that keep the tree and can take over. Used only when the cluster is created.",
        why: "With two, the second takes over at once if the first fails. Later, change it with dfsctl config set shard_replicas.",
        get: |c| Some(i64::from(c.cluster.shard_replicas.unwrap_or(2)).into()),
    },
    Key {
        name: "cluster.digest_every",
        // Replicas report several records in one round. With a smaller distance, each round would have a digest to
        // compare.
        kind: Kind::Whole {
            least: 16,
            most: 1 << 32,
        },
        unit: "log records",
        default: "",
        example: "1024",
        what: "Materializers compare their states after this many records. Used only when the cluster is created.",
        why: "A smaller number finds a faulty state earlier, but costs more.",
        get: |c| Some((c.cluster.digest_every.unwrap_or(4096) as i64).into()),
    },
    Key {
        name: "cluster.slowest_fsync_ms",
        kind: Kind::Whole {
            least: 10,
            most: 60_000,
        },
        unit: "ms",
        default: "",
        example: "5000",
        what: "The longest time that an fsync of a sequencer may take. After it, the others stop waiting.",
        why: "Raise it for very slow disks. It does not delay the detection of a lost leader.",
        get: |c| Some((c.cluster.slowest_fsync_ms.unwrap_or(2_000) as i64).into()),
    },
    Key {
        name: "cluster.awaits_restore",
        kind: Kind::Flag,
        unit: "",
        default: "",
        example: "true",
        what: "True if the new cluster does not begin with an empty tree, and waits until another cluster is restored into it.",
        why: "Set it in every process with a materializer. It has no effect once the log has records.",
        get: |c| Some(c.cluster.awaits_restore.into()),
    },
    Key {
        name: "snapshots.every_records",
        kind: Kind::Whole {
            least: 0,
            most: 1 << 40,
        },
        unit: "log records",
        default: "",
        example: "100000",
        what: "A materializer takes a snapshot after this many records; 0: the number of records does not matter.",
        why: "After a snapshot, older parts of the log can be deleted. Each snapshot reads the whole state.",
        get: |c| Some((c.snapshots.policy().every_records as i64).into()),
    },
    Key {
        name: "snapshots.every_mib",
        kind: Kind::Whole {
            least: 0,
            most: MIB_MAX,
        },
        unit: "MiB of log",
        default: "",
        example: "1024",
        what: "A materializer takes a snapshot after this much log, if that comes first; 0: never by size, nor to trim an idle log.",
        why: "A new materializer applies the log since the last snapshot, so this limits the time of its start.",
        get: |c| Some(((c.snapshots.policy().every_bytes >> 20) as i64).into()),
    },
    Key {
        name: "retention.seconds",
        kind: Kind::Whole {
            least: 0,
            most: SECONDS_MAX,
        },
        unit: "seconds",
        default: "",
        example: "86400",
        what: "How long deleted and overwritten files stay readable; 0: for ever. Used only when the cluster is created.",
        why: "7 days leave time to notice a mistake. Later, change it with dfsctl config set retention_seconds.",
        get: |c| Some((c.retention.seconds() as i64).into()),
    },
    Key {
        name: "retention.mib",
        kind: Kind::Whole {
            least: 0,
            most: MIB_MAX,
        },
        unit: "MiB of log",
        default: "",
        example: "65536",
        what: "Limits the history by the size of the log as well; 0: no limit. Used only when the cluster is created.",
        why: "With many changes, a week of history could fill the disks. Later, change it with dfsctl config set retention_mib.",
        get: |c| Some((c.retention.mib() as i64).into()),
    },
    Key {
        name: KEY_FILE,
        kind: Kind::Path,
        unit: "",
        default: "none",
        example: "\"/etc/dfs/master.key\"",
        what: "The file with the master key. With it, sequencers and log units encrypt what they write.",
        why: "Without the key, nobody can read the data: keep a copy elsewhere. dfsctl encrypt new-key makes one.",
        get: |c| {
            c.encryption
                .key_file
                .as_ref()
                .map(|path| path.display().to_string().into())
        },
    },
    Key {
        name: KEY_VARIABLE,
        kind: Kind::Text { bytes_max: 256 },
        unit: "",
        default: "none",
        example: "\"MASTER_KEY\"",
        what: "The name of an environment variable with the master key, instead of a file.",
        why: "Container platforms pass secrets in this way. A new key then needs a restart.",
        get: |c| c.encryption.key_variable.clone().map(Value::from),
    },
    Key {
        name: KEY_COMMAND,
        kind: Kind::Text { bytes_max: 4096 },
        unit: "",
        default: "none",
        example: "\"vault kv get -field=keys secret/dfs\"",
        what: "A shell command that prints the master key, instead of a file. It runs at each start and rotation.",
        why: "With it, any key service can be used. The command is shown to people, so it must not contain a password.",
        get: |c| c.encryption.key_command.clone().map(Value::from),
    },
    Key {
        name: "scrub.every_seconds",
        kind: Kind::Whole {
            least: 0,
            most: SECONDS_MAX,
        },
        unit: "seconds",
        default: "",
        example: "1209600",
        what: "How often a log unit reads all contents of files to find and repair damage; 0: only when `dfsctl scrub` asks for it.",
        why: "Disks lose bits silently. Copies that nobody reads must be checked before the other copies are damaged, too.",
        get: |c| Some((c.scrub.every().as_secs() as i64).into()),
    },
    Key {
        name: "scrub.mib_per_s",
        kind: Kind::Whole {
            least: 1,
            most: 1 << 16,
        },
        unit: "MiB/s",
        default: "",
        example: "100",
        what: "The highest speed of a scrub. With little data it is slower, and it pauses while clients wait for the disk.",
        why: "A disk that is read at full speed in the background answers clients late.",
        get: |c| Some(((c.scrub.bytes_per_s() >> 20) as i64).into()),
    },
];

/// Returns the key with this name.
pub fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

/// Returns whether the section has any key.
pub(crate) fn is_section(name: &str) -> bool {
    KEYS.iter().any(|key| key.section() == Some(name))
}

/// Returns the section with the most similar name.
pub(crate) fn nearest_section(name: &str) -> Option<&'static str> {
    let far = |section: &&str| distance(section, name);
    let nearest = KEYS.iter().filter_map(Key::section).min_by_key(far)?;
    (far(&nearest) <= 1 + name.len() / 3).then_some(nearest)
}

/// Returns the key that the user probably meant: one with the same name in another section, or one with a few other
/// letters.
pub(crate) fn nearest(name: &str) -> Option<&'static Key> {
    let last = name.rsplit('.').next().unwrap_or(name);
    if let Some(key) = KEYS.iter().find(|key| key.last() == last) {
        return Some(key);
    }
    let far = |key: &&Key| distance(key.name, name).min(distance(key.last(), last));
    let nearest = KEYS.iter().min_by_key(far)?;
    (far(&nearest) <= 1 + last.len() / 3).then_some(nearest)
}

/// Returns how many letters have to be changed, added or removed to get from one name to the other.
pub(crate) fn distance(one: &str, other: &str) -> usize {
    let other: Vec<char> = other.chars().collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (i, a) in one.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, b) in other.iter().enumerate() {
            let replaced = diagonal + usize::from(a != *b);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[other.len()]
}

/// Finds invalid values in a configuration that was not read from text.
pub(crate) fn out_of_bounds(config: &NodeConfig) -> Vec<Mistake> {
    let value = |key: &'static Key| (key.get)(config).map(|value| (key, value));
    let given = KEYS.iter().filter_map(value);
    let wrong = given.filter(|(key, value)| key.kind.check(value).is_err());
    let mistake = |(key, value): (&Key, Value)| Mistake {
        place: Place::Nowhere,
        key: key.name.into(),
        found: format!(" = {value}"),
        allowed: format!("allowed is {}", key.allowed()),
    };
    wrong.map(mistake).collect()
}

/// Returns the names of all roles, for the message about an unknown one.
pub(crate) fn role_names() -> String {
    RoleName::ALL.map(RoleName::as_str).join(", ")
}
