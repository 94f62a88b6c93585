//! Prints the status lines of a migration: its progress, its clients, and what the administrator should do next.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::{Value, json};
use status::MigrationStatus;

use super::MigrationMode;
use super::replicator::Replicator;
use crate::output::{is_json, print_step_with};

/// How often the status is printed. The first interval applies on a terminal, where the status is redrawn in place.
/// Without a terminal, the second applies while data is being copied or compared, and the third while the keyspace is
/// in sync.
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);
const BUSY_REPORT_INTERVAL: Duration = Duration::from_secs(10);
const IDLE_REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// An error is shown only once it has lasted this long.
const ERROR_DISPLAY_DELAY: Duration = Duration::from_secs(2);

/// The maximum number of clients to list.
const MAX_LISTED_CLIENTS: usize = 12;

pub(super) struct StatusDisplay<'a> {
    aim: MigrationMode,
    /// The clients that have recently contacted the keyspace. Another thread updates the set.
    clients: &'a Mutex<BTreeSet<IpAddr>>,
    terminal: Option<ProgressBar>,
    /// When the status was last printed, and its content without numbers and times.
    shown: Option<(Instant, String)>,
}

/// Prints a status line. In JSON, its label is the step.
pub(super) fn print_line(label: &str, text: &str) {
    print_line_with(label, text, json!({}));
}

/// Like [`print_line`], with further fields in the JSON.
pub(super) fn print_line_with(label: &str, text: &str, fields: Value) {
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

pub(super) fn format_clients(clients: &BTreeSet<IpAddr>) -> String {
    let mut named: Vec<String> = clients
        .iter()
        .take(MAX_LISTED_CLIENTS)
        .map(ToString::to_string)
        .collect();
    named.extend(
        (clients.len() > MAX_LISTED_CLIENTS).then(|| format!("and {} more", clients.len() - MAX_LISTED_CLIENTS)),
    );
    named.join(", ")
}

impl<'a> StatusDisplay<'a> {
    pub(super) fn new(aim: MigrationMode, clients: &'a Mutex<BTreeSet<IpAddr>>) -> StatusDisplay<'a> {
        let terminal = (std::io::stdout().is_terminal() && !is_json()).then(|| {
            let style = ProgressStyle::with_template("{msg}").expect("the template is valid");
            ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout()).with_style(style)
        });
        StatusDisplay {
            aim,
            clients,
            terminal,
            shown: None,
        }
    }

    pub(super) fn show(&mut self, follower: &Replicator<'_>) {
        let (mirror, name) = (&follower.mirror, follower.sender.name);
        let clients = match self.clients.lock().map(|clients| format_clients(&clients)) {
            Ok(clients) if !clients.is_empty() => format!("at {name}: {clients}"),
            _ => format!("none has called {name} in the last minute"),
        };
        let error = follower
            .last_error
            .as_ref()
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
        let copy = progress(follower);
        if let Some(terminal) = &self.terminal {
            return terminal
                .set_message([line("copy", &copy), line("clients", &clients), line("next", &next)].join("\n"));
        }
        let fields = json!({
            "open": false,
            "revision": follower.revision,
            "source_revision": follower.source_revision,
            "keys": mirror.keys,
            "equal": mirror.equal.is_some(),
        });
        print_line_with("copy", &copy, fields);
        print_line("clients", &clients);
        print_line("next", &next);
    }

    /// Clears the status, so that other output can follow.
    pub(super) fn clear(&mut self) {
        if let Some(terminal) = &self.terminal {
            terminal.set_message("");
        }
        self.shown = None;
    }
}

fn progress(follower: &Replicator<'_>) -> String {
    let (mirror, revision) = (&follower.mirror, HumanCount(follower.revision.cast_unsigned()));
    let place = match follower.source_revision - follower.revision {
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
            HumanCount(follower.rounds.total.max(mirror.keys))
        ),
    }
}
