//! Shows the progress of a restore or verification on standard error.

use std::time::{Duration, Instant};

use archive::Progress;
use base::space::ByteSize;
use base::text::escape_line;
use indicatif::ProgressBar;

use crate::output::progress_bar;

/// Without a terminal, a line is printed this often.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// A progress bar for one keyspace, which disappears when it is dropped.
pub(super) struct ProgressDisplay<'k> {
    keyspace: &'k str,
    bar: ProgressBar,
    printed: Instant,
}

impl<'k> ProgressDisplay<'k> {
    pub(super) fn new(keyspace: &'k str) -> ProgressDisplay<'k> {
        ProgressDisplay {
            keyspace,
            bar: progress_bar("{bar:24} {msg}"),
            printed: Instant::now(),
        }
    }

    pub(super) fn show(&mut self, progress: Progress<'_>) {
        let keyspace = self.keyspace;
        let part = |verb: &str, done: u64, total: u64| {
            self.bar.set_length(total);
            self.bar.set_position(done);
            format!("{keyspace}: {verb} {} of {}", ByteSize(done), ByteSize(total))
        };
        let text = match progress {
            Progress::Checking { done, total } => part("checked", done, total),
            Progress::Replaying { done, total } => part("replayed", done, total),
            Progress::Writing(bytes) => format!("{keyspace}: wrote {}", ByteSize(bytes)),
            Progress::Avoiding(error) => {
                let warn = || eprintln!("warning: {error}. Trying other objects with the same slots");
                return self.bar.suspend(warn);
            }
        };
        if self.bar.is_hidden() && self.printed.elapsed() >= LINE_INTERVAL {
            self.printed = Instant::now();
            eprintln!("{text}");
        }
        self.bar.set_message(escape_line(&text));
    }
}

impl Drop for ProgressDisplay<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
