//! Wall-clock times, as the archive stores them and as people type them.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Serialize, Serializer};
use thiserror::Error;
use time::{Date, Month, OffsetDateTime};

/// Milliseconds since 1970 in UTC.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub i64);

/// A text is not a time.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TimeError {
    /// The text has no time zone.
    #[error("'{0}' is ambiguous, because it has no time zone: write '{0}Z' for UTC, or add an offset such as +01:00")]
    NoZone(String),
    /// The text has no known form, or names a day or time that does not exist.
    #[error("'{0}' is not a time such as '2026-12-26 10:15:00Z', '2026-12-26T11:15+01:00' or '10 minutes ago'")]
    Invalid(String),
}

impl Timestamp {
    /// Returns the current time.
    #[must_use]
    pub fn now() -> Timestamp {
        SystemTime::now().into()
    }

    /// Returns the time that is `duration` earlier.
    #[must_use]
    pub fn minus(self, duration: Duration) -> Timestamp {
        Timestamp(self.0.saturating_sub(milliseconds(duration)))
    }

    /// Returns the time since `earlier`, or zero if that is later.
    #[must_use]
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0).max(0).unsigned_abs())
    }

    /// Parses a date and time with a zone (`Z`, `UTC` or an offset), or a time before `now`, such as `10 minutes ago`
    /// or `1h30m ago`.
    pub fn parse(text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
        let (text, invalid) = (text.trim(), || TimeError::Invalid(text.to_owned()));
        let lower = text.to_ascii_lowercase();
        if let Some(amount) = lower.strip_suffix("ago") {
            return parse_duration(amount).map(|ago| now.minus(ago)).ok_or_else(invalid);
        }
        let (date, rest) = lower.split_once(['t', ' ']).ok_or_else(invalid)?;
        let rest = rest.trim_start();
        let clock_end = rest.find(|c: char| !c.is_ascii_digit() && c != ':' && c != '.');
        let (clock, zone) = rest.split_at(clock_end.unwrap_or(rest.len()));
        let local = parse_date_and_clock(date, clock).ok_or_else(invalid)?;
        if zone.is_empty() {
            return Err(TimeError::NoZone(text.to_owned()));
        }
        Ok(Timestamp(local - parse_zone(zone.trim()).ok_or_else(invalid)?))
    }

    /// Returns the form for the names of objects, such as `20261226T101500.000Z`.
    pub(crate) fn compact(self) -> String {
        self.to_string().replace(['-', ':'], "")
    }

    /// Parses the result of [`Timestamp::compact`].
    pub(crate) fn from_compact(text: &str) -> Option<Timestamp> {
        let date = [text.get(..4)?, text.get(4..6)?, text.get(6..8)?].join("-");
        let clock = [text.get(9..11)?, text.get(11..13)?, text.get(13..19)?].join(":");
        parse_date_and_clock(&date, &clock).map(Timestamp)
    }
}

fn milliseconds(duration: Duration) -> i64 {
    duration.as_millis().try_into().unwrap_or(i64::MAX)
}

/// Parses exactly `digits` decimal digits.
fn parse_digits<N: std::str::FromStr>(text: &str, digits: usize) -> Option<N> {
    let is_number = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

/// Parses `2026-12-26` and `10:15`, `10:15:00` or `10:15:00.25` as a time in UTC.
fn parse_date_and_clock(date: &str, clock: &str) -> Option<i64> {
    let [year, month, day] = date.split('-').collect::<Vec<_>>().try_into().ok()?;
    let month = Month::try_from(parse_digits::<u8>(month, 2)?).ok()?;
    let date = Date::from_calendar_date(parse_digits(year, 4)?, month, parse_digits(day, 2)?).ok()?;
    let (hour, minute, seconds) = match clock.split(':').collect::<Vec<_>>()[..] {
        [hour, minute] => (hour, minute, "00"),
        [hour, minute, seconds] => (hour, minute, seconds),
        _ => return None,
    };
    let (second, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    let millisecond: i64 = parse_digits(format!("{fraction}000").get(..3)?, 3)?;
    let time = date.with_hms(hour.parse().ok()?, parse_digits(minute, 2)?, parse_digits(second, 2)?);
    Some(time.ok()?.assume_utc().unix_timestamp() * 1000 + millisecond)
}

/// Parses `z`, `utc`, `+01`, `+0100`, `+01:00` or `utc+1` as milliseconds ahead of UTC.
fn parse_zone(zone: &str) -> Option<i64> {
    if ["z", "utc", "gmt"].contains(&zone) {
        return Some(0);
    }
    let (sign, offset) = zone.strip_prefix("utc").unwrap_or(zone).split_at_checked(1)?;
    let sign = [("+", 1), ("-", -1)].into_iter().find(|(text, _)| *text == sign)?.1;
    let (hours, minutes) = match offset.split_once(':') {
        Some(parts) => parts,
        None if offset.len() == 4 => offset.split_at_checked(2)?,
        None => (offset, "00"),
    };
    let hours: i64 = parse_digits(hours, 2).or_else(|| parse_digits(hours, 1))?;
    let minutes: i64 = parse_digits(minutes, 2)?;
    (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes) * 60_000)
}

/// Parses one or more amounts with units, such as `10 minutes` or `1h30m`.
fn parse_duration(text: &str) -> Option<Duration> {
    let (mut rest, mut total) = (text.trim(), None);
    while !rest.is_empty() {
        let (amount, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let tail = tail.trim_start();
        let (unit, tail) = tail.split_at(tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len()));
        let seconds: u64 = match unit {
            "s" | "sec" | "secs" | "second" | "seconds" => 1,
            "m" | "min" | "mins" | "minute" | "minutes" => 60,
            "h" | "hour" | "hours" => 3600,
            "d" | "day" | "days" => 86_400,
            "w" | "week" | "weeks" => 604_800,
            _ => return None,
        };
        let amount = u64::from(amount.parse::<u32>().ok()?);
        total = Some(total.unwrap_or(Duration::ZERO) + Duration::from_secs(amount * seconds));
        rest = tail.trim_start();
    }
    total
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Timestamp {
        Timestamp(milliseconds(time.duration_since(UNIX_EPOCH).unwrap_or_default()))
    }
}

/// Writes RFC 3339, such as `2026-12-26T10:15:00.000Z`.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = OffsetDateTime::from_unix_timestamp(self.0.div_euclid(1000)).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let (hour, minute, second) = time.to_hms();
        let millisecond = self.0.rem_euclid(1000);
        write!(f, "{:04}-{:02}-{:02}", time.year(), u8::from(time.month()), time.day())?;
        write!(f, "T{hour:02}:{minute:02}:{second:02}.{millisecond:03}Z")
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From `date -u -d '2026-12-26 10:15:00' +%s`.
    const TIME: Timestamp = Timestamp(1_798_280_100_000);

    #[test]
    fn times_are_accepted_as_people_type_them() {
        let now = Timestamp(TIME.0 + 90 * 60_000);
        for text in [
            "2026-12-26 10:15:00Z",
            "2026-12-26T10:15:00.000000z",
            " 2026-12-26 10:15 UTC ",
            "2026-12-26T11:15+01:00",
            "2026-12-26 15:45:00 +0530",
            "2026-12-26 2:15:00-08",
            "2026-12-26 12:15 UTC+2",
            "90 minutes ago",
            "1h30m ago",
            "1 hour 30 min ago",
            "5400s ago",
        ] {
            assert_eq!(Timestamp::parse(text, now), Ok(TIME), "{text}");
        }
        let later = Timestamp(TIME.0 + 250);
        assert_eq!(Timestamp::parse("2026-12-26 10:15:00.25Z", now), Ok(later));
        assert_eq!(later.to_string(), "2026-12-26T10:15:00.250Z");
        assert_eq!(Timestamp::from_compact("20261226T101500.250Z"), Some(later));
    }

    #[test]
    fn a_time_without_a_zone_is_ambiguous_and_other_texts_are_invalid() {
        let text = "2026-12-26 10:15:00";
        assert_eq!(Timestamp::parse(text, TIME), Err(TimeError::NoZone(text.to_owned())));
        for text in [
            "",
            "ago",
            "10 ago",
            "10 months ago",
            "2026-12-26",
            "2026-02-30 10:15Z",
            "2026-12-26 25:15Z",
            "2026-12-26 10:15 CET",
            "2026-12-26 10:15+99",
            "2026-12-26 10:15é",
        ] {
            assert_eq!(Timestamp::parse(text, TIME), Err(TimeError::Invalid(text.to_owned())));
        }
    }
}
