//! Checks that no keyspace gets a new fatal failure unless a command has said so (M17).

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;

use anyhow::Context;
use quorum::{Configuration, Epoch, Proposal};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use status::KeyspaceStatus;
use test_common::fatal_failures::RiskOracle;

use super::{CheckResult, HEALTHY, expect};
use crate::faults::DrillError;
use crate::key_history::Violation;
use crate::lifetime::Lifetime;
use crate::lifetime::command::NamedRisk;

const RISKS_ANNOUNCED: &str = "no change makes a keyspace more fragile without saying so";
const RISK_WARNING: &str = "requested membership change lowers the fault tolerance";

#[derive(Deserialize)]
struct MemberList {
    epoch: Epoch,
    members: Vec<Map<String, Value>>,
}

impl Lifetime {
    /// Records the risks that a command has named before it went on.
    pub(in crate::lifetime) fn announce_risks(&mut self, risks: &[NamedRisk]) {
        for NamedRisk { keyspace, risk } in risks {
            if let Some((_, oracle)) = self.risk_oracles.get_mut(keyspace) {
                oracle.announce(risk);
            }
        }
    }

    /// Returns the lines in which the nodes have logged the risks of etcd's member calls, whose responses name none.
    pub(in crate::lifetime) fn logged_warnings(&self) -> BTreeSet<String> {
        let mut warnings = BTreeSet::new();
        for machine in self.deployment.machines.values() {
            let log = machine.member.read_log();
            warnings.extend(
                log.lines()
                    .filter(|line| line.contains(RISK_WARNING))
                    .map(str::to_owned),
            );
        }
        warnings
    }

    /// Records the risks that the nodes have logged since they had the `earlier` warnings.
    pub(in crate::lifetime) fn announce_logged_risks(&mut self, earlier: &BTreeSet<String>) {
        for line in self.logged_warnings().difference(earlier) {
            // The names of the keyspaces and of the risk are in quotes.
            let quoted = Vec::from_iter(line.split('"').skip(1).step_by(2));
            for (name, (_, oracle)) in &mut self.risk_oracles {
                if quoted.contains(&name.as_str()) {
                    quoted.iter().for_each(|risk| oracle.announce(risk));
                }
            }
        }
    }

    /// Compares each keyspace with its earlier configurations. All other checks have passed, so every command has taken
    /// effect, unless a keyspace waits for lost nodes.
    pub(super) async fn check_risks(&mut self, keyspaces: &[KeyspaceStatus]) -> CheckResult {
        let is_listed = |name: &String, number| keyspaces.iter().any(|it| it.name == *name && it.number == number);
        self.risk_oracles.retain(|name, (number, _)| is_listed(name, *number));

        let mut configurations = Vec::new();
        for keyspace in keyspaces.iter().filter(|keyspace| keyspace.deleted.is_none()) {
            configurations.push((keyspace, self.fetch_configuration(keyspace).await?));
        }

        for (keyspace, configuration) in configurations {
            let name = &keyspace.name;
            let (_, oracle) = match self.risk_oracles.entry(name.clone()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert((keyspace.number, RiskOracle::new(configuration.clone()))),
            };

            // The goal to survive a zone states that a region may be fatal.
            if (keyspace.goal.as_ref()).is_some_and(|goal| goal.survive.to_string() == "zone") {
                oracle.announce("one-region");
            }
            if let Err(risk) = oracle.check(&configuration) {
                let violation = Violation::new(RISKS_ANNOUNCED, format!("in {name}, {risk}"));
                return Err(DrillError::from(violation).into());
            }
            // A rejoin restores the configuration from before the recovery, with its risks.
            if self.intent.lost.is_empty() {
                oracle.settle();
            }
        }
        Ok(())
    }

    async fn fetch_configuration(&self, keyspace: &KeyspaceStatus) -> CheckResult<Configuration> {
        let name = &keyspace.name;
        let MemberList { epoch, mut members } = self.fetch(&format!("member list --keyspace {name}")).await?;
        let listed = &keyspace.unretired_epochs;
        expect(listed.iter().all(|listed| *listed == epoch.0), HEALTHY, || {
            format!("{name} has moved from the epochs {listed:?} to {epoch}")
        })?;

        members.iter_mut().for_each(|member| _ = member.remove("chosen"));
        let proposal = json!({ "epoch": epoch, "system": keyspace.quorum_system, "member": members });
        let parse = || anyhow::Ok(Configuration::new(Proposal::deserialize(&proposal)?)?);
        let configuration = parse().with_context(|| format!("{name} has an invalid configuration: {proposal}"));
        Ok(configuration.map_err(DrillError::from)?)
    }
}
