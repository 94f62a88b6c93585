//! Runs a command as a careful administrator would: accepts some of the risks that a refusal names, follows its advice,
//! and repeats the command until it succeeds or is clearly refused.

use std::fs;
use std::time::{Duration, Instant};

use admin_api::recovery::RecoverResponse;
use anyhow::Context;
use tokio::time::sleep;

use super::advice::{DISTURBANCE_TIMEOUT, MAX_ADVICE, TIMEOUT};
use super::command::{CommandLine, Reply};
use super::schedule::Disturbance;
use super::{DrillResult, Lifetime};
use crate::key_history::Violation;

const COMMANDS_PARSE: &str = "the commands of the manual and of advice are valid";
const COMMANDS_END: &str = "a procedure of the manual succeeds, or is refused for a risk or by its dry run";

/// The risks that leave every keyspace able to survive the loss of a node.
pub(super) const SITE_RISKS: [&str; 4] = ["one-zone", "one-region", "one-zone-stops", "one-region-stops"];
const NODE_RISKS: [&str; 2] = ["one-node-stops", "one-disk"];
/// The share of the optional commands for which the risks of zones and regions are acceptable, per mille.
const ACCEPTED_PER_MILLE: u32 = 700;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The assumed duration of a command that has not run yet.
const TYPICAL_DURATION: Duration = Duration::from_millis(300);

/// The commands that have `--dry-run`, and may be refused.
const ASSESSED: [&str; 9] = [
    "member promote",
    "member demote",
    "member remove",
    "member replace",
    "member update",
    "quorum apply",
    "keyspace create",
    "keyspace goal",
    "keyspace place",
];

/// The commands that the manual forbids to repeat once they have succeeded, or whose repetition is a new request.
const NOT_REPEATABLE: [&str; 7] = [
    "backup rollback",
    "backup restore",
    "member update",
    "member replace",
    "member join",
    "certs client",
    "token create",
];

impl Lifetime {
    /// Runs a command that changes nothing.
    pub(super) async fn query(&self, line: &str) -> DrillResult<Reply> {
        Ok(self.deployment.synod(&CommandLine::parse(line), TIMEOUT).await?)
    }

    /// Runs a command once, and updates the models if it succeeds.
    pub(super) async fn execute(&mut self, line: &CommandLine, limit: Duration) -> DrillResult<Reply> {
        let begun = Instant::now();
        let reply = self.deployment.synod(line, limit).await?;
        self.log(&format!("  {line}: {}", reply.describe()));
        self.history.note(&reply.stdout);
        if reply.code == Some(2) && reply.stderr.starts_with("error:") {
            return Err(Violation::new(COMMANDS_PARSE, format!("{line}: {}", reply.describe())).into());
        }
        // A command that is killed or times out may still take effect.
        let is_refused = !reply.is_success() && !reply.risks().is_empty();
        if !line.has("--dry-run") && !is_refused {
            self.announce_risks(&reply.warned_risks());
        }
        if reply.is_success() && !line.has("--dry-run") {
            self.durations.insert(line.name(), begun.elapsed());
            self.intent.apply(line);
            self.apply_output(line, &reply).await?;
        }
        Ok(reply)
    }

    /// Does what the output of a successful command says.
    async fn apply_output(&mut self, line: &CommandLine, reply: &Reply) -> DrillResult {
        match line.words()[..] {
            ["token", "create", name] => {
                let file = self.deployment.directory.join(format!("{name}.token"));
                fs::write(file, reply.json()["secret"].as_str().unwrap_or_default()).context("cannot save a token")?;
                self.intent.tokens.insert(name.to_owned(), true);
            }
            ["certs", command] => {
                if command == "rotate-ca" {
                    self.intent.trusts_two_cas = reply.json()["step"] != 3;
                }
                self.install_certificates()?;
            }
            ["recover"] if line.has("--lost") => {
                let response: RecoverResponse = reply.parse().context("unexpected output of a recovery")?;
                self.apply_recovery(&response).await;
            }
            _ => {}
        }
        self.writers.retain(|name, _| self.intent.keyspaces.contains_key(name));
        Ok(())
    }

    /// Runs a command that must succeed in the end.
    pub(super) async fn require(&mut self, line: &str) -> DrillResult<Reply> {
        let reply = self.persist(CommandLine::parse(line), false).await?;
        Ok(reply.context("a required command was given up")?)
    }

    /// Runs a command that the cluster may refuse. Returns whether it has succeeded.
    pub(super) async fn request(&mut self, line: &str) -> DrillResult<bool> {
        Ok(self.persist(CommandLine::parse(line), true).await?.is_some())
    }

    async fn persist(&mut self, original: CommandLine, may_be_refused: bool) -> DrillResult<Option<Reply>> {
        let (mut line, mut followed, mut failures) = (original.clone(), Vec::new(), 0);
        let acceptable = self.draw_acceptable_risks(&line, may_be_refused);
        let mut begun = Instant::now();
        loop {
            let limit = self.time_limit(&line);
            let reply = self.execute(&line, limit).await?;
            let is_already_done = is_already_done(&line, &reply);
            if is_already_done {
                self.intent.apply(&line);
            }
            if reply.is_success() || is_already_done {
                if !NOT_REPEATABLE.contains(&line.name().as_str()) && line.0[0] != "drain" {
                    self.earlier.entry(line.name()).or_default().push(original);
                }
                return Ok(Some(reply));
            }
            if reply.code.is_none() && self.disturbance == Some(Disturbance::Kill) {
                self.disturbance = None;
                self.counters.count_fault("command killed and repeated");
                // A command that changes certificates may have got far enough to wait for them.
                self.install_certificates()?;
            } else if let Some(accepting) = self.accept_risks(&line, &reply, &acceptable) {
                line = accepting;
            } else if acceptable.is_empty() && is_refused_only_for(&reply, &SITE_RISKS) {
                self.counters.count_fault("risk declined");
                return Ok(None);
            } else if self.repair_disturbance()? {
                begun = Instant::now();
                self.await_votes().await?;
            } else if !self.purge_obstacle(&reply).await?
                && (followed.len() >= MAX_ADVICE || !self.follow(&reply, &mut followed, Some(&original)).await?)
            {
                failures += 1;
                // An election or a lagging member can cause a single failure.
                let is_final = may_be_refused && failures > 1 && reply.code.is_some();
                if is_final && (!reply.risks().is_empty() || self.is_refusal(&line).await?) {
                    return Ok(None);
                }
                if begun.elapsed() > TIMEOUT {
                    let violation = Violation::new(COMMANDS_END, format!("{line}: {}", reply.describe()));
                    return Err(self.with_status(violation).await?.into());
                }
                self.check_violations()?;
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Returns the risks that the administrator would accept for a command, if a refusal names them.
    fn draw_acceptable_risks(&mut self, line: &CommandLine, may_be_refused: bool) -> Vec<&'static str> {
        let name = line.name();
        let creates = name == "keyspace create" || name == "backup restore";
        if may_be_refused && !creates && !self.caution.chance(ACCEPTED_PER_MILLE) {
            return Vec::new();
        }

        let mut risks = SITE_RISKS.to_vec();
        if creates && !(self.tolerates_a_node && self.intent.lost.is_empty()) {
            risks.extend(NODE_RISKS);
        } else if name == "keyspace place" && self.random.chance(500) {
            // Few regions often have fewer than three nodes.
            risks.push("one-node-stops");
        }
        risks
    }

    /// Returns the command with the risks for which it was refused, if all of them are `acceptable`.
    pub(super) fn accept_risks(
        &mut self,
        line: &CommandLine,
        refusal: &Reply,
        acceptable: &[&str],
    ) -> Option<CommandLine> {
        let risks = refusal.risks();
        if !is_refused_only_for(refusal, acceptable) || risks.iter().any(|risk| line.has(risk)) {
            return None;
        }
        self.announce_risks(&refusal.refused_risks());
        Some(line.with(&String::from_iter(
            risks.iter().map(|risk| format!(" --accept-risk {risk}")),
        )))
    }

    /// Returns the time after which a command is killed.
    fn time_limit(&mut self, line: &CommandLine) -> Duration {
        match self.disturbance {
            Some(Disturbance::Kill) => {
                let usual = self.durations.get(&line.name()).copied().unwrap_or(TYPICAL_DURATION);
                self.timing.duration_between(usual / 10, usual)
            }
            // The command may wait for that node.
            Some(_) => DISTURBANCE_TIMEOUT,
            None => TIMEOUT,
        }
    }

    async fn is_refusal(&self, line: &CommandLine) -> DrillResult<bool> {
        if !ASSESSED.contains(&line.name().as_str()) {
            return Ok(true);
        }
        let dry_run = self.deployment.synod(&line.with("--dry-run"), TIMEOUT).await?;
        Ok(!dry_run.is_success())
    }

    /// Purges a deleted keyspace if it is why a command was refused. Returns whether it has.
    async fn purge_obstacle(&mut self, reply: &Reply) -> DrillResult<bool> {
        let named: Vec<String> = serde_json::from_value(reply.json()["keyspaces"].take()).unwrap_or_default();
        let Some(name) = self
            .intent
            .keyspace_names(true)
            .into_iter()
            .find(|it| named.contains(it))
        else {
            return Ok(false);
        };
        let purge = CommandLine::parse(&format!("keyspace purge {name}"));
        Ok(self.execute(&purge, TIMEOUT).await?.is_success())
    }

    /// Runs `etcdctl` once.
    pub(super) async fn etcdctl(&self, line: &str) -> DrillResult<Reply> {
        let reply = self.deployment.etcdctl(line, TIMEOUT).await?;
        self.log(&format!("  etcdctl {line}: {}", reply.describe()));
        Ok(reply)
    }

    /// Repeats `etcdctl` until it succeeds, or fails with `already_done`.
    pub(super) async fn require_etcdctl(&mut self, line: &str, already_done: Option<&str>) -> DrillResult {
        let begun = Instant::now();
        loop {
            let reply = self.etcdctl(line).await?;
            if reply.is_success() || already_done.is_some_and(|text| reply.stderr.contains(text)) {
                return Ok(());
            }
            let violation = Violation::new(COMMANDS_END, format!("etcdctl {line}: {}", reply.describe()));
            self.pause(begun, violation).await?;
        }
    }

    /// Repeats a few commands of earlier procedures. They may be refused, and must otherwise do just what they say.
    pub(super) async fn repeat_earlier_commands(&mut self) -> DrillResult {
        let mut names = Vec::from_iter(self.earlier.keys().cloned());
        // These would wait for the lost nodes.
        let waits =
            |name: &String| name.starts_with("member") || name == "keyspace place" || name == "recover --rejoin";
        names.retain(|name| self.intent.lost.is_empty() || !waits(name));
        self.random.shuffle(&mut names);
        // The commands of a recovery are the rarest, and have the most to undo.
        names.sort_by_key(|name| !name.starts_with("recover"));
        for name in names.into_iter().take(5) {
            let line = self.random.pick(&self.earlier[&name]).clone();
            let is_purged = |name| !self.intent.keyspaces.contains_key(name);
            if matches!(line.words()[..], ["keyspace", "create", name] if is_purged(name)) {
                continue;
            }
            self.counters.count_fault("command repeated much later");
            if self.execute(&line, TIMEOUT).await?.code.is_none() {
                let violation = Violation::new(COMMANDS_END, format!("{line} does not end"));
                return Err(self.with_status(violation).await?.into());
            }
        }
        self.converge().await
    }
}

fn is_refused_only_for(reply: &Reply, names: &[&str]) -> bool {
    let risks = reply.risks();
    !risks.is_empty() && risks.iter().all(|risk| names.contains(&risk.as_str()))
}

/// Returns whether a command has failed as the manual says that it does once its work is done.
fn is_already_done(line: &CommandLine, reply: &Reply) -> bool {
    let removed = match line.words()[..] {
        ["member", "remove", ref names @ ..] => names.to_vec(),
        _ => line.values("--remove"),
    };
    let is_gone = |name: &&str| {
        reply
            .stderr
            .contains(&format!(" {name} is not a member; the members are"))
    };
    removed.iter().any(is_gone)
}
