//! Requests a change of configuration, and reports its steps.
//!
//! This process keeps no state of its own. The nodes report the progress of a change, so the
//! same command, started again, continues from there.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use client::survey::get::{Operator, parted, post};
use indicatif::ProgressBar;
use quorum::{Configuration, Member};
use serde_json::{Value, json};
use server::http::reconfigure::{ChangeRequest, Said};
use status::NodeStatus;

use super::danger::Accepted;
use super::live::{Endpoints, Live};
use crate::Format;
use crate::keyspace::{Following, Stuck};

/// Interval of requests to the nodes.
const POLL: Duration = Duration::from_millis(150);
/// Extra time for a node's answer, beyond the node's own timeout.
const ANSWER: Duration = Duration::from_secs(15);
/// After a lost answer, time to look for the change before it is requested again.
const SETTLING: Duration = Duration::from_secs(3);

/// Options of a change.
pub(crate) struct Way<'a> {
    /// The nodes whose status is read.
    pub(crate) whom: &'a Endpoints,
    /// The nodes that get the request: others may refuse changes from here, and must not receive the operators' token.
    pub(crate) named: &'a Endpoints,
    /// The origin.
    pub(crate) operator: &'a Operator,
    /// The accepted risks.
    pub(crate) accept: &'a [Accepted],
    /// Maximum time to wait; after that the change stays unfinished.
    pub(crate) patience: Duration,
    /// The output format.
    pub(crate) output: Format,
}

/// The steps that have been reported.
struct Reported {
    output: Format,
    bar: ProgressBar,
    chosen: Option<u64>,
    in_force: bool,
    retired: Option<u64>,
    last_wait: String,
}

/// The next step.
enum Next {
    /// Request this configuration.
    Ask(Configuration),
    /// Wait for this condition.
    Wait(String),
}

impl Reported {
    fn new(output: Format) -> Reported {
        let bar = if output == Format::Table && std::io::stderr().is_terminal() {
            ProgressBar::new_spinner()
        } else {
            ProgressBar::hidden()
        };
        bar.enable_steady_tick(POLL);
        Reported {
            output,
            bar,
            chosen: None,
            in_force: false,
            retired: None,
            last_wait: String::new(),
        }
    }

    /// A step is done.
    fn step(&self, step: &str, facts: Value, words: &str) {
        self.bar.suspend(|| {
            match self.output {
                Format::Table => println!("  {words}"),
                Format::Json => {
                    let mut line = json!({ "step": step, "text": words });
                    if let (Some(line), Value::Object(facts)) = (line.as_object_mut(), facts) {
                        line.extend(facts);
                    }
                    println!("{line}");
                }
            }
            // Flushed, so that the reader of a pipe gets the line now.
            let _ = std::io::stdout().flush();
        });
    }

    /// Reports the condition for which the command waits.
    fn waiting(&mut self, what: &str) {
        self.bar.set_message(what.to_owned());
        let kind = |text: &str| text.split(|c: char| c.is_ascii_digit()).next().unwrap_or("").to_owned();
        // Without a terminal, once for each condition, not for each change of its numbers.
        if self.bar.is_hidden() && kind(what) != kind(&self.last_wait) {
            self.step("waiting", json!({}), what);
        }
        what.clone_into(&mut self.last_wait);
    }
}

impl Way<'_> {
    /// Changes `before` to members and quorum system of `goal`, and returns when the old configuration is retired. Says who has left
    /// since `oldest`.
    ///
    /// The error is a sentence about finished and unfinished steps.
    pub(crate) fn go(
        &self,
        before: &Configuration,
        oldest: &Configuration,
        goal: &Configuration,
    ) -> Result<(), String> {
        let begun = Instant::now();
        let (mut told, mut following) = (Reported::new(self.output), Following::default());
        let mut expected = before.clone();
        // The last request: it may be chosen long after its answer was lost.
        let mut asked: Option<Configuration> = None;
        loop {
            if begun.elapsed() > self.patience {
                return Err(format!(
                    "not finished within {:?}; the change is not undone, and the same command continues it (now: {})",
                    self.patience, told.last_wait
                ));
            }
            match Live::ask(self.whom).map_err(String::from) {
                Err(reason) => told.waiting(&reason),
                Ok(live) if live.newest().epoch() < expected.epoch() => {
                    told.waiting("the nodes asked do not know of it yet")
                }
                Ok(live) if asked.as_ref() == Some(live.newest()) => {
                    expected = live.newest().clone();
                    asked = None;
                    continue;
                }
                // A keyspace's leader makes its next change as soon as this one is done.
                Ok(live) if live.newest() != &expected && expected.is_same(goal) && self.is_about_a_keyspace() => {
                    return conclude(&told, oldest, &expected, &[]);
                }
                Ok(live) if live.newest() != &expected => {
                    return Err(format!(
                        "another operator has changed the configuration meanwhile: it is now epoch {} ({}). See `synod member list`, \
                         and repeat the command if it is still wanted",
                        live.newest().epoch(),
                        live.newest().spec()
                    ));
                }
                Ok(live) if live.newest().is_same(goal) => {
                    if self.watch(&live, &mut told)
                        && let Some(stuck) = self.keyspaces_follow(&live, &mut following, &mut told)
                    {
                        return conclude(&told, oldest, live.newest(), &stuck);
                    }
                }
                Ok(live) if is_changing(&live) => {
                    self.watch(&live, &mut told);
                }
                Ok(live) => match next(&live, goal)? {
                    Next::Wait(what) => told.waiting(&what),
                    Next::Ask(configuration) => {
                        asked = Some(configuration.clone());
                        if self.ask(&live, &configuration, &mut told)? {
                            expected = configuration;
                        }
                        continue;
                    }
                },
            }
            std::thread::sleep(POLL);
        }
    }

    fn is_about_a_keyspace(&self) -> bool {
        let mut endpoints = self.whom.endpoints.iter();
        endpoints.any(|endpoint| !parted(endpoint).1.is_empty())
    }

    /// Once the members of every keyspace are those of the cluster, or cannot become so: the keyspaces that cannot.
    fn keyspaces_follow(&self, live: &Live, following: &mut Following, told: &mut Reported) -> Option<Vec<Stuck>> {
        if self.is_about_a_keyspace() {
            return Some(Vec::new());
        }
        let looked = following.look(live, self.whom.timeout);
        looked
            .inspect_err(|left| told.waiting(&format!("the keyspaces follow: {left}")))
            .ok()
    }

    /// Requests a configuration. Returns whether it may be chosen; if not, request it again.
    fn ask(&self, live: &Live, configuration: &Configuration, told: &mut Reported) -> Result<bool, String> {
        let leader = live.leader().map(|status| status.node);
        let leads = |status: &NodeStatus| Some(status.node) == leader;
        let named = || {
            live.nodes
                .iter()
                .filter(|(endpoint, _)| self.named.endpoints.contains(endpoint))
        };
        let whom = named().find(|(_, status)| leads(status)).or(named().next());
        let Some((endpoint, _)) = whom else {
            told.waiting(&format!("no endpoint answers: {}", live.silent.join("; ")));
            std::thread::sleep(POLL);
            return Ok(false);
        };
        let wish = ChangeRequest {
            configuration: configuration.proposal().clone(),
            accept: Accepted::to_nodes(self.accept),
        };
        let wish = serde_json::to_string(&wish).map_err(|error| error.to_string())?;
        let answer = match post(endpoint, "/v1/reconfigure", &wish, self.operator, ANSWER).map_err(String::from) {
            Ok((_, body)) => {
                serde_json::from_str::<Said>(&body).map_err(|_| format!("{endpoint} answers: {}", body.trim()))?
            }
            Err(reason) => Said::Unknown { reason },
        };
        let epoch = configuration.epoch();
        match answer {
            Said::Chosen { epoch, slot, from_slot } => {
                told.chosen = Some(epoch);
                told.in_force = false;
                let facts = json!({ "epoch": epoch, "slot": slot, "from_slot": from_slot });
                told.step(
                    "chosen",
                    facts,
                    &format!("epoch {epoch} is chosen in slot {slot}; it is in force from slot {from_slot} on"),
                );
                Ok(true)
            }
            Said::Refused { reason, again: true } => {
                told.waiting(&format!("epoch {epoch} has to wait: {reason}"));
                std::thread::sleep(POLL);
                Ok(false)
            }
            Said::Refused { reason, again: false } => {
                // An earlier request for the same change may have succeeded, and its answer may be lost.
                let live = Live::ask(self.whom);
                if live.is_ok_and(|live| live.newest() == configuration) {
                    Ok(true)
                } else {
                    Err(format!("epoch {epoch} is refused: {reason}"))
                }
            }
            Said::Unknown { reason } => {
                told.waiting(&format!("whether epoch {epoch} is chosen is not known yet: {reason}"));
                self.settle(configuration, told)
            }
        }
    }

    /// After a lost answer: whether the configuration was chosen, as far as the nodes' status shows in time. If not, it may
    /// be requested again, because it can be chosen only once (R2).
    fn settle(&self, configuration: &Configuration, told: &mut Reported) -> Result<bool, String> {
        let begun = Instant::now();
        while begun.elapsed() < SETTLING {
            std::thread::sleep(POLL);
            if let Ok(live) = Live::ask(self.whom)
                && live.newest() == configuration
            {
                return Ok(true);
            }
            told.waiting(&format!(
                "whether epoch {} is chosen is not known yet",
                configuration.epoch()
            ));
        }
        Ok(false)
    }

    /// Reports the progress of the newest configuration; returns whether the change is complete.
    fn watch(&self, live: &Live, told: &mut Reported) -> bool {
        let (epoch, from, chosen) = (live.newest().epoch().0, live.newest_from(), live.chosen());
        if told.chosen != Some(epoch) {
            told.chosen = Some(epoch);
            told.in_force = false;
            let facts = json!({ "epoch": epoch, "from_slot": from });
            told.step(
                "chosen",
                facts,
                &format!("epoch {epoch} is chosen; it is in force from slot {from} on"),
            );
        }
        if chosen + 1 < from {
            let left = from - chosen - 1;
            told.waiting(&format!(
                "epoch {epoch} takes effect after {left} more slots of the log, which the leader fills"
            ));
            return false;
        }
        if !told.in_force {
            told.in_force = true;
            let facts = json!({ "epoch": epoch, "from_slot": from });
            told.step(
                "in_force",
                facts,
                &format!("epoch {epoch} is in force since slot {from}"),
            );
        }
        if is_changing(live) {
            told.waiting(&format!(
                "epoch {} is needed until enough disks of epoch {epoch} hold its slots",
                epoch - 1
            ));
            return false;
        }
        if epoch > 1 && told.retired.replace(epoch) != Some(epoch) {
            let facts = json!({ "epoch": epoch - 1 });
            told.step("retired", facts, &format!("epoch {} is retired", epoch - 1));
        }
        true
    }
}

/// Names the keyspaces that cannot follow, and the nodes that may be switched off. Fails if a keyspace still counts on a node that has
/// left, unless the change takes in a node: the command must go on, and write the document with which that one starts.
fn conclude(told: &Reported, before: &Configuration, after: &Configuration, stuck: &[Stuck]) -> Result<(), String> {
    for Stuck { name, reason, .. } in stuck {
        let words = format!("WARNING: the keyspace {name} cannot follow: {reason}");
        told.step("keyspace_stuck", json!({ "keyspace": name }), &words);
    }
    let needed: BTreeSet<&str> = stuck.iter().flat_map(|it| &it.leaving).map(String::as_str).collect();
    tell_who_left(told, before, after, &needed);
    let is_new = |member: &Member| before.index_of(member.node, member.incarnation).is_none();
    if needed.is_empty() || after.members().iter().any(is_new) {
        return Ok(());
    }
    let holding = stuck.iter().filter(|stuck| !stuck.leaving.is_empty());
    let holding: Vec<&str> = holding.map(|stuck| stuck.name.as_str()).collect();
    Err(format!(
        "the cluster has changed, but these keyspaces cannot follow: {}. Take the steps above; each then follows by itself. \
         Until `synod keyspace list` shows no more changes, do not switch off or wipe {}",
        holding.join(", "),
        Vec::from_iter(needed).join(", ")
    ))
}

/// `needed` are the names of nodes on which a keyspace still counts.
fn tell_who_left(told: &Reported, before: &Configuration, after: &Configuration, needed: &BTreeSet<&str>) {
    for member in before.members() {
        if after.index_of(member.node, member.incarnation).is_none() && !needed.contains(member.name.as_str()) {
            let facts = json!({ "node": member.node, "incarnation": member.incarnation, "name": member.name });
            let life = match after.member(member.node) {
                Some(_) => format!("the earlier life (incarnation {}) of ", member.incarnation),
                None => String::new(),
            };
            let words = format!("{life}node {} ({}) may be switched off", member.node, member.name);
            told.step("may_switch_off", facts, &words);
        }
    }
}

/// Whether the previous configuration is still needed, according to the leader or, without one, to all nodes that answered.
fn is_changing(live: &Live) -> bool {
    match live.leader() {
        Some(leader) => leader.is_changing(),
        None => live.nodes.iter().all(|(_, status)| status.is_changing()),
    }
}

/// The next configuration towards `goal`, or the condition for it.
fn next(live: &Live, goal: &Configuration) -> Result<Next, String> {
    let newest = live.newest();
    let next = newest.towards(goal).map_err(|faults| faults.to_string())?;
    if let Some(leader) = live.leader() {
        let voters = next.new_voters(newest).into_iter();
        let late: Vec<String> = voters.filter_map(|member| lag(leader, newest, member)).collect();
        if !late.is_empty() {
            return Ok(Next::Wait(format!("learners catch up: {}", late.join(", "))));
        }
    }
    Ok(Next::Ask(next))
}

/// The lag of a learner behind its leader, if it is more than a window.
fn lag(leader: &NodeStatus, newest: &Configuration, member: &Member) -> Option<String> {
    newest.index_of(member.node, member.incarnation)?;
    leader.member(member.node.0)?;
    match leader.ahead_of(member.node.0) {
        Some(behind) if behind <= newest.alpha() => None,
        Some(behind) => Some(format!("{} is {behind} slots behind", member.name)),
        None => Some(leader.awaiting(member.node.0)),
    }
}
