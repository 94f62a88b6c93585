//! Waits for the cluster to match the models, and follows the advice of `synod status` while it does not.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::administration::SITE_RISKS;
use super::checks::CheckError;
use super::command::{Advice, CommandLine, Reply};
use super::{DrillResult, Lifetime};
use crate::key_history::Violation;

const NO_EXIT: &str = "no process exits by itself";

/// The timeout of each command and wait. It tests whether they end, not how fast.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
/// How long a procedure waits before it brings back a node that is down or full.
pub(super) const DISTURBANCE_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the cluster gets to become healthy by itself, at first and after each piece of advice.
const ADVICE_INTERVAL: Duration = Duration::from_secs(12);
/// The number of advised commands that must lead to a healthy cluster.
pub(super) const MAX_ADVICE: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(800);

impl Lifetime {
    /// Ends the disturbance, and waits until all checks pass.
    pub(super) async fn converge(&mut self) -> DrillResult {
        self.repair_disturbance()?;
        self.sample = self.timing.next_u64();
        let (begun, mut advised, mut followed) = (Instant::now(), Instant::now(), Vec::new());
        loop {
            let mut violation = match self.check_all().await {
                Ok(verdict) => {
                    self.check_violations()?;
                    return self.check_application(&verdict).await;
                }
                Err(CheckError::Mismatch(violation)) => violation,
                Err(CheckError::Fatal(error)) => return Err(error),
            };
            self.history.note(&format!("waiting: {}", violation.text));
            if advised.elapsed() > ADVICE_INTERVAL && followed.len() < MAX_ADVICE {
                self.log(&format!("  not healthy: {}", violation.text));
                let status = self.query("status").await?;
                self.follow(&status, &mut followed, None).await?;
                advised = Instant::now();
            }
            violation.lines.push(match followed.len() {
                0 => "synod status has no advice that can be run".to_owned(),
                count => format!("{count} advised command(s) have not helped"),
            });
            self.pause(begun, violation).await?;
        }
    }

    /// Runs the first remedy in a reply that is neither among those `followed` nor the `refused` command. Returns
    /// whether there was one.
    pub(super) async fn follow(
        &mut self,
        reply: &Reply,
        followed: &mut Vec<CommandLine>,
        refused: Option<&CommandLine>,
    ) -> DrillResult<bool> {
        let is_new =
            |line: &CommandLine| !followed.contains(line) && refused.is_none_or(|it| it.words() != line.words());
        let remedies = reply.advice().into_iter().filter(|advice| !advice.optional);
        let Some(line) = remedies.filter_map(|advice| self.fill_in(advice)).find(is_new) else {
            return Ok(false);
        };
        self.log("  following the advice:");
        self.counters.count_fault("advice followed");
        let reply = self.execute(&line, TIMEOUT).await?;
        // The survivors of a recovery may be too few to spare a node.
        let more = (!self.intent.lost.is_empty()).then_some("one-node-stops");
        let acceptable = [&SITE_RISKS, more.as_slice()].concat();
        if let Some(accepting) = self.accept_risks(&line, &reply, &acceptable) {
            self.execute(&accepting, TIMEOUT).await?;
        }
        followed.push(line);
        Ok(true)
    }

    /// Returns the advised command if its condition holds, and the drill knows what a person would have to find out.
    fn fill_in(&self, advice: Advice) -> Option<CommandLine> {
        let mut line = CommandLine(advice.arguments);
        match (&advice.placeholders[..], &self.damaged) {
            ([], _) if line.has("--rejoin") && self.deployment.running().len() < self.intent.members.len() => {
                return None;
            }
            // The models would follow such a command, and so hide what it has destroyed.
            ([], _) if !advice.destructive => {}
            ([placeholder], Some((keyspace, damaged))) if line.value("--trust") == Some(placeholder) => {
                let intact = self
                    .intent
                    .replicas(keyspace)
                    .into_iter()
                    .find(|node| node != damaged)?;
                *line.0.iter_mut().find(|word| *word == placeholder)? = format!("n{intact}");
            }
            _ => return None,
        }
        Some(line)
    }

    /// Pauses a wait that has `begun`, and fails with `violation` if it has lasted too long.
    pub(super) async fn pause(&mut self, begun: Instant, violation: Violation) -> DrillResult {
        self.check_violations()?;
        if begun.elapsed() > TIMEOUT {
            return Err(self.with_status(violation).await?.into());
        }
        if begun.elapsed() > DISTURBANCE_TIMEOUT {
            self.repair_disturbance()?;
        }
        sleep(POLL_INTERVAL).await;
        Ok(())
    }

    /// Fails if a node has exited, or a client has found a violation.
    pub(super) fn check_violations(&mut self) -> DrillResult {
        let workload = self.workload.as_ref().and_then(|it| it.history.take_violation());
        let exit = self.deployment.exit_report().map(|text| Violation::new(NO_EXIT, text));
        match self.history.take_violation().or(workload).or(exit) {
            Some(violation) => Err(violation.into()),
            None => Ok(()),
        }
    }

    /// Adds the output of `synod status` to a violation.
    pub(super) async fn with_status(&self, mut violation: Violation) -> DrillResult<Violation> {
        let status = self.query("status -o table").await?;
        let lines = status.stdout.lines().chain(status.stderr.lines());
        violation.lines.extend(lines.map(str::to_owned));
        self.history.note(&self.query("keyspace list").await?.stdout);
        Ok(violation)
    }
}
