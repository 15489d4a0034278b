//! Windows of time that come again and again, in the time zone of whoever lives there.
//!
//! Schedules are those of cron, as POSIX and Vixie's cron read them: five fields, Sunday is 0 or 7, and where a day of the
//! month and one of the week are both named, either will do.

use croner::parser::{CronParser, Seconds, Year};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};

use crate::source::catalog::spec::Window;

/// Whether moves may begin, among some windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// They may.
    Open,
    /// They may not, until a time in milliseconds since 1970; `None`: the windows never open.
    Shut(Option<u64>),
}

/// What a window says, or what is wrong with it, for people.
///
/// # Errors
/// The schedule or the time zone is none, or never comes.
pub fn check(window: &Window) -> Result<(), String> {
    let (schedule, _) = read(window)?;
    // Any time will do: what comes at all comes within some years.
    let since = Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC);
    let never =
        |_| format!("schedule {:?} names a time that never comes, so that the window never opens", window.schedule);
    schedule.find_next_occurrence(&since, false).map(drop).map_err(never)
}

/// Whether one of the windows is open at a time, in milliseconds since 1970. Without any, it always is.
#[must_use]
pub fn gate(windows: &[Window], unix_millis: u64) -> Gate {
    let all = windows.iter().map(|window| of(window, unix_millis));
    all.reduce(|one, other| match (one, other) {
        (Gate::Shut(one), Gate::Shut(other)) => Gate::Shut(one.into_iter().chain(other).min()),
        _ => Gate::Open,
    })
    .unwrap_or(Gate::Open)
}

/// One window. What can't be read never opens: whoever wrote it was told, and it restricts.
fn of(window: &Window, unix_millis: u64) -> Gate {
    let Ok((schedule, zone)) = read(window) else { return Gate::Shut(None) };
    let Some(now) = i64::try_from(unix_millis).ok().and_then(|millis| Timestamp::from_millisecond(millis).ok()) else {
        return Gate::Shut(None);
    };
    let now = now.to_zoned_datetime(zone);
    let millis = |at: &ZonedDateTime| u64::try_from(at.timestamp().as_millisecond()).unwrap_or_default();
    let began = schedule.find_previous_occurrence(&now, true);
    if began.is_ok_and(|began| unix_millis.saturating_sub(millis(&began)) < window.duration.secs * 1_000) {
        return Gate::Open;
    }
    Gate::Shut(schedule.find_next_occurrence(&now, false).ok().map(|next| millis(&next)))
}

fn read(window: &Window) -> Result<(croner::Cron, TimeZone), String> {
    let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
    let schedule = parser.parse(&window.schedule);
    let schedule = schedule
        .map_err(|error| format!("schedule {:?} is none of the five fields of cron: {error}", window.schedule))?;
    // The tables that this version was built with: every replica has the same, whatever its machine has.
    let zone = TimeZoneDatabase::bundled().get(&window.timezone);
    let zone = zone.map_err(|_| format!("{:?} is no name of a time zone, such as Europe/Berlin", window.timezone))?;
    Ok((schedule, zone))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::source::catalog::Span;

    fn window(schedule: &str, minutes: u64, timezone: &str) -> Window {
        Window { schedule: schedule.into(), duration: Span::minutes(minutes), timezone: timezone.into() }
    }

    fn at(text: &str) -> u64 {
        text.parse::<Timestamp>().unwrap().as_millisecond().try_into().unwrap()
    }

    #[test]
    fn a_window_opens_where_its_people_live() {
        let night = [window("0 2 * * *", 180, "Asia/Seoul")];
        // 02:00 in Seoul is 17:00 the day before in Greenwich.
        assert_eq!(gate(&night, at("2026-03-01T16:59:59Z")), Gate::Shut(Some(at("2026-03-01T17:00:00Z"))));
        assert_eq!(gate(&night, at("2026-03-01T17:00:00Z")), Gate::Open);
        assert_eq!(gate(&night, at("2026-03-01T19:59:59Z")), Gate::Open);
        assert_eq!(gate(&night, at("2026-03-01T20:00:00Z")), Gate::Shut(Some(at("2026-03-02T17:00:00Z"))));
    }

    #[test]
    fn sundays_are_both_ends_of_a_week_and_one_open_window_is_enough() {
        let days = [window("0 0 * * 7", 60, "UTC"), window("0 6 * * 1", 60, "UTC")];
        assert_eq!(gate(&days, at("2026-03-01T00:30:00Z")), Gate::Open, "a Sunday");
        assert_eq!(gate(&days, at("2026-03-01T01:00:00Z")), Gate::Shut(Some(at("2026-03-02T06:00:00Z"))));
        assert_eq!(gate(&[], 0), Gate::Open);
    }

    #[test]
    fn an_hour_that_a_clock_leaves_out_does_not_lose_the_night() {
        // In Berlin there is no 02:30 on this day.
        let night = [window("30 2 * * *", 60, "Europe/Berlin")];
        assert_eq!(gate(&night, at("2026-03-29T01:10:00Z")), Gate::Open);
    }

    #[test]
    fn what_cannot_be_read_says_so_and_never_opens() {
        for (schedule, timezone) in
            [("0 2 * *", "UTC"), ("0 0 2 * * *", "UTC"), ("0 25 * * *", "UTC"), ("0 2 * * *", "Mars")]
        {
            let wrong = window(schedule, 60, timezone);
            assert!(check(&wrong).is_err());
            assert_eq!(gate(&[wrong], at("2026-03-01T02:30:00Z")), Gate::Shut(None));
        }
        let never = window("0 0 30 2 *", 60, "UTC");
        assert!(check(&never).is_err_and(|why| why.contains("never comes")));
        assert_eq!(gate(&[never], at("2026-03-01T02:30:00Z")), Gate::Shut(None));
        assert_eq!(check(&window("0 0 29 2 *", 60, "UTC")), Ok(()));
    }

    #[test]
    fn every_minute_of_a_range_is_found() {
        let hour = 1_700_000_000_000 / 3_600_000 * 3_600_000;
        for (schedule, is_meant) in [("*/2 * * * *", 0), ("1-59/2 * * * *", 1)] {
            let open = |minute: u64| gate(&[window(schedule, 1, "UTC")], hour + minute * 60_000) == Gate::Open;
            let all: Vec<u64> = (0..120).filter(|minute| open(*minute)).collect();
            assert_eq!(all, (0..120).filter(|minute| minute % 2 == is_meant).collect::<Vec<_>>(), "{schedule}");
        }
    }
}
