//! Converts RFC 3339 times to µs since the epoch and back, in UTC. Times before the epoch are negative.
use jiff::SignedDuration;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const DAY_SECONDS: i32 = 86_400;

/// Parses `2026-11-19T10:00Z`. Seconds and fraction are optional, the zone is required (`Z` or `±hh:mm`). A date
/// alone means its midnight in UTC.
pub fn parse(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    // The rules of a named zone are not needed, because the offset beside it gives the same time.
    if pieces.time_zone_annotation().is_some() {
        return None;
    }
    let offset_seconds = match (pieces.time(), pieces.to_numeric_offset()) {
        (None, None) => 0,
        (Some(_), Some(offset)) => offset.seconds(),
        _ => return None,
    };
    if offset_seconds.abs() >= DAY_SECONDS {
        return None;
    }
    let time = pieces.time().unwrap_or(Time::midnight());
    let since = pieces.date().to_datetime(time).duration_since(EPOCH);
    // Jiff reads a leap second as the second before it.
    let leap_seconds = i64::from(text.get(16..19) == Some(":60"));
    let us = since.as_nanos().div_euclid(1000);
    let us = i64::try_from(us).ok()?;
    Some(us + (leap_seconds - i64::from(offset_seconds)) * 1_000_000)
}

/// Returns `2026-11-19T10:00:00.000010Z`. All six digits are printed, so that columns line up and texts sort like the
/// times. A whole second has no fraction, because people write it so.
pub fn format(us: u64) -> String {
    format_signed(i64::try_from(us).unwrap_or(i64::MAX))
}

/// Does the same for a time that may be before the epoch.
pub fn format_signed(us: i64) -> String {
    let form = match us.rem_euclid(1_000_000) {
        0 => "%Y-%m-%dT%H:%M:%SZ",
        _ => "%Y-%m-%dT%H:%M:%S.%6fZ",
    };
    formatted(SignedDuration::from_micros(us), form)
}

/// Returns `2026-11-19 10:00:00` for a time in ns, which may be before the epoch.
pub fn format_mtime(mtime_ns: i64) -> String {
    formatted(SignedDuration::from_nanos(mtime_ns), "%Y-%m-%d %H:%M:%S")
}

/// Does the same with all nine digits, because times are stored in ns.
pub fn format_mtime_ns(mtime_ns: i64) -> String {
    let since = SignedDuration::from_nanos(mtime_ns);
    formatted(since, "%Y-%m-%d %H:%M:%S.%9f")
}

fn formatted(since: SignedDuration, form: &str) -> String {
    match EPOCH.checked_add(since) {
        Ok(time) => time.strftime(form).to_string(),
        // Only a broken clock gives a year with five digits.
        Err(_) => format!("{} s since 1970", since.as_secs()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn known_moments() {
        assert_eq!(parse("1970-01-01T00:00Z"), Some(0));
        assert_eq!(parse("1969-12-31T23:59Z"), Some(-60_000_000));
        let ten = parse("2026-11-19T10:00Z");
        assert_eq!(ten, Some(1_795_082_400_000_000));
        assert_eq!(parse("2026-11-19"), ten.map(|us| us - 36_000_000_000));
        assert_eq!(parse("2026-11-19T12:00:00+02:00"), ten);
        assert_eq!(parse("2026-11-19T04:30:00.000-05:30"), ten);
        assert_eq!(parse("2026-11-19T10:00:00.5Z"), ten.map(|us| us + 500_000));
        assert_eq!(format_mtime(-1), "1969-12-31 23:59:59");
        assert_eq!(format(10), "1970-01-01T00:00:00.000010Z");
        assert_eq!(format(1_000_000), "1970-01-01T00:00:01Z");
    }

    /// People and scripts have used these forms since the first release.
    #[test]
    fn every_released_form_is_read() {
        let ten = 1_795_082_400_000_000;
        for (text, us) in [
            ("2026-11-19t10:00z", ten),
            ("2026-11-19 10:00Z", ten),
            ("2026-11-19T10:00:00+00:00", ten),
            ("2026-11-19T10:00-00:00", ten),
            ("2026-11-19T10:00+23:59", 1_794_996_060_000_000),
            ("2026-11-19T10:00:00.123456789Z", ten + 123_456),
            // A leap second is the first second of the next day.
            ("2016-12-31T23:59:60Z", 1_483_228_800_000_000),
            ("2016-12-31T23:59:60.5Z", 1_483_228_800_500_000),
            ("2024-02-29", 1_709_164_800_000_000),
            ("1969-12-31T23:59:59.9999999Z", -1),
            ("0000-01-01", -62_167_219_200_000_000),
            ("9999-12-31T23:59:59.999999Z", 253_402_300_799_999_999),
            ("9999-12-31T23:59-23:59", 253_402_387_080_000_000),
        ] {
            assert_eq!(parse(text), Some(us), "{text}");
        }
    }

    #[test]
    fn times_have_one_form_each() {
        assert_eq!(format_signed(-1), "1969-12-31T23:59:59.999999Z");
        assert_eq!(
            format_signed(-62_167_219_200_000_000),
            "0000-01-01T00:00:00Z"
        );
        assert_eq!(format_mtime(i64::MAX), "2262-04-11 23:47:16");
        assert_eq!(format_mtime_ns(-1), "1969-12-31 23:59:59.999999999");
        assert_eq!(format_mtime_ns(0), "1970-01-01 00:00:00.000000000");
        let _ = (format(u64::MAX), format_signed(i64::MIN));
    }

    #[test]
    fn what_is_no_moment_is_refused() {
        for text in [
            "",
            "2026-11-1",
            "2026-02-30",
            "2026-11-19T",
            "2026-11-19T10:00",
            "2026-02-30T10:00Z",
            "2026-13-01T10:00Z",
            "2026-11-19T24:00Z",
            "2026-11-19T10:60Z",
            "2026-11-19T10:00:00.Z",
            "2026-11-19T10:00+24:00",
            "2026-11-19T10:00[Europe/Berlin]",
            "2026-11-19T10:00+02:00[Europe/Berlin]",
            "2026-11-19T10:00ZZ",
            "+026-11-19T10:00Z",
            "ä026-11-19T10:00Z",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_printed_is_read_back(us in -62_135_596_800_000_000..253_402_300_799_999_999_i64) {
            prop_assert_eq!(parse(&format_signed(us)), Some(us));
        }

        #[test]
        fn no_text_panics(text in "[0-9TZ:.+-]{0,30}") {
            let _ = parse(&text);
        }
    }
}
