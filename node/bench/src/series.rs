//! Writes a CSV time series with one row per second during the run.
//!
//! An average over a long run would hide a second without any response. Each row therefore contains the number of
//! responses, the number of errors, and the longest time in which no client received a response.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use base::worker::Worker;

use super::error::BenchError;

const SECOND: Duration = Duration::from_secs(1);

/// The counters of the current second, shared by all threads.
pub(super) struct TimeSeries {
    start: Instant,
    answers: AtomicU64,
    errors: AtomicU64,
    /// The time of the last response, in nanoseconds since `start`.
    last: AtomicU64,
    longest: AtomicU64,
}

/// The thread that writes the rows. Dropping it writes the last row.
pub(super) struct SeriesWriter {
    _worker: Worker,
}

impl TimeSeries {
    /// Creates the file, and starts the thread that appends a row every second.
    pub(super) fn begin(path: &Path) -> Result<(Arc<TimeSeries>, SeriesWriter), BenchError> {
        let failed = |cause| BenchError::SeriesFile {
            path: path.to_owned(),
            cause,
        };
        let mut file = BufWriter::new(File::create(path).map_err(failed)?);
        writeln!(file, "second,answers,errors,longest_stall_ms")
            .and_then(|()| file.flush())
            .map_err(failed)?;
        let series = Arc::new(TimeSeries {
            start: Instant::now(),
            answers: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            last: AtomicU64::new(0),
            longest: AtomicU64::new(0),
        });
        let shared = Arc::clone(&series);
        let worker = Worker::start("series", move |stopped| shared.write(file, stopped)).map_err(failed)?;
        Ok((series, SeriesWriter { _worker: worker }))
    }

    /// Counts a completed request.
    pub(super) fn record(&self, succeeded: bool) {
        if !succeeded {
            self.errors.fetch_add(1, Ordering::Relaxed);
            return;
        }
        self.answers.fetch_add(1, Ordering::Relaxed);
        let now = self.now();
        let last = self.last.fetch_max(now, Ordering::Relaxed);
        self.longest.fetch_max(now.saturating_sub(last), Ordering::Relaxed);
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn write(&self, mut file: BufWriter<File>, stopped: &std::sync::mpsc::Receiver<()>) {
        for second in 1_u32.. {
            let pause = (SECOND * second).saturating_sub(self.start.elapsed());
            let ends = !matches!(stopped.recv_timeout(pause), Err(RecvTimeoutError::Timeout));
            let row = self.row(second);
            if writeln!(file, "{row}").and_then(|()| file.flush()).is_err() || ends {
                // With a full disk the file ends early.
                return;
            }
        }
    }

    /// Returns the current second's row and resets the counters. A stall is reported in every second that it spans.
    fn row(&self, second: u32) -> String {
        let silent = self.now().saturating_sub(self.last.load(Ordering::Relaxed));
        let longest = self.longest.swap(0, Ordering::Relaxed).max(silent);
        let (answers, errors) = (
            self.answers.swap(0, Ordering::Relaxed),
            self.errors.swap(0, Ordering::Relaxed),
        );
        format!("{second},{answers},{errors},{:.1}", longest as f64 / 1e6)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_count_responses_errors_and_stalls() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("series.csv");
        let (series, writer) = TimeSeries::begin(&path).expect("a file");
        std::thread::sleep(Duration::from_millis(2));
        for _ in 0..5 {
            series.record(true);
        }
        series.record(false);
        drop(writer);
        let text = std::fs::read_to_string(&path).expect("the file");
        let rows: Vec<&str> = text.lines().collect();
        assert_eq!(rows[0], "second,answers,errors,longest_stall_ms");
        let counts = rows[1..].iter().fold((0, 0), |(answers, errors), row| {
            let cells: Vec<&str> = row.split(',').collect();
            let number = |at: usize| cells[at].parse::<u64>().expect("a number");
            (answers + number(1), errors + number(2))
        });
        assert_eq!(counts, (5, 1), "{text}");
        let stalls = rows[1..].iter().map(|row| row.rsplit(',').next().expect("four cells"));
        let longest = stalls.map(|cell| cell.parse().expect("a number")).fold(0.0, f64::max);
        assert!(longest >= 2.0, "{text}");
    }
}
