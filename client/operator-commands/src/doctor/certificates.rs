//! Checks that certificates are renewed before they expire, and that all members have the same secret.
use super::{Finding, Verdict};
use dfs_cli::calendar;
use dfs_wire::v1;

/// A person may have to ask an external CA for the next certificate, which can take days.
const EXTERNAL_WARN_US: u64 = 14 * 24 * 3600 * 1_000_000;

pub(crate) const RESTORE_CA_KEY: &str =
    "Put security/ca-key.pem from your copy into the data directory of a sequencer, and restart it";

/// The advice for a member that lacks the secret which `holder` has.
pub(crate) fn copy_secret(holder: &str) -> String {
    format!(
        "Copy security/secret from the data directory of {holder} to that of this member, and restart it"
    )
}

/// Compares the members with certificates, each with its name. `is_complete`: all members have answered.
pub(crate) fn of_keys(
    members: &[(&str, &v1::CertificateState)],
    is_complete: bool,
) -> Vec<Finding> {
    let members = Vec::from_iter(members.iter().filter(|(_, it)| !it.serial.is_empty()));
    let known = members
        .iter()
        .filter(|(_, it)| !it.secret_fingerprint.is_empty());
    let shares = |one: &v1::CertificateState| {
        known
            .clone()
            .filter(|(_, it)| it.secret_fingerprint == one.secret_fingerprint)
            .count()
    };
    let usual = known.clone().rev().max_by_key(|(_, it)| shares(it));
    let holder = usual.or_else(|| members.iter().find(|(_, it)| it.has_secret));
    let mut findings = Vec::new();
    for (name, state) in &members {
        let differs = |of: &v1::CertificateState| {
            ![&of.secret_fingerprint, ""].contains(&state.secret_fingerprint.as_str())
        };
        let (seen, act) = match holder {
            Some((holder, _)) if !state.has_secret => ("it lacks the secret of the cluster, so it refuses valid users".to_owned(), copy_secret(holder)),
            Some((holder, of)) if differs(of) => (
                format!("it has another secret than {holder}, so one of them refuses valid users"),
                "Compare their files security/secret with your copy. Save the wrong one elsewhere, replace it, and restart that member".to_owned(),
            ),
            // With an external CA, the first user brings the secret.
            None if !state.is_external || state.access_lsn > 0 => (
                "no member that answers has the secret of the cluster".to_owned(),
                "Put security/secret from your copy into its data directory, and restart it".to_owned(),
            ),
            _ => continue,
        };
        findings.push(Finding::new("secret", *name, Verdict::Bad, seen, act));
    }
    let signs = members
        .iter()
        .any(|(_, it)| it.has_ca_key || it.is_external);
    if is_complete && !members.is_empty() && !signs {
        let seen = "no member has the key of the CA, so no certificate can be issued or renewed";
        findings.push(Finding::new(
            "CA",
            "cluster",
            Verdict::Bad,
            seen,
            RESTORE_CA_KEY,
        ));
    }
    findings
}

/// Returns `None` for a member without a certificate.
pub(crate) fn finding(name: &str, state: &v1::CertificateState, now_us: u64) -> Option<Finding> {
    if state.serial.is_empty() {
        return None;
    }
    let (warns_us, act) = match state.is_external {
        true => (
            state.expires_us.saturating_sub(EXTERNAL_WARN_US),
            "Put a new certificate from the external CA into tls.certificate_file",
        ),
        // Half of the time for the renewal has passed.
        false => (
            state.renews_us / 2 + state.expires_us / 2,
            "Renew it: dfsctl cert rotate",
        ),
    };
    let verdict = Verdict::above(now_us as f64, warns_us as f64, state.expires_us as f64);
    let seen = format!("valid until {}", calendar::format(state.expires_us));
    Some(Finding::new("certificate", name, verdict, seen, act))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_US: u64 = 24 * 3600 * 1_000_000;

    #[test]
    fn members_with_another_secret_or_none_are_named() {
        // `old` is an older build, which shows no fingerprint.
        let named = |secrets: [&str; 3], has_ca_key: bool| {
            let states = secrets.map(|secret| v1::CertificateState {
                serial: "01".into(),
                has_ca_key,
                has_secret: !secret.is_empty(),
                secret_fingerprint: secret.replace("old", ""),
                ..v1::CertificateState::default()
            });
            let members = Vec::from_iter(["1", "2", "3"].into_iter().zip(&states));
            Vec::from_iter(of_keys(&members, true).into_iter().map(|it| it.of)).join(" ")
        };
        for (secrets, expected) in [
            (["a", "a", "a"], ""),
            (["old", "a", "a"], ""),
            (["b", "a", "a"], "1"),
            (["a", "b", ""], "2 3"),
            (["old", "", "old"], "2"),
            (["", "", ""], "1 2 3"),
        ] {
            assert_eq!(named(secrets, true), expected, "{secrets:?}");
        }
        assert_eq!(named(["a"; 3], false), "cluster");
    }

    #[test]
    fn a_certificate_that_nobody_renews_is_reported_before_it_expires() {
        let on = |day: u64, is_external: bool| {
            let state = v1::CertificateState {
                serial: "01".into(),
                renews_us: 45 * DAY_US,
                expires_us: 90 * DAY_US,
                is_external,
                ..v1::CertificateState::default()
            };
            finding("node/1", &state, day * DAY_US).map(|found| found.verdict)
        };
        let expected = [Verdict::Ok, Verdict::Warn, Verdict::Bad].map(Some);
        assert_eq!([50, 70, 91].map(|day| on(day, false)), expected);
        assert_eq!([70, 80, 91].map(|day| on(day, true)), expected);
        assert_eq!(finding("node/1", &v1::CertificateState::default(), 1), None);
    }
}
