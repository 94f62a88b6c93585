//! Requests a reconfiguration, and reports its progress.
//!
//! The command keeps no state of its own. The nodes report the progress of a change, so running the same command again
//! resumes it. [`control::steps`] decides each step.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use admin_api::reconfigure::{ChangeRequest, ChangeResponse};
use anyhow::{Result, anyhow, bail};
use base::output::printable;
use client::admin::AdminClient;
use client::admin_http::{AdminCredentials, keyspace_of};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use control::steps::{LogProgress, RequestedChange, Step, is_promoted_towards};
use indicatif::ProgressBar;
use quorum::{Configuration, Member};
use serde_json::{Value, json};

use super::membership::{MembershipTracker, StuckKeyspace};
use super::request;
use crate::output::{is_json, print_step_with};
use crate::risk::RiskKind;

/// How often the nodes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// The pause before a rejected change is requested again. Each request polls the keyspaces that it affects.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// After a lost response, how long to watch for the change before requesting it again.
const LOST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Drives one reconfiguration to completion.
pub(crate) struct Reconfiguration<'a> {
    /// The nodes whose status is read.
    pub(crate) polled: &'a Endpoints,
    /// The nodes that may receive the request, which are those given on the command line. Automatically discovered
    /// nodes may reject changes from this machine, and must not receive the admin token.
    pub(crate) targets: &'a Endpoints,
    /// The admin credentials.
    pub(crate) credentials: &'a AdminCredentials,
    /// The accepted risks.
    pub(crate) accept: &'a [RiskKind],
    /// Whether the change ends the survival goal.
    pub(crate) ends_goal: bool,
    /// How long to wait. After that the command fails and leaves the change unfinished.
    pub(crate) timeout: Duration,
}

/// Prints the steps of a change, and remembers which ones it has printed.
struct ProgressReporter {
    bar: ProgressBar,
    chosen: Option<u64>,
    in_force: bool,
    retired: Option<u64>,
    last_wait: String,
    /// Whether the last printed step is `waiting`.
    ends_with_wait: Cell<bool>,
}

/// The members that a change removes or replaces.
struct Departures {
    members: Vec<Member>,
    /// Whether the change also adds a node or a disk.
    adds_members: bool,
}

impl Departures {
    fn new(oldest: &Configuration, goal: &Configuration, removed: &[Member]) -> Departures {
        let is_missing_in =
            |of: &Configuration, member: &Member| of.index_of(member.node, member.incarnation).is_none();
        let mut members = Vec::from_iter(oldest.members().iter().filter(|it| is_missing_in(goal, it)).cloned());
        members.extend(
            removed
                .iter()
                .filter(|member| oldest.member(member.node).is_none())
                .cloned(),
        );
        Departures {
            members,
            adds_members: goal.members().iter().any(|member| is_missing_in(oldest, member)),
        }
    }
}

impl ProgressReporter {
    fn new() -> ProgressReporter {
        let bar = if !is_json() && std::io::stderr().is_terminal() {
            ProgressBar::new_spinner()
        } else {
            ProgressBar::hidden()
        };
        bar.enable_steady_tick(POLL_INTERVAL);
        ProgressReporter {
            bar,
            chosen: None,
            in_force: false,
            retired: None,
            last_wait: String::new(),
            ends_with_wait: Cell::new(false),
        }
    }

    /// Reports a completed step.
    fn step(&self, step: &str, facts: Value, words: &str) {
        self.ends_with_wait.set(step == "waiting");
        self.bar.suspend(|| {
            print_step_with(step, &format!("  {words}"), facts);
            // Flush, so that a process that reads the pipe gets the line immediately.
            let _ = std::io::stdout().flush();
        });
    }

    /// Reports the condition for which the command waits.
    fn waiting(&mut self, what: &str) {
        self.bar.set_message(printable(what));
        let kind = |text: &str| text.split(|c: char| c.is_ascii_digit()).next().unwrap_or("").to_owned();
        // Without a terminal, print each condition once, and not again when only its numbers change.
        if self.bar.is_hidden() && kind(what) != kind(&self.last_wait) {
            self.step("waiting", json!({}), what);
        }
        what.clone_into(&mut self.last_wait);
    }
}

impl Reconfiguration<'_> {
    /// Changes the cluster from `before` to the members and quorum system of `goal`, and returns once the old
    /// configuration is retired. Finally reports which members of the configuration `oldest` have been removed.
    ///
    /// An error says which steps have finished and which have not.
    pub(crate) fn run(&self, before: &Configuration, oldest: &Configuration, goal: &Configuration) -> Result<()> {
        self.run_removing(before, oldest, goal, &[])
    }

    /// Like [`Reconfiguration::run`], and also waits for the nodes in `removed`, which may be left only in keyspaces.
    pub(super) fn run_removing(
        &self,
        before: &Configuration,
        oldest: &Configuration,
        goal: &Configuration,
        removed: &[Member],
    ) -> Result<()> {
        let started_at = Instant::now();
        let departures = Departures::new(oldest, goal, removed);
        let (mut reporter, mut following) = (
            ProgressReporter::new(),
            MembershipTracker::removing(&departures.members),
        );
        let mut change = RequestedChange::new(before, goal, self.ends_goal);
        loop {
            if started_at.elapsed() > self.timeout {
                bail!(
                    "not finished within {:?}; the change is not rolled back, and running the command again resumes it (waiting for: {})",
                    self.timeout,
                    reporter.last_wait
                );
            }

            let live = match ClusterStatus::fetch(self.polled) {
                Ok(live) => live,
                Err(error) => {
                    reporter.waiting(&error.to_string());
                    std::thread::sleep(POLL_INTERVAL);
                    continue;
                }
            };

            match change.advance(&self.log_progress(&live))? {
                Step::AwaitNodes => reporter.waiting("the nodes have not learned of the change yet"),
                Step::AwaitRetirement => {
                    self.report_progress(&live, &mut reporter);
                }
                Step::AwaitLearners(lagging) => reporter.waiting(&describe_lagging(&live, &lagging)),
                Step::Request(configuration) => {
                    if self.request(&live, &configuration, &mut reporter)? {
                        change.on_chosen(configuration);
                    }
                    continue;
                }
                Step::Reached => {
                    if self.report_progress(&live, &mut reporter)
                        && let Some(stuck) = self.poll_keyspaces(&live, &mut following, &mut reporter)
                    {
                        return finish(&reporter, &departures, live.newest(), self.keyspace(), &stuck);
                    }
                }
                Step::Superseded => return finish(&reporter, &departures, change.expected(), self.keyspace(), &[]),
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn log_progress<'a>(&self, live: &'a ClusterStatus) -> LogProgress<'a> {
        let mut lags = BTreeMap::new();
        if let Some(leader) = live.leader() {
            lags.extend(leader.members.iter().map(|it| (it.node, leader.lag_of(it.node))));
        }
        LogProgress {
            newest: live.newest(),
            is_changing: is_changing(live),
            is_default: self.keyspace().is_none(),
            chooser: live.system_chooser(),
            lags,
        }
    }

    /// Returns the keyspace that is changed, unless it is `default`.
    fn keyspace(&self) -> Option<&str> {
        self.polled.endpoints.iter().find_map(|endpoint| keyspace_of(endpoint))
    }

    /// Returns the stuck keyspaces once every keyspace has either adopted the cluster's members or is stuck, and `None`
    /// until then.
    fn poll_keyspaces(
        &self,
        live: &ClusterStatus,
        following: &mut MembershipTracker,
        reporter: &mut ProgressReporter,
    ) -> Option<Vec<StuckKeyspace>> {
        if self.keyspace().is_some() {
            return Some(Vec::new());
        }
        let looked = following.poll(live, &AdminClient::anonymous(self.polled));
        looked
            .inspect_err(|left| reporter.waiting(&format!("keyspaces are updating their members: {left:#}")))
            .ok()
    }

    /// Requests a configuration. Returns true if it was chosen, and false if the request must be repeated.
    fn request(
        &self,
        live: &ClusterStatus,
        configuration: &Configuration,
        reporter: &mut ProgressReporter,
    ) -> Result<bool> {
        let Some(&(endpoint, _)) = request::ranked_targets(live, self.targets).first() else {
            request::check_has_replica(live, self.targets)?;
            reporter.waiting(&format!("no endpoint responds: {}", live.failures.join("; ")));
            std::thread::sleep(POLL_INTERVAL);
            return Ok(false);
        };
        let request = ChangeRequest {
            configuration: configuration.proposal().clone(),
            accept: RiskKind::to_risks(self.accept),
            end_goal: self.ends_goal,
            strict: Default::default(),
            dry_run: false,
        };
        let mut node = AdminClient::new(self.targets, self.credentials).at([endpoint]);
        let response = request::send(&mut node, &request)?;
        let epoch = configuration.epoch();
        match response {
            ChangeResponse::Chosen { epoch, slot, from_slot } => {
                reporter.chosen = Some(epoch);
                reporter.in_force = false;
                let facts = json!({ "epoch": epoch, "slot": slot, "from_slot": from_slot });
                reporter.step(
                    "chosen",
                    facts,
                    &format!("epoch {epoch} is chosen in slot {slot}; it is in force from slot {from_slot} on"),
                );
                Ok(true)
            }
            ChangeResponse::Refused { reason, again: true } => {
                reporter.waiting(&format!("epoch {epoch} has to wait: {reason}"));
                std::thread::sleep(RETRY_INTERVAL);
                Ok(false)
            }
            ChangeResponse::Refused { reason, again: false } => {
                // An earlier request for the same change may have succeeded without its response arriving.
                match ClusterStatus::fetch(self.polled) {
                    Ok(now) if now.newest() == configuration => Ok(true),
                    Ok(now) if is_promoted_towards(live.newest(), now.newest(), configuration) => Ok(false),
                    _ => Err(anyhow!("epoch {epoch} is rejected: {reason}")),
                }
            }
            ChangeResponse::Assessed(_) => {
                bail!("unexpected response from {endpoint}: it has only assessed the change")
            }
            ChangeResponse::Unknown { reason } => {
                reporter.waiting(&format!(
                    "it is not yet known whether epoch {epoch} is chosen: {reason}"
                ));
                self.await_outcome(configuration, reporter)
            }
        }
    }

    /// Polls the nodes after a lost response, and returns whether they report the configuration as chosen before a
    /// timeout. If they do not, it is safe to request the configuration again, because it can be chosen only once (R2).
    fn await_outcome(&self, configuration: &Configuration, reporter: &mut ProgressReporter) -> Result<bool> {
        let started_at = Instant::now();
        while started_at.elapsed() < LOST_RESPONSE_TIMEOUT {
            std::thread::sleep(POLL_INTERVAL);
            if let Ok(live) = ClusterStatus::fetch(self.polled)
                && live.newest() == configuration
            {
                return Ok(true);
            }
            reporter.waiting(&format!(
                "it is not yet known whether epoch {} is chosen",
                configuration.epoch()
            ));
        }
        Ok(false)
    }

    /// Reports the progress of the newest configuration; returns whether the change is complete.
    fn report_progress(&self, live: &ClusterStatus, reporter: &mut ProgressReporter) -> bool {
        let (epoch, from, chosen) = (live.newest().epoch().0, live.newest_from(), live.chosen());
        if reporter.chosen != Some(epoch) {
            reporter.chosen = Some(epoch);
            reporter.in_force = false;
            let facts = json!({ "epoch": epoch, "from_slot": from });
            reporter.step(
                "chosen",
                facts,
                &format!("epoch {epoch} is chosen; it is in force from slot {from} on"),
            );
        }
        if chosen + 1 < from {
            let left = from - chosen - 1;
            reporter.waiting(&format!(
                "epoch {epoch} takes effect after {left} more slots of the log, which the leader fills"
            ));
            return false;
        }
        if !reporter.in_force {
            reporter.in_force = true;
            let facts = json!({ "epoch": epoch, "from_slot": from });
            reporter.step(
                "in_force",
                facts,
                &format!("epoch {epoch} is in force since slot {from}"),
            );
        }
        if is_changing(live) {
            reporter.waiting(&format!(
                "epoch {} is needed until enough disks of epoch {epoch} hold its slots",
                epoch - 1
            ));
            return false;
        }
        if epoch > 1 && reporter.retired.replace(epoch) != Some(epoch) {
            let facts = json!({ "epoch": epoch - 1 });
            let text = format!("the change is complete: only the new configuration (epoch {epoch}) is in use");
            reporter.step("retired", facts, &text);
        }
        true
    }
}

/// Reports the stuck keyspaces, and the nodes that may be switched off.
///
/// Fails if a keyspace still depends on a removed node. A change that adds a node never fails here, because the command
/// must go on to write that node's join document.
fn finish(
    reporter: &ProgressReporter,
    departures: &Departures,
    after: &Configuration,
    keyspace: Option<&str>,
    stuck: &[StuckKeyspace],
) -> Result<()> {
    for StuckKeyspace { name, reason, .. } in stuck {
        let words = format!("WARNING: the keyspace {name} cannot update its members: {reason}");
        reporter.step("keyspace_stuck", json!({ "keyspace": name }), &words);
    }
    let needed: BTreeSet<&str> = stuck.iter().flat_map(|it| &it.leaving).map(String::as_str).collect();
    report_removed_nodes(reporter, &departures.members, after, keyspace, &needed);
    if needed.is_empty() || departures.adds_members {
        if reporter.ends_with_wait.get() {
            reporter.step("done", json!({}), "the change has finished");
        }
        return Ok(());
    }
    let holding = stuck.iter().filter(|stuck| !stuck.leaving.is_empty());
    let holding: Vec<&str> = holding.map(|stuck| stuck.name.as_str()).collect();
    Err(anyhow!(
        "the cluster has changed, but these keyspaces cannot update their members: {}. Take the steps above; each then updates automatically. \
         Until `synod keyspace list` shows no more changes, do not switch off or wipe {}",
        holding.join(", "),
        Vec::from_iter(needed).join(", ")
    ))
}

/// Reports the removed nodes that may be switched off. `needed` names those on which a keyspace still depends.
///
/// A change of one `keyspace` has not checked the other logs, so it speaks only for that keyspace.
fn report_removed_nodes(
    reporter: &ProgressReporter,
    removed: &[Member],
    after: &Configuration,
    keyspace: Option<&str>,
    needed: &BTreeSet<&str>,
) {
    for member in removed {
        if !needed.contains(member.name.as_str()) {
            let facts = json!({ "node": member.node, "incarnation": member.incarnation, "name": member.name });
            let life = match after.member(member.node) {
                Some(_) => format!("the old incarnation {} of ", member.incarnation),
                None => String::new(),
            };
            let node = format!("{life}node {} ({})", member.node, member.name);
            let (step, words) = match keyspace {
                Some(name) => ("left_keyspace", format!("the keyspace {name} no longer needs {node}")),
                None => ("may_switch_off", format!("{node} may be switched off")),
            };
            reporter.step(step, facts, &words);
        }
    }
}

/// Returns whether the previous configuration is still needed. The leader's status decides. Without a leader, the
/// result is true only if all responding nodes say so.
fn is_changing(live: &ClusterStatus) -> bool {
    match live.leader() {
        Some(leader) => leader.is_changing(),
        None => live.nodes.iter().all(|(_, status)| status.is_changing()),
    }
}

/// Describes the learners for which a promotion waits.
fn describe_lagging(live: &ClusterStatus, lagging: &[(Member, Option<u64>)]) -> String {
    let learners = lagging.iter().map(|(member, lag)| match lag {
        Some(slots) => format!("{} is {slots} slots behind", member.name),
        None => live.most_current().wait_advice(member.node),
    });
    format!("learners are catching up: {}", Vec::from_iter(learners).join(", "))
}
