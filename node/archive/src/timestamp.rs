//! Wall-clock times, as the archive stores them and as people type them.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Serialize, Serializer};
use settings::parse_duration;
use thiserror::Error;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::parsing::Parsed;
use time::{OffsetDateTime, PrimitiveDateTime};

type Format = &'static [BorrowedFormatItem<'static>];

/// A time of day, in which leading zeros and the seconds are optional.
const CLOCK: Format = format_description!(
    version = 2,
    "[hour padding:none]:[minute padding:none][optional [:[second padding:none][optional [.[subsecond]]]]]"
);
const WEEKDAY: Format = format_description!("[weekday repr:short case_sensitive:false]");
const MONTH_AND_DAY: Format = format_description!(" [month repr:short case_sensitive:false] [day padding:none] ");

/// The forms of a date and time that are followed by a zone, each as a sequence of parts.
const LOCAL_FORMATS: [&[Format]; 3] = [
    &[
        format_description!(
            version = 2,
            "[year]-[month padding:none]-[day padding:none][optional [t]][optional [ ]]"
        ),
        CLOCK,
    ],
    &[format_description!(
        version = 2,
        "[year][month][day]t[hour][minute][second][optional [.[subsecond]]]"
    )],
    &[
        WEEKDAY,
        format_description!(", [day padding:none] [month repr:short case_sensitive:false] [year] "),
        CLOCK,
    ],
];

/// The output of `date -u` in the locales `C` and `en_US`.
const DATE_COMMAND_FORMATS: [&[Format]; 2] = [
    &[WEEKDAY, MONTH_AND_DAY, CLOCK, format_description!(" utc [year]")],
    &[
        WEEKDAY,
        MONTH_AND_DAY,
        format_description!("[hour repr:12 padding:none]:[minute]:[second] [period case:lower] utc [year]"),
    ],
];

const COMPACT_FORMAT: Format = format_description!(
    version = 2,
    "[year][month][day]T[hour][minute][second][optional [.[subsecond digits:3]]]Z"
);
const DISPLAY_FORMAT: Format =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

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
    #[error(
        "'{0}' is not a time such as '2026-12-26 10:15:00Z', '2026-12-26T11:15+01:00', '@1798280100' or '10 minutes ago'"
    )]
    Invalid(String),
}

impl Timestamp {
    /// Converts a time in seconds since 1970.
    #[must_use]
    pub fn from_unix_seconds(seconds: u64) -> Timestamp {
        Timestamp(seconds.cast_signed().saturating_mul(1000))
    }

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

    /// Parses a date and time with a zone (`Z`, `UTC` or an offset), the name of an object, a Unix time, or a time
    /// before `now`, such as `10 minutes ago` or `1h30m ago`. Fractions of a millisecond are dropped.
    pub fn parse(text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
        let (text, invalid) = (text.trim(), || TimeError::Invalid(text.to_owned()));
        let lower = text.to_ascii_lowercase();
        if let Some(amount) = lower.strip_suffix("ago") {
            // Other tools read a leading `1M` as a month.
            if text.split(|c: char| !c.is_alphabetic()).find(|unit| !unit.is_empty()) == Some("M") {
                return Err(invalid());
            }
            return parse_duration(amount).map(|ago| now.minus(ago)).map_err(|_| invalid());
        }
        if let Some(time) = parse_unix_time(&lower) {
            return Ok(time);
        }
        let (local, zone) = parse_local_time(&lower).ok_or_else(invalid)?;
        if zone.is_empty() {
            return Err(TimeError::NoZone(text.to_owned()));
        }
        Ok(Timestamp(
            local - parse_zone(strip_go_suffixes(&zone)).ok_or_else(invalid)?,
        ))
    }

    /// Returns the form for the names of objects, such as `20261226T101500.000Z`.
    pub(crate) fn compact(self) -> String {
        self.to_string().replace(['-', ':'], "")
    }

    /// Parses the result of [`Timestamp::compact`].
    pub(crate) fn from_compact(text: &str) -> Option<Timestamp> {
        parse_whole(text, &[COMPACT_FORMAT]).map(Timestamp)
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

/// Parses seconds since 1970 with an optional fraction, or whole milli-, micro- or nanoseconds. Only ten digits of
/// seconds are accepted, so that a revision or a date such as `20261226` is not taken for a time.
fn parse_unix_time(text: &str) -> Option<Timestamp> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let (seconds, fraction) = match text.split_once('.') {
        Some(parts) => parts,
        None if matches!(text.len(), 10 | 13 | 16 | 19) => text.split_at_checked(10)?,
        None => return None,
    };
    let nanoseconds: i64 = parse_digits(&format!("{fraction:0<9}"), 9)?;
    Some(Timestamp(
        parse_digits::<i64>(seconds, 10)? * 1000 + nanoseconds / 1_000_000,
    ))
}

/// Parses a date and time in lower case as if it were in UTC, and also returns the text after it.
fn parse_local_time(text: &str) -> Option<(i64, String)> {
    let stem = [".snap", ".seg"]
        .into_iter()
        .find_map(|suffix| text.strip_suffix(suffix));
    // The time in a name may be followed by a hexadecimal ID.
    let in_name = stem.and_then(|stem| stem.rsplit('-').find(|part| part.contains('t')));
    let text = in_name.unwrap_or(text);
    let mut text = Vec::from_iter(text.split_whitespace()).join(" ");
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        // `date -Ins` writes a decimal comma.
        text = text.replace(',', ".");
    }
    let (time, zone) = match DATE_COMMAND_FORMATS
        .into_iter()
        .find_map(|format| parse_whole(&text, format))
    {
        Some(time) => (time, "utc"),
        None => LOCAL_FORMATS
            .into_iter()
            .find_map(|format| parse_prefix(&text, format))?,
    };
    Some((time, zone.trim().to_owned()))
}

fn parse_whole(text: &str, parts: &[Format]) -> Option<i64> {
    parse_prefix(text, parts).and_then(|(time, rest)| rest.is_empty().then_some(time))
}

/// Parses the beginning of `text` as milliseconds since 1970, and also returns the rest.
fn parse_prefix<'t>(text: &'t str, parts: &[Format]) -> Option<(i64, &'t str)> {
    let mut parsed = Parsed::new();
    let rest = parts
        .iter()
        .try_fold(text.as_bytes(), |rest, part| parsed.parse_items(rest, part).ok())?;
    // The seconds are added separately, because the library rejects a leap second.
    let second = i64::from(parsed.second().unwrap_or_default());
    let time = PrimitiveDateTime::try_from(parsed.with_second(0)?).ok()?.assume_utc();
    let has_right_weekday = parsed.weekday().is_none_or(|weekday| weekday == time.weekday());
    let milliseconds = (time.unix_timestamp() + second) * 1000 + i64::from(time.millisecond());
    has_right_weekday.then_some((milliseconds, str::from_utf8(rest).ok()?))
}

/// Returns the offset in Go's `+0100 cet m=+0.25`, where the zone's name and a monotonic clock follow it.
fn strip_go_suffixes(zone: &str) -> &str {
    let zone = zone.split_once(" m=").map_or(zone, |(zone, _)| zone);
    match zone.split(' ').collect::<Vec<_>>()[..] {
        [offset, name] if offset.starts_with(['+', '-']) && offset.len() == 5 && name.len() >= 3 => offset,
        _ => zone,
    }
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

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Timestamp {
        Timestamp(milliseconds(time.duration_since(UNIX_EPOCH).unwrap_or_default()))
    }
}

/// Writes RFC 3339, such as `2026-12-26T10:15:00.000Z`.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(self.0) * 1_000_000);
        let text = time.unwrap_or(OffsetDateTime::UNIX_EPOCH).format(DISPLAY_FORMAT);
        f.write_str(&text.map_err(|_| fmt::Error)?)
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
            "20261226T101500Z",
            "backup-20261226T101500Z.snap",
            "backup-20261226T101500Z-3dec5c99531db185.snap",
            "s3://b/shop-c1/orders-1d/bases/00000000000000000001-2-20261226T101500.000Z.snap",
            "00000000000000000004-00000000000000000001-00000000000000000004-5-20261226T101500.000Z.seg",
            "Sat, 26 Dec 2026 11:15:00 +0100",
            "Sat, 26 Dec 2026 10:15:00 GMT",
            "Sat Dec 26 10:15:00 UTC 2026",
            "Sat Dec 26 10:15:00 AM UTC 2026",
            "2026-12-26T11:15:00,000999999+01:00",
            "2026-12-26 10:15:00 +0000 UTC",
            "2026-12-26 13:15:00 +0300 +03",
            "2026-12-26 04:15:00.000000001 -0600 CST m=+0.000012345",
            "Sat Dec  26 10:15:00 UTC 2026",
            "2026-12-26 10:14:60Z",
            "1798280100",
            "@1798280100",
            "1798280100000",
            "1798280100000999999",
            "90 minutes ago",
            "1h30m ago",
            "1H30M ago",
            "1 hour 30 min ago",
            "5400s ago",
            "1.5 Hours ago",
        ] {
            assert_eq!(Timestamp::parse(text, now), Ok(TIME), "{text}");
        }
        let later = Timestamp(TIME.0 + 250);
        for text in [
            "2026-12-26 10:15:00.25Z",
            "1798280100.25",
            "1798280100250",
            &later.to_string(),
            &later.compact(),
        ] {
            assert_eq!(Timestamp::parse(text, now), Ok(later), "{text}");
        }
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
            "1M ago",
            "2026-12-26",
            "4711",
            "20261226",
            "20261226101500",
            "26-12-26 10:15Z",
            "2026-12-26 10:15:61Z",
            "2026-12-26 10:15 UTC +0100",
            "2026-12-26 10:15 +0100 PM",
            "Sat, 26 Dec 2026 10:15:00 CST",
            "Sun, 26 Dec 2026 10:15:00 +0000",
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
