//! Detects which columns of a table contain the regions and the round-trip times, and which unit the times have.

use std::time::Duration;

use base::units::parse_duration;

use super::sheet::Row;

/// The maximum round trip. A longer one indicates a wrong unit.
const MAX_ROUND_TRIP_MS: f64 = 60_000.0;

/// Words in a header that identify a column, in lower case.
const SOURCE_WORDS: [&str; 5] = ["from", "source", "src", "origin", "client"];
const DESTINATION_WORDS: [&str; 6] = ["to", "destination", "dest", "dst", "target", "server"];
const TIME_WORDS: [&str; 8] = [
    "rtt",
    "ms",
    "milliseconds",
    "latency",
    "median",
    "seconds",
    "ping",
    "trip",
];
/// Header words that select the preferred column if several contain times.
const PREFERRED_WORDS: [&str; 4] = ["median", "p50", "avg", "mean"];

/// The layout of a table: the column indices of `from`, `to` and the round-trip time, and the total number of columns.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct ColumnLayout {
    indices: [usize; 3],
    count: usize,
    /// Whether the indices come from a header row.
    has_header: bool,
    /// The unit of bare numbers, in milliseconds.
    pub(super) unit: f64,
}

type LineError = (usize, String);

impl ColumnLayout {
    /// Detects the columns, and returns them with the data rows.
    pub(super) fn detect(rows: &[Row]) -> Result<(ColumnLayout, &[Row]), LineError> {
        // Skip title rows above the table, which have at most one non-empty cell.
        let titles = rows.iter().take_while(|row| filled(row) < 2).count();
        let rows = &rows[titles..];
        let plain = ColumnLayout {
            indices: [0, 1, 2],
            count: 3,
            has_header: false,
            unit: 1.0,
        };
        let Some((first, rest)) = rows.split_first() else {
            return Ok((plain, rows));
        };
        if first.cells.iter().any(|cell| number(cell, 1.0).is_some()) || is_data(first, rest) {
            return Ok((plain, rows));
        }
        Ok((ColumnLayout::from_header(first)?, rest))
    }

    /// Derives the columns from a header row. A header with exactly three columns may be in any language.
    fn from_header(header: &Row) -> Result<ColumnLayout, LineError> {
        let count = width(header);
        let words: Vec<Vec<String>> = header.cells.iter().map(|cell| words(cell)).collect();
        let find = |known: &[&str]| {
            let has = |words: &Vec<String>| words.iter().any(|word| known.contains(&word.as_str()));
            let found: Vec<usize> = (0..words.len()).filter(|at| has(&words[*at])).collect();
            found
        };
        let (from, to, mut times) = (find(&SOURCE_WORDS), find(&DESTINATION_WORDS), find(&TIME_WORDS));
        let best = find(&PREFERRED_WORDS);
        if times.len() != 1 && !best.is_empty() {
            times = best;
        }
        let indices = match (&from[..], &to[..], &times[..]) {
            ([from], [to], [time, ..]) if from != to && time != from && time != to => [*from, *to, *time],
            _ if count == 3 => [0, 1, 2],
            _ => {
                return Err((
                    header.line,
                    format!("it has {count} columns, and it is not clear which to use: name them from, to and ms"),
                ));
            }
        };
        // Search for the unit from the end of the header cell, because an earlier "us" may be a region name and not
        // microseconds.
        let unit = words[indices[2]].iter().rev().find_map(|word| match word.as_str() {
            "ms" | "msec" | "millis" | "milliseconds" => Some(1.0),
            "s" | "sec" | "secs" | "seconds" => Some(1000.0),
            "us" | "µs" | "μs" | "microseconds" => Some(0.001),
            _ => None,
        });
        Ok(ColumnLayout {
            indices,
            count,
            has_header: true,
            unit: unit.unwrap_or(1.0),
        })
    }

    /// Returns the two regions and the round trip of a row.
    pub(super) fn pick<'r>(&self, row: &'r Row) -> Result<[&'r str; 3], String> {
        let shown = row.cells.join(",");
        let last = width(row);
        if last > self.count {
            let head = if self.has_header {
                format!("there are {last} columns, and the header has {}", self.count)
            } else {
                format!("there are {last} columns and no header that names them from, to and ms")
            };
            return Err(format!(
                "{head}; a number with a decimal comma needs quotes, or other separators"
            ));
        }
        let [Some(from), Some(to), Some(time)] = self.indices.map(|place| row.cells.get(place).map(String::as_str))
        else {
            return Err(format!("{shown:?} is not of the form from,to,milliseconds"));
        };
        if from.is_empty() || to.is_empty() {
            return Err(format!("{shown:?} lacks the name of a region"));
        }
        if let Some(number) = [from, to].into_iter().find(|name| name.parse::<f64>().is_ok()) {
            return Err(format!(
                "{number:?} is not a region: a line has two regions and the round trip between them"
            ));
        }
        Ok([from, to, time])
    }
}

/// Returns the number of columns up to the last non-empty one.
fn width(row: &Row) -> usize {
    row.cells
        .iter()
        .rposition(|cell| !cell.is_empty())
        .map_or(0, |last| last + 1)
}

fn filled(row: &Row) -> usize {
    row.cells.iter().filter(|cell| !cell.is_empty()).count()
}

/// Returns whether a first row without a number is data rather than a header. It is data if other rows name one of its
/// regions.
fn is_data(first: &Row, rest: &[Row]) -> bool {
    let regions = &first.cells[..first.cells.len().min(2)];
    let named = |cell: &String| {
        rest.iter()
            .any(|row| row.cells.iter().take(2).any(|other| other == cell))
    };
    regions.iter().any(|cell| !cell.is_empty() && named(cell))
}

fn words(cell: &str) -> Vec<String> {
    let words = cell.split(|letter: char| !letter.is_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// Parses `12.5`, `12,5`, `12.5 ms` or `0.0125s`. A bare number is multiplied by `unit` milliseconds.
pub(super) fn round_trip(text: &str, unit: f64) -> Result<Duration, String> {
    let milliseconds = number(text, unit).ok_or_else(|| format!("{text:?} is not a number of milliseconds"))?;
    if !(0.0..=MAX_ROUND_TRIP_MS).contains(&milliseconds) {
        return Err(format!(
            "a round trip of {text} ms is not between 0 and {MAX_ROUND_TRIP_MS}"
        ));
    }
    Ok(Duration::from_secs_f64(milliseconds / 1e3))
}

fn number(text: &str, unit: f64) -> Option<f64> {
    let number = text.replacen(',', ".", 1);
    match number.parse::<f64>() {
        Ok(number) => Some(number * unit),
        Err(_) => parse_duration(&number).ok().map(|span| span.as_secs_f64() * 1e3),
    }
}
