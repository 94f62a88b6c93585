//! A one-line progress bar, shown only on a terminal.

use std::ops::Range;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use super::report::RunReport;

pub(super) struct SeedProgressBar {
    bar: ProgressBar,
    limit: Option<Duration>,
}

impl SeedProgressBar {
    /// Creates a progress bar that counts seeds, or seconds if there is a time limit.
    pub(super) fn new(seeds: &Range<u64>, limit: Option<Duration>) -> SeedProgressBar {
        let (length, unit) = match limit {
            Some(limit) => (limit.as_secs(), "s"),
            None => (seeds.end - seeds.start, "seeds"),
        };
        let style = ProgressStyle::with_template(&format!("{{bar:24}} {{pos}}/{{len}} {unit}  {{msg}}"));
        let bar = ProgressBar::new(length);
        if let Ok(style) = style {
            bar.set_style(style);
        }
        SeedProgressBar { bar, limit }
    }

    pub(super) fn update(&self, total: &RunReport, seed: u64, elapsed: Duration) {
        let done = match self.limit {
            Some(limit) => elapsed.min(limit).as_secs(),
            None => self.bar.position() + 1,
        };
        self.bar.set_position(done);
        let rate = total.events as f64 / elapsed.as_secs_f64().max(0.001);
        self.bar.set_message(format!(
            "seed {seed}, {} events, {rate:.0}/s, {} failed",
            total.events,
            total.failures()
        ));
    }

    pub(super) fn set_message(&self, what: &'static str) {
        self.bar.set_message(what);
        self.bar.tick();
    }

    /// Hides the progress bar while `print` runs.
    pub(super) fn suspend(&self, print: impl FnOnce()) {
        self.bar.suspend(print);
    }

    pub(super) fn clear(&self) {
        self.bar.finish_and_clear();
    }
}
