//! Prints the status lines of a migration: its progress, its clients, and what the administrator should do next.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use base::text::escape_line;
use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};
use migration::{MigrationMode, Progress, ProgressDisplay, Reporter, format_clients};
use serde_json::{Value, json};
use status::MigrationStatus;

use crate::output::{is_json, print_step, print_step_with};

/// How often the status is printed. The first interval applies on a terminal, where the status is redrawn in place.
/// Without a terminal, the second applies while data is being copied or compared, and the third while the keyspace is
/// in sync.
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);
const BUSY_REPORT_INTERVAL: Duration = Duration::from_secs(10);
const IDLE_REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// An error is shown only once it has lasted this long.
const ERROR_DISPLAY_DELAY: Duration = Duration::from_secs(2);

/// Prints the messages of a migration in this mode.
pub(super) struct ConsoleReporter(pub(super) MigrationMode);

impl Reporter for ConsoleReporter {
    fn line_with(&self, label: &str, text: &str, fields: Value) {
        print_line(label, text, fields);
    }

    fn note(&self, text: &str) {
        eprintln!("{text}");
    }

    fn on_fenced(&self) {
        print_step("fenced", "the old etcd is blocked");
    }

    fn start_progress(&self) -> Box<dyn ProgressDisplay> {
        Box::new(StatusDisplay::new(self.0))
    }

    fn is_closed(&self) -> bool {
        base::output::is_stdout_closed()
    }
}

struct StatusDisplay {
    aim: MigrationMode,
    terminal: Option<ProgressBar>,
    /// When the status was last printed, and its content without numbers and times.
    shown: Option<(Instant, String)>,
}

/// Prints a status line. In JSON, its label is the step, and it also has `fields`.
fn print_line(label: &str, text: &str, fields: Value) {
    if is_json() {
        print_step_with(&label.replace(' ', "_"), text, fields);
    } else {
        println!("{}", line(label, text));
    }
}

/// Formats a status line with its label.
fn line(label: &str, text: &str) -> String {
    format!("{label:<10} {text}")
}

impl StatusDisplay {
    fn new(aim: MigrationMode) -> StatusDisplay {
        let terminal = (std::io::stdout().is_terminal() && !is_json()).then(|| {
            let style = ProgressStyle::with_template("{msg}").expect("the template is valid");
            ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout()).with_style(style)
        });
        StatusDisplay {
            aim,
            terminal,
            shown: None,
        }
    }
}

impl ProgressDisplay for StatusDisplay {
    fn show(&mut self, progress: &Progress<'_>) {
        let (mirror, name) = (progress.mirror, progress.keyspace);
        let clients = if progress.clients.is_empty() {
            format!("none has called {name} in the last minute")
        } else {
            format!("at {name}: {}", format_clients(progress.clients))
        };
        let error = progress
            .last_error
            .filter(|(_, since)| since.elapsed() > ERROR_DISPLAY_DELAY);
        let next = match (error, self.aim, mirror.equal) {
            (Some((reason, _)), ..) => format!("retrying until this error is resolved: {reason}"),
            (_, MigrationMode::Switch, _) => "the switch, as soon as the copy is ready".to_owned(),
            (_, MigrationMode::Trial, _) => format!("{name} opens for the trial, as soon as the copy is ready"),
            (_, _, None) => "keep this command running; if it stops, run it again to resume".to_owned(),
            (_, _, Some(_)) => {
                format!(
                    "1. add the address of {name} to the endpoints of all clients   2. run this command with --switch"
                )
            }
        };
        let gist = format!(
            "{clients} {next} {} {}",
            mirror.equal.is_some(),
            mirror.unfilled.is_some()
        );
        let interval = match (&self.terminal, mirror.equal) {
            (Some(_), _) => REDRAW_INTERVAL,
            (None, None) => BUSY_REPORT_INTERVAL,
            (None, Some(_)) => IDLE_REPORT_INTERVAL,
        };
        if matches!(&self.shown, Some((time, message)) if *message == gist && time.elapsed() < interval) {
            return;
        }
        self.shown = Some((Instant::now(), gist));
        let copy = format_progress(progress);
        if let Some(terminal) = &self.terminal {
            let lines = [line("copy", &copy), line("clients", &clients), line("next", &next)];
            return terminal.set_message(lines.map(|line| escape_line(&line)).join("\n"));
        }
        let fields = json!({
            "open": false,
            "revision": progress.revision,
            "source_revision": progress.source_revision,
            "keys": mirror.keys,
            "equal": mirror.equal.is_some(),
        });
        print_line("copy", &copy, fields);
        print_line("clients", &clients, json!({}));
        print_line("next", &next, json!({}));
    }

    fn clear(&mut self) {
        if let Some(terminal) = &self.terminal {
            terminal.set_message("");
        }
        self.shown = None;
    }
}

fn format_progress(progress: &Progress<'_>) -> String {
    let (mirror, revision) = (progress.mirror, HumanCount(progress.revision.cast_unsigned()));
    let place = match progress.source_revision - progress.revision {
        ..=0 => format!("in sync at revision {revision}"),
        behind => format!("at revision {revision}, {} behind", HumanCount(behind.cast_unsigned())),
    };
    let (keys, passed) = (HumanCount(mirror.keys), HumanCount(mirror.round.keys));
    match mirror.equal {
        Some(time) => format!(
            "{place}; all {keys} keys compared {} ago: equal",
            MigrationStatus::age(time)
        ),
        None if mirror.unfilled.is_none() => format!("{place}; {passed} of {keys} keys compared"),
        None => format!(
            "{place}; {keys} of {} keys copied",
            HumanCount(progress.source_keys.max(mirror.keys))
        ),
    }
}
