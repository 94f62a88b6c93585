//! `synod keyspace compare`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use client::admin::calls;
use client::admin_http::in_keyspace;
use control::comparison::{ComparisonStatus, Standing};
use quorum::NodeId;
use serde_json::json;
use status::NodeStatus;

use crate::keyspace_client::AdminTarget;
use crate::output::print_step_with;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a replica may take to begin its hash after all others have finished theirs.
const LAGGING_REPLICA_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(after_help = "\
Every replica hashes its keys, leases, users and settings at the same slot of the log, while it keeps serving clients. \
The cluster also does this once a day. A replica that a majority contradicts is repaired automatically. The endpoints \
must include a replica of each keyspace.

If replicas differ and no majority decides, --trust names the right one. That needs no quorum, only that node. The \
replicas that are known to differ from it are then repaired in the background, or when they return.

With -o json, each keyspace is one line of JSON, whose step is `equal`, `diverged`, `incomplete` or `trusted`.

Examples:
  synod keyspace compare
  synod keyspace compare orders default
  synod keyspace compare orders --trust n1

Exit codes: 0 all replicas are equal, or --trust was accepted; 1 some differ, or were not compared, or --trust \
failed; 2 invalid usage.")]
pub(super) struct CompareArgs {
    /// The keyspaces [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// How long to wait for the hashes of one keyspace
    #[arg(long, value_name = "DURATION", value_parser = settings::parse_duration, default_value = "1h")]
    wait: Duration,
    /// Ends a dispute: the data of this node, by name or number, replaces that of the replicas that differ
    #[arg(long, value_name = "NODE", requires = "names", conflicts_with = "wait")]
    trust: Option<String>,
    #[command(flatten)]
    admin: AdminTarget,
}

enum Outcome {
    Equal(ComparisonStatus),
    Diverged(ComparisonStatus),
}

impl CompareArgs {
    pub(super) fn run(&self) -> Result<()> {
        if let Some(node) = &self.trust {
            return self.names.iter().try_for_each(|name| self.trust_replica(name, node));
        }
        let mut names = self.names.clone();
        if names.is_empty() {
            let all = self.admin.nodes().client().send(&calls::list_keyspaces())?;
            names.extend(
                all.into_iter()
                    .filter(|keyspace| keyspace.deleted.is_none())
                    .map(|keyspace| keyspace.name),
            );
        }
        let mut failed = Vec::new();
        for name in &names {
            let outcome = self.compare(name);
            if !matches!(outcome, Ok(Outcome::Equal(_))) {
                failed.push(name.as_str());
            }
            let (step, text, status) = match outcome {
                Ok(Outcome::Equal(status)) => (
                    "equal",
                    format!("all replicas are equal at slot {}", status.agreed_slot),
                    Some(status),
                ),
                Ok(Outcome::Diverged(status)) => ("diverged", describe_mismatch(&status), Some(status)),
                Err(error) => ("incomplete", format!("not compared: {error:#}"), None),
            };
            print_step_with(
                step,
                &format!("{name}: {text}"),
                json!({ "keyspace": name, "comparison": status }),
            );
        }
        ensure!(
            failed.is_empty(),
            "the replicas of {} are not known to be equal: see docs/outages/diverged-replicas.md",
            failed.join(", ")
        );
        Ok(())
    }

    fn trust_replica(&self, name: &str, node: &str) -> Result<()> {
        let nodes = self.admin.nodes();
        let live = nodes.live(name)?;
        let members = || live.newest().members().iter();
        let member = members()
            .find(|member| member.name == node)
            .or_else(|| members().find(|member| node.parse() == Ok(member.node.0)))
            .with_context(|| format!("{node} is not a member of {name}"))?;
        let found = live.nodes.iter().find(|(_, status)| status.node == member.node);
        let (endpoint, trusted) =
            found.with_context(|| format!("{node} does not respond: pass its admin port with --endpoints"))?;
        ensure!(
            can_catch_up(trusted, live.nodes.iter().map(|(_, status)| status)),
            "cannot trust {node}: it lacks the writes after slot {}, which remain only in the states that it would \
             replace. Save its data, and trust an up-to-date replica",
            trusted.applied
        );
        let status = nodes
            .client()
            .at(vec![endpoint.clone()])
            .send(&calls::trust_replica(member.node.0))?;
        let text = if status.overruled.is_empty() {
            format!(
                "{name}: no replica is known to differ from {}, so nothing was changed",
                member.name
            )
        } else {
            format!(
                "{name}: {} is trusted, and its data will replace that of {}. `synod status` shows the progress",
                member.name,
                list_nodes(&status.overruled)
            )
        };
        print_step_with("trusted", &text, json!({ "keyspace": name, "comparison": status }));
        Ok(())
    }

    fn compare(&self, name: &str) -> Result<Outcome> {
        let nodes = self.admin.nodes();
        let endpoints = nodes.admin.endpoints.iter().map(|endpoint| in_keyspace(endpoint, name));
        let mut client = nodes.client().at(endpoints.collect::<Result<Vec<_>, _>>()?);
        let slot = client.send(&calls::start_comparison())?.slot;
        let (begun, mut last_active) = (Instant::now(), Instant::now());
        loop {
            let status = client.send(&calls::read_comparison())?;
            if status.hashing_slot.is_some() {
                last_active = Instant::now();
            }
            let is_over = last_active.elapsed() > LAGGING_REPLICA_TIMEOUT || begun.elapsed() > self.wait;
            if status.mismatch_slot >= slot {
                // The remaining replicas may still form a majority.
                if is_over || status.standing != Standing::Disputed || status.uncompared.is_empty() {
                    return Ok(Outcome::Diverged(status));
                }
            } else if status.agreed_slot >= slot {
                return Ok(Outcome::Equal(status));
            } else if is_over && !status.differing.is_empty() {
                return Ok(Outcome::Diverged(status));
            } else if is_over {
                ensure!(
                    status.hashed_slot >= slot && status.hashing_slot.is_none(),
                    "the hashes have not finished"
                );
                bail!(
                    "no hash from {}, which may be down or behind",
                    list_nodes(&status.uncompared)
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Returns whether `trusted` can get the writes that it lacks without a snapshot of a state that differs from its own.
fn can_catch_up<'a>(trusted: &NodeStatus, replicas: impl Iterator<Item = &'a NodeStatus>) -> bool {
    let mut replicas = Vec::from_iter(replicas);
    replicas.sort_by_key(|replica| replica.trimmed);
    let differs = |replica: &NodeStatus| trusted.comparison.differing.contains(&replica.node);
    let equal = replicas.iter().filter(|replica| !differs(replica));
    let mut reached = equal.map(|replica| replica.applied).fold(trusted.applied, u64::max);
    for replica in replicas {
        if replica.trimmed > reached {
            return false;
        }
        reached = reached.max(replica.applied);
    }
    true
}

fn describe_mismatch(status: &ComparisonStatus) -> String {
    let peers = list_nodes(&status.differing);
    let finding = match status.standing {
        Standing::Majority if !status.overruled.is_empty() => format!("a trusted replica contradicts {peers}"),
        Standing::Majority => format!("a majority contradicts {peers}"),
        Standing::Outvoted => format!("the responding node is outvoted by {peers}"),
        Standing::Disputed => {
            format!("the responding node differs from {peers}, and no majority decides (see --trust)")
        }
        Standing::Consistent | Standing::Repairing => "`synod status` shows whether the repair has finished".to_owned(),
    };
    format!("REPLICAS DIFFER at slot {}: {finding}", status.mismatch_slot)
}

fn list_nodes(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(|node| format!("node {node}"))).join(", ")
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;

    use super::*;

    #[test]
    fn a_replica_that_needs_the_snapshot_of_a_differing_one_cannot_catch_up() {
        let replica = |node, trimmed, applied| NodeStatus {
            node: NodeId(node),
            trimmed,
            applied,
            ..NodeStatus::default()
        };
        let mut trusted = replica(1, 0, 10);
        trusted.comparison.differing = vec![NodeId(2), NodeId(3)];
        let check = |others: &[NodeStatus]| can_catch_up(&trusted, others.iter());
        assert!(check(&[]));
        assert!(check(&[replica(2, 10, 90)]));
        assert!(!check(&[replica(2, 11, 90)]));
        assert!(!check(&[replica(2, 50, 90), replica(3, 0, 49)]));
        assert!(check(&[replica(2, 50, 90), replica(3, 0, 50)]));
        assert!(check(&[replica(2, 50, 90), replica(4, 50, 90)]));
    }
}
