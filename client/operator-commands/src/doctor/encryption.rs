//! Warns of a process that stores data in clear while others encrypt, or that could not open its data again.
use super::{Finding, Verdict};

pub(crate) fn missing_key(address: &str) -> Finding {
    let seen = "it has no master key and stores data in clear, but other processes encrypt";
    let act = "set encryption.key_file in its configuration, and restart it; \
        dfsctl encrypt status then shows how much older data stays in clear";
    Finding::new("encryption", address, Verdict::Warn, seen, act)
}

pub(crate) fn damaged_keys(address: &str, dir: &str) -> Finding {
    let seen = format!("KEYS or KEYS.copy in {dir} is missing, damaged or outdated");
    let act = "do not stop this process, because it may have the last copy of the keys; run dfsctl encrypt rotate";
    Finding::new("encryption", address, Verdict::Bad, seen, act)
}
