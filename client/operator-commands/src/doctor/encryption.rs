//! Warns of a process that stores data in clear while others encrypt, or that could not open its data again.
use super::{Finding, Verdict};
use crate::status::Seen;
use crate::status::problems::keys;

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

/// Returns the lost keys that processes have found themselves. Leaves out the damaged files of a process if `known`
/// names its directories already.
pub(super) fn lost_keys(seen: &Seen, known: &[Finding]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for process in &seen.processes {
        let address = process.address.as_str();
        let is_named = known
            .iter()
            .any(|it| it.of == address && it.verdict == Verdict::Bad);
        let damaged = keys::damaged_files(process).filter(|_| !is_named);
        for it in keys::lost_master_key(process).into_iter().chain(damaged) {
            findings.push(Finding::new(
                "encryption",
                address,
                Verdict::Bad,
                it.what,
                it.act,
            ));
        }
    }
    findings
}
