//! Checks that the certificate of a member is renewed before it expires.
use super::{Finding, Verdict};
use dfs_cli::calendar;
use dfs_wire::v1;

/// A person may have to ask an external CA for the next certificate, which can take days.
const EXTERNAL_WARN_US: u64 = 14 * 24 * 3600 * 1_000_000;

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
