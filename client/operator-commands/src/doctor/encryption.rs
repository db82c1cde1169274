//! Warns of a process that stores data in clear while others encrypt.
use super::{Finding, Verdict};

pub(crate) fn missing_key(address: &str) -> Finding {
    let seen = "it has no master key and stores data in clear, but other processes encrypt";
    let act = "set encryption.key_file in its configuration, and restart it; \
        dfsctl encrypt status then shows how much older data stays in clear";
    Finding::new("encryption", address, Verdict::Warn, seen, act)
}
