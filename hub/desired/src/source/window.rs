//! Evaluates recurring maintenance windows in their own time zones.
//!
//! Schedules follow POSIX and Vixie cron: there are five fields, Sunday is 0 or 7, and if both the day of the month and
//! the day of the week are restricted, either may match.

use croner::parser::{CronParser, Seconds, Year};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};

use crate::source::catalog::spec::Window;

/// Whether a set of windows lets updates start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    Open,
    /// Closed until this Unix time in milliseconds; `None` if no window ever opens.
    Closed(Option<u64>),
}

/// Checks that the schedule and time zone are valid and that the window opens at some time.
pub fn check(window: &Window) -> Result<(), String> {
    let (schedule, _) = parse(window)?;
    if window.duration.secs == 0 {
        return Err("duration must be longer than 0, or the window would never open".into());
    }
    // The start is arbitrary: a schedule that matches at all does so within a few years.
    let since = Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC);
    let never = |_| format!("schedule {:?} never matches, so the window would never open", window.schedule);
    schedule.find_next_occurrence(&since, false).map(drop).map_err(never)
}

/// Whether any of the windows is open at the given time. An empty list is always open.
#[must_use]
pub fn gate(windows: &[Window], unix_millis: u64) -> Gate {
    let all = windows.iter().map(|window| window_gate(window, unix_millis));
    all.reduce(|one, other| match (one, other) {
        (Gate::Closed(one), Gate::Closed(other)) => Gate::Closed(one.into_iter().chain(other).min()),
        _ => Gate::Open,
    })
    .unwrap_or(Gate::Open)
}

/// The end of the windows that are open at the given time, and of those that follow without a gap.
#[must_use]
pub fn open_until(windows: &[Window], unix_millis: u64) -> Option<u64> {
    /// Windows may cover all time.
    const JOINED_MAX: usize = 400;
    let end = |at: &u64| windows.iter().filter_map(|window| window_end(window, *at)).max();
    std::iter::successors(end(&unix_millis), end).take(JOINED_MAX).last()
}

/// An invalid window stays closed: windows are restrictions, and validation has already reported it.
fn window_gate(window: &Window, unix_millis: u64) -> Gate {
    if window_end(window, unix_millis).is_some() {
        return Gate::Open;
    }
    if window.duration.secs == 0 {
        return Gate::Closed(None);
    }
    let next =
        parse_at(window, unix_millis).and_then(|(schedule, now)| schedule.find_next_occurrence(&now, false).ok());
    Gate::Closed(next.as_ref().map(millis))
}

/// `None` if the window is closed.
fn window_end(window: &Window, unix_millis: u64) -> Option<u64> {
    let (schedule, now) = parse_at(window, unix_millis)?;
    let began = millis(&schedule.find_previous_occurrence(&now, true).ok()?);
    let duration = window.duration.secs * 1_000;
    (unix_millis.saturating_sub(began) < duration).then_some(began.saturating_add(duration))
}

fn millis(time: &ZonedDateTime) -> u64 {
    u64::try_from(time.timestamp().as_millisecond()).unwrap_or_default()
}

fn parse_at(window: &Window, unix_millis: u64) -> Option<(croner::Cron, ZonedDateTime)> {
    let (schedule, zone) = parse(window).ok()?;
    let now = Timestamp::from_millisecond(i64::try_from(unix_millis).ok()?).ok()?;
    Some((schedule, now.to_zoned_datetime(zone)))
}

fn parse(window: &Window) -> Result<(croner::Cron, TimeZone), String> {
    let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
    let schedule = parser.parse(&window.schedule);
    let schedule = schedule.map_err(|error| {
        format!("schedule {:?} is not a cron expression with five fields: {error}", window.schedule)
    })?;
    // The bundled database gives every replica the same answer, regardless of its host's time zone data.
    let zone = TimeZoneDatabase::bundled().get(&window.timezone);
    let zone =
        zone.map_err(|_| format!("unknown time zone {:?}; use an IANA name such as Europe/Berlin", window.timezone))?;
    Ok((schedule, zone))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::source::catalog::DurationSpec;

    fn window(schedule: &str, minutes: u64, timezone: &str) -> Window {
        Window { schedule: schedule.into(), duration: DurationSpec::minutes(minutes), timezone: timezone.into() }
    }

    fn at(text: &str) -> u64 {
        text.parse::<Timestamp>().unwrap().as_millisecond().try_into().unwrap()
    }

    #[test]
    fn opens_in_its_own_time_zone() {
        let night = [window("0 2 * * *", 180, "Asia/Seoul")];
        // 02:00 in Seoul is 17:00 UTC on the previous day.
        assert_eq!(gate(&night, at("2026-03-01T16:59:59Z")), Gate::Closed(Some(at("2026-03-01T17:00:00Z"))));
        assert_eq!(gate(&night, at("2026-03-01T17:00:00Z")), Gate::Open);
        assert_eq!(gate(&night, at("2026-03-01T19:59:59Z")), Gate::Open);
        assert_eq!(gate(&night, at("2026-03-01T20:00:00Z")), Gate::Closed(Some(at("2026-03-02T17:00:00Z"))));
    }

    #[test]
    fn accepts_sunday_as_7_and_any_open_window() {
        let days = [window("0 0 * * 7", 60, "UTC"), window("0 6 * * 1", 60, "UTC")];
        assert_eq!(gate(&days, at("2026-03-01T00:30:00Z")), Gate::Open, "a Sunday");
        assert_eq!(gate(&days, at("2026-03-01T01:00:00Z")), Gate::Closed(Some(at("2026-03-02T06:00:00Z"))));
        assert_eq!(gate(&[], 0), Gate::Open);
    }

    #[test]
    fn opens_when_daylight_saving_skips_the_start() {
        // In Berlin there is no 02:30 on this day.
        let night = [window("30 2 * * *", 60, "Europe/Berlin")];
        assert_eq!(gate(&night, at("2026-03-29T01:10:00Z")), Gate::Open);
    }

    #[test]
    fn invalid_window_is_reported_and_never_opens() {
        for (schedule, timezone) in
            [("0 2 * *", "UTC"), ("0 0 2 * * *", "UTC"), ("0 25 * * *", "UTC"), ("0 2 * * *", "Mars")]
        {
            let invalid = window(schedule, 60, timezone);
            assert!(check(&invalid).is_err());
            assert_eq!(gate(&[invalid], at("2026-03-01T02:30:00Z")), Gate::Closed(None));
        }
        let never = window("0 0 30 2 *", 60, "UTC");
        assert!(check(&never).is_err_and(|why| why.contains("never matches")));
        assert_eq!(gate(&[never], at("2026-03-01T02:30:00Z")), Gate::Closed(None));
        let empty = window("30 2 * * *", 0, "UTC");
        assert!(check(&empty).is_err_and(|why| why.contains("longer than 0")));
        assert_eq!(gate(&[empty], at("2026-03-01T02:30:00Z")), Gate::Closed(None));
        assert_eq!(check(&window("0 0 29 2 *", 60, "UTC")), Ok(()));
    }

    #[test]
    fn matches_every_minute_of_a_range() {
        let hour = 1_700_000_000_000 / 3_600_000 * 3_600_000;
        for (schedule, parity) in [("*/2 * * * *", 0), ("1-59/2 * * * *", 1)] {
            let open = |minute: u64| gate(&[window(schedule, 1, "UTC")], hour + minute * 60_000) == Gate::Open;
            let all: Vec<u64> = (0..120).filter(|minute| open(*minute)).collect();
            assert_eq!(all, (0..120).filter(|minute| minute % 2 == parity).collect::<Vec<_>>(), "{schedule}");
        }
    }
}
