//! Formats and parses timestamps and durations.

use jiff::Timestamp;

/// Duration units and their length in seconds, largest first.
pub const UNITS: [(char, u64); 4] = [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];

/// Formats a time in UTC, to the second: `2026-05-01T02:13:00Z`.
#[must_use]
pub fn utc(unix_millis: u64) -> String {
    let time = Timestamp::from_second((unix_millis / 1_000).cast_signed()).unwrap_or(Timestamp::MAX);
    format!("{time:.0}")
}

/// Formats a time in UTC, with milliseconds. `None` for 0, which means unset, and for values out of range.
#[must_use]
pub fn rfc3339(unix_millis: u64) -> Option<String> {
    let time = Timestamp::from_millisecond(i64::try_from(unix_millis).ok()?).ok()?;
    (unix_millis > 0).then(|| format!("{time:.3}"))
}

/// Parses an RFC 3339 time, a date (its start in UTC) or a duration ago into Unix milliseconds. Times before 1970 become 1,
/// because 0 means unset.
pub fn parse_time_at(text: &str, now_unix_millis: u64) -> Result<u64, String> {
    const EXPECTED: &str = "expected a date such as 2026-05-01, a time with its zone such as 2026-05-01T14:30:00Z, or a \
                            duration ago such as 90m or 7d";
    let absolute = text.parse::<Timestamp>().or_else(|_| format!("{text}T00:00:00Z").parse::<Timestamp>());
    let unix_millis = match (parse_duration(text), absolute) {
        (Ok(secs), _) => now_unix_millis.saturating_sub(secs.saturating_mul(1_000)),
        (_, Ok(time)) => u64::try_from(time.as_millisecond()).unwrap_or(0),
        _ => return Err(EXPECTED.into()),
    };
    Ok(unix_millis.max(1))
}

/// Parses an RFC 3339 time, as Kubernetes writes it, into Unix seconds.
#[must_use]
pub fn parse_unix_secs(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_second()).ok()
}

/// Parses an RFC 3339 time, or a date as its start in UTC, into microseconds since the Unix epoch.
#[must_use]
pub fn parse_unix_micros(text: &str) -> Option<i64> {
    let time = text.parse::<Timestamp>().or_else(|_| format!("{text}T00:00:00Z").parse::<Timestamp>());
    Some(time.ok()?.as_microsecond())
}

/// Formats a duration in at most two units: `3d 4h`, `12m`, `5s`.
#[must_use]
pub fn format_duration(secs: u64) -> String {
    let units = [(secs / 86_400, "d"), (secs / 3_600 % 24, "h"), (secs / 60 % 60, "m"), (secs % 60, "s")];
    let first = units.iter().position(|(count, _)| *count > 0).unwrap_or(3);
    let shown = units.iter().enumerate().filter(|(at, (count, _))| *at == first || (*at == first + 1 && *count > 0));
    shown.map(|(_, (count, unit))| format!("{count}{unit}")).collect::<Vec<_>>().join(" ")
}

/// How far a spoke's clock is ahead of the hub's, or behind if negative; 0 within the tolerance.
#[must_use]
pub fn clock_skew_secs(spoke_unix_secs: u64, hub_unix_secs: u64) -> i64 {
    let is_skewed = spoke_unix_secs.abs_diff(hub_unix_secs) > crate::limits::SPOKE_CLOCK_SKEW_SECS_MAX;
    if is_skewed { spoke_unix_secs.wrapping_sub(hub_unix_secs).cast_signed() } else { 0 }
}

/// Such as `clock is 5d ahead of the hub's`; `None` without a skew. Rounds to minutes, which hides the time in transit.
#[must_use]
pub fn describe_clock_skew(skew_secs: i64) -> Option<String> {
    let direction = if skew_secs > 0 { "ahead of" } else { "behind" };
    let amount = format_duration((skew_secs.unsigned_abs() + 30) / 60 * 60);
    (skew_secs != 0).then(|| format!("clock is {amount} {direction} the hub's"))
}

/// Parses a positive duration such as `90s`, `2h` or `1h30m` into seconds. Units may come in any order.
pub fn parse_duration(text: &str) -> Result<u64, String> {
    let secs = sum_terms(text).map(|(secs, _)| secs).filter(|secs| *secs > 0);
    secs.ok_or_else(|| format!("{text:?} is not a valid duration; use a value such as 90s, 30m, 1h30m or 7d"))
}

/// Parses a duration in a declaration into seconds. Zero is allowed, and units must come largest first, each at most once.
#[must_use]
pub fn parse_declared_duration(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let (secs, units) = sum_terms(text)?;
    (!units.is_empty() && units.is_sorted_by(|a, b| a > b)).then_some(secs)
}

/// Returns the total in seconds, and the length of each term's unit.
fn sum_terms(text: &str) -> Option<(u64, Vec<u64>)> {
    let (mut total, mut units) = (0_u64, Vec::new());
    for term in text.split_inclusive(|c: char| !c.is_ascii_digit()) {
        let (digits, unit) = UNITS.iter().find_map(|(name, secs)| Some((term.strip_suffix(*name)?, *secs)))?;
        total = total.checked_add(digits.parse::<u64>().ok()?.checked_mul(unit)?)?;
        units.push(unit);
    }
    Some((total, units))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_utc_timestamps() {
        for (secs, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_709_251_199, "2024-02-29T23:59:59Z"),
            (1_709_251_200, "2024-03-01T00:00:00Z"),
            (1_767_225_599, "2025-12-31T23:59:59Z"),
            (4_102_444_800, "2100-01-01T00:00:00Z"),
        ] {
            assert_eq!(utc(secs * 1_000), text);
        }
    }

    #[test]
    fn formats_durations_in_at_most_two_units() {
        for (secs, text) in
            [(0, "0s"), (59, "59s"), (60, "1m"), (3_661, "1h 1m"), (86_400 + 59, "1d"), (90_061, "1d 1h")]
        {
            assert_eq!(format_duration(secs), text);
        }
    }

    #[test]
    fn parses_durations() {
        for (text, secs) in [("90s", 90), ("30m", 1_800), ("2h", 7_200), ("1h30m", 5_400), ("7d", 604_800)] {
            assert_eq!(parse_duration(text), Ok(secs));
        }
        for text in ["", "2", "h", "2x", "-1h", "0s", "1h30", "99999999999999999999d", "999999999999999999d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn declared_durations_allow_zero_and_require_unit_order() {
        for (text, secs) in [("0", 0), ("0s", 0), ("1d2h3m4s", 93_784)] {
            assert_eq!(parse_declared_duration(text), Some(secs), "{text}");
        }
        for text in ["", "00", "30m1h", "1h1h", "+1h", "1h 30m", "1é"] {
            assert_eq!(parse_declared_duration(text), None, "{text}");
        }
        assert_eq!(parse_duration("30m1h"), Ok(5_400));
    }
}
