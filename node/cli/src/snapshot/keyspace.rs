//! `synod snapshot restore --keyspace`: proposes a backup to the log of a keyspace, step by step.

use std::path::Path;
use std::time::{Duration, Instant};

use archive::{Facts, Steps};
use clap::Args;
use client::survey::get::{Operator, fetch, in_keyspace, parted, post};
use server::http::copy::{PATH, Proposed, Reached, Terms};
use settings::keyspace::{DEFAULT, check_name};
use storage::machine::{CopyChange, CopyStep};

use super::bar;
use crate::keyspace::{Wanted, Whom};
use crate::quorum::danger::Accepted;

/// Timeout for the answer to one step, beyond the node's own timeout.
const ANSWER: Duration = Duration::from_secs(30);

/// For how long a step is repeated: a new keyspace needs its first leader, and leaders may change.
const PATIENCE: Duration = Duration::from_secs(60);

/// Pause after all nodes have refused a step for now.
const PAUSE: Duration = Duration::from_millis(200);

/// The running cluster, and the keyspace as it is to be created.
#[derive(Debug, Args)]
pub(super) struct Target {
    /// The region where a new keyspace is led [default: where `default` is led]
    #[arg(long, value_name = "REGION", conflicts_with = "settings")]
    home: Option<String>,
    /// Its quorum system [default: as for `synod keyspace create`]
    #[arg(long, value_name = "SYSTEM", conflicts_with = "settings")]
    system: Option<String>,
    /// Accepts a risk of that system; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum, conflicts_with = "settings")]
    accept: Vec<Accepted>,
    #[command(flatten)]
    whom: Whom,
}

impl Target {
    /// Restores `file` into the keyspace `name`, with its revision raised by `bump`.
    pub(super) fn restore(&self, name: &str, file: &Path, bump: u64) -> Result<Facts, String> {
        let Whom { operator, nodes } = &self.whom;
        nodes.trust.rule();
        if name != DEFAULT {
            check_name(name)?;
        }
        let endpoints = nodes.endpoints.iter().map(|endpoint| in_keyspace(endpoint, name));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
        // The whole file is checked before anything changes.
        let steps = Steps::check(file, bump, terms(&endpoints, nodes.timeout)?.max_request_bytes)?;
        let wanted = Wanted {
            name,
            home: self.home.as_deref(),
            system: self.system.as_deref(),
            accept: &self.accept,
            for_restore: true,
            ..Wanted::default()
        };
        if name != DEFAULT {
            wanted.create(&self.whom)?;
        }
        let sender = Sender {
            name,
            endpoints,
            operator,
            source: steps.source,
        };
        sender.send_all(&steps)?;
        Ok(steps.restored())
    }
}

/// The cluster's terms, from the first node that can restore.
fn terms(endpoints: &[String], timeout: Duration) -> Result<Terms, String> {
    let mut reasons = Vec::new();
    for (node, _) in endpoints.iter().map(|endpoint| parted(endpoint)) {
        reasons.push(match fetch(node, PATH, timeout) {
            Ok((200, text)) => return serde_json::from_str(&text).map_err(|error| format!("{node}: {error}")),
            Ok((404, text)) if text.is_empty() => {
                format!("{node} is of an older build, which cannot restore into a keyspace: upgrade every node first")
            }
            Ok((_, text)) => format!("{node}: {}", text.trim()),
            Err(reason) => reason,
        });
    }
    Err(reasons.join("; "))
}

struct Sender<'s> {
    name: &'s str,
    /// The first is the one that answered last.
    endpoints: Vec<String>,
    operator: &'s Operator,
    source: u64,
}

impl Sender<'_> {
    fn send_all(mut self, steps: &Steps) -> Result<(), String> {
        let mut reached = self.send(steps.begin())?;
        if reached.open {
            eprintln!("{} was restored from this file already", self.name);
            return Ok(());
        }
        let bar = bar("{bar:24} {human_pos} of {human_len} versions");
        bar.set_length(steps.inventory.versions);
        let sent = steps.rest(&mut |step| {
            // An earlier or a second command may have sent it.
            let is_known = match &step {
                CopyStep::Page { after, versions } => after + versions.len() as u64 <= reached.versions,
                _ => reached.open,
            };
            if !is_known {
                reached = self.send(step)?;
                bar.set_position(reached.versions);
            }
            Ok(())
        });
        bar.finish_and_clear();
        sent.inspect(|()| eprintln!("{} is restored, and serves clients", self.name))
    }

    /// Repeats a step at one node after the other, until it is done or refused for good.
    fn send(&mut self, step: CopyStep) -> Result<Reached, String> {
        let (name, source) = (self.name, self.source);
        let json = serde_json::to_string(&Proposed::of(CopyChange { source, step })).expect("a text is JSON");
        let begun = Instant::now();
        loop {
            let mut reasons = Vec::new();
            for _ in 0..self.endpoints.len() {
                let endpoint = &self.endpoints[0];
                reasons.push(match post(endpoint, PATH, &json, self.operator, ANSWER) {
                    Ok((200, text)) => match serde_json::from_str(&text) {
                        Ok(reached) => return Ok(reached),
                        Err(error) => format!("{endpoint}: {error}"),
                    },
                    // A node may not have opened a new keyspace yet.
                    Ok((404 | 500.., text)) => format!("{endpoint}: {}", text.trim()),
                    Ok((_, text)) => return Err(format!("{name}: {}", text.trim().replace("NAME", name))),
                    Err(reason) => reason,
                });
                self.endpoints.rotate_left(1);
            }
            if begun.elapsed() > PATIENCE {
                let reasons = reasons.join("; ");
                return Err(format!(
                    "{name} is not restored yet, and the same command goes on with it: {reasons}"
                ));
            }
            std::thread::sleep(PAUSE);
        }
    }
}
