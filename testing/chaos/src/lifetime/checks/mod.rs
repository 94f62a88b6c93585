//! Compares the cluster with the models, through the commands and clients that its users have.

mod access;
mod data;
mod lineage;
mod risks;
mod settings;

use std::collections::BTreeSet;
use std::time::Instant;

use layout::Ports;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use status::KeyspaceStatus;
use test_common::random::{Random, RandomStream};

use super::advice::DISTURBANCE_TIMEOUT;
use super::{DrillResult, Lifetime};
use crate::faults::DrillError;
use crate::key_history::Violation;
use crate::promise::Verdict;

const HEALTHY: &str = "the cluster becomes healthy, by itself or by its advice";

/// Why a check has not passed.
pub(super) enum CheckError {
    /// The cluster does not match the models yet. If that lasts, it is this violation.
    Mismatch(Violation),
    Fatal(DrillError),
}

impl From<DrillError> for CheckError {
    fn from(error: DrillError) -> CheckError {
        CheckError::Fatal(error)
    }
}

type CheckResult<T = ()> = Result<T, CheckError>;

fn mismatch(property: &'static str, text: String) -> CheckError {
    CheckError::Mismatch(Violation::new(property, text))
}

fn expect(holds: bool, property: &'static str, text: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(mismatch(property, text())) }
}

/// One endpoint in the output of `synod status`.
#[derive(Deserialize)]
struct EndpointStatus {
    verdict: Option<Verdict>,
}

impl Lifetime {
    /// Runs every check once, the quickest first. Returns the verdict.
    pub(super) async fn check_all(&mut self) -> CheckResult<Verdict> {
        for node in self.intent.present() {
            self.deployment.machine(node).is_endpoint = true;
        }
        self.check_members().await?;
        let keyspaces = self.check_keyspaces().await?;
        self.check_repair(&keyspaces).await?;
        let verdict = self.check_status().await?;
        self.check_voters(&verdict)?;
        self.check_erasure(&verdict, &keyspaces)?;
        self.check_clients().await?;
        self.check_access().await?;
        let writers = self.intent.keyspace_names(false).into_iter();
        let names = Vec::from_iter(writers.filter(|name| self.writers.contains_key(name)));
        let name = self.sampler().pick(&names).clone();
        self.check_backup(&name).await?;
        self.check_risks(&keyspaces).await?;
        self.tolerates_a_node = verdict.tolerates_a_node();
        Ok(verdict)
    }

    /// Returns a generator that draws the same in each attempt, so that a check cannot pass by trying something else.
    fn sampler(&self) -> Random {
        Random::new(self.sample, RandomStream::Workload)
    }

    /// Runs a query at one member.
    async fn fetch<T: DeserializeOwned>(&self, line: &str) -> CheckResult<T> {
        let endpoints = self.deployment.endpoints(Ports::DEFAULT.http);
        let endpoints = Vec::from_iter(endpoints.split(','));
        let line = format!("{line} --endpoints {}", self.sampler().pick(&endpoints));
        let reply = self.query(&line).await?;
        let value = reply.parse().filter(|_| reply.is_success());
        value.ok_or_else(|| mismatch(HEALTHY, format!("synod {line}: {}", reply.describe())))
    }

    pub(super) async fn list_keyspaces(&self) -> CheckResult<Vec<KeyspaceStatus>> {
        self.fetch("keyspace list").await
    }

    /// Checks that `synod status --check` passes, and that every member votes. Returns the verdict.
    async fn check_status(&self) -> CheckResult<Verdict> {
        let endpoints: Vec<EndpointStatus> = self.fetch("status --check").await?;
        let verdict = endpoints.into_iter().find_map(|endpoint| endpoint.verdict);
        let verdict = verdict.ok_or_else(|| mismatch(HEALTHY, "a member gives no verdict".to_owned()))?;
        for keyspace in &verdict.keyspaces {
            let absent = BTreeSet::from_iter(keyspace.absent.iter().flatten().map(|member| member.node));
            expect(absent.is_subset(&self.intent.lost), HEALTHY, || {
                format!("{} lacks the votes of the nodes {absent:?}", keyspace.name)
            })?;
        }
        Ok(verdict)
    }

    /// Waits a while for all members to vote, after one has returned in the middle of a procedure.
    pub(super) async fn await_votes(&mut self) -> DrillResult {
        let begun = Instant::now();
        while begun.elapsed() < DISTURBANCE_TIMEOUT {
            match self.check_status().await {
                Err(CheckError::Mismatch(violation)) => self.pause(begun, violation).await?,
                Err(CheckError::Fatal(error)) => return Err(error),
                Ok(_) => {
                    let running = self.deployment.running();
                    self.deployment.disruptions.on_votes(&running);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Repeats a check until it passes.
    pub(super) async fn await_check<T>(
        &mut self,
        mut check: impl AsyncFnMut(&mut Lifetime) -> CheckResult<T>,
    ) -> DrillResult<T> {
        let begun = Instant::now();
        loop {
            match check(self).await {
                Ok(value) => return Ok(value),
                Err(CheckError::Mismatch(violation)) => self.pause(begun, violation).await?,
                Err(CheckError::Fatal(error)) => return Err(error),
            }
        }
    }
}
