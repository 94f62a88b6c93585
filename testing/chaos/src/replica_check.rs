//! Makes the replicas compare their rows during the faults. No comparison may find a mismatch.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use admin_api::comparison::{ComparisonStarted, PATH};
use test_common::random::{Random, RandomStream};
use tonic::codegen::http::Request;

use crate::cluster::{request_json, split_arguments};
use crate::faults::FaultContext;
use crate::key_history::Violation;
use crate::node_monitor::EQUAL_STATES;
use crate::node_process::NodeState;
use crate::plan::{KEYSPACE, MIGRATED_KEYSPACE, TENANTS};

const COMPARISONS_COMPLETE: &str = "a healed cluster compares all replicas";

const REQUEST_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the healed cluster may take to compare all replicas.
const FINAL_TIMEOUT: Duration = Duration::from_secs(180);

fn keyspaces(context: &FaultContext) -> Vec<&'static str> {
    let others = [KEYSPACE, MIGRATED_KEYSPACE].into_iter().chain(TENANTS);
    others
        .filter(|_| context.cluster.plan.in_keyspace)
        .chain(["default"])
        .collect()
}

/// Requests comparisons until the fault phase ends, and counts those that have a result.
pub(crate) async fn run(context: FaultContext) -> anyhow::Result<()> {
    let cluster = &context.cluster;
    let (mut random, mut counted) = (Random::new(cluster.plan.seed, RandomStream::Faults), BTreeSet::new());
    while !context.is_over() {
        for name in keyspaces(&context) {
            for status in check_keyspace(&context, name).await {
                let comparison = status.comparison;
                for (kind, slot, holds) in [
                    (
                        "rows equal on two replicas or more",
                        comparison.hashed_slot,
                        !comparison.matching.is_empty(),
                    ),
                    (
                        "rows equal on all replicas",
                        comparison.agreed_slot,
                        comparison.agreed_slot > 0,
                    ),
                ] {
                    if holds && counted.insert((kind, status.cluster_id, slot)) {
                        context.counters.count_change(kind, true);
                    }
                }
            }
            let mut nodes = cluster.nodes_in(&[NodeState::Up]);
            nodes.retain(|node| cluster.plan.old_binary(*node).is_none());
            if !nodes.is_empty() {
                let port = cluster.process(*random.pick(&nodes)).member.http;
                let request = Request::post(format!("/keyspaces/{name}{PATH}"));
                let started = request_json::<ComparisonStarted>(port, request, String::new(), REQUEST_TIMEOUT).await;
                context.counters.count_change("rows hashed", started.is_some());
            }
        }
        context.sleep(REQUEST_INTERVAL).await;
    }
    Ok(())
}

/// Reports a violation if a replica remembers any mismatch. Returns the statuses of the replicas.
async fn check_keyspace(context: &FaultContext, name: &str) -> Vec<status::NodeStatus> {
    let statuses = context.cluster.statuses_in(name).await;
    if let Some(status) = statuses.iter().find(|status| status.comparison.mismatch_slot > 0) {
        let text = format!(
            "node {} reports a mismatch in {name}: {:?}",
            status.node, status.comparison
        );
        context.history.report_violation(Violation::new(EQUAL_STATES, text));
    }
    statuses
}

/// Upgrades the nodes of an earlier release to `synod`, so that their states are compared too. Then all replicas of
/// `default` and of the clients' keyspace must be found equal.
pub(crate) async fn finish(context: &FaultContext, synod: &Path) -> anyhow::Result<()> {
    let (cluster, begun) = (&context.cluster, Instant::now());
    for node in cluster
        .plan
        .nodes()
        .filter(|node| cluster.plan.old_binary(*node).is_some())
    {
        cluster.process(node).member.binary = synod.to_owned();
        cluster.process(node).kill_if_up();
        cluster.restart(node, None)?;
    }
    let mut command = split_arguments("keyspace compare default");
    command.extend(cluster.plan.in_keyspace.then(|| KEYSPACE.to_owned()));
    while !context.history.has_violation() {
        let result = cluster.synod(&command, FINAL_TIMEOUT).await;
        for name in keyspaces(context) {
            check_keyspace(context, name).await;
        }
        match result {
            Ok(_) => {
                context
                    .counters
                    .count_change("rows equal on all replicas at the end", true);
                break;
            }
            Err(error) if begun.elapsed() > FINAL_TIMEOUT => {
                context
                    .history
                    .report_violation(Violation::new(COMPARISONS_COMPLETE, format!("{error:#}")));
            }
            Err(_) => tokio::time::sleep(REQUEST_INTERVAL).await,
        }
    }
    Ok(())
}

/// Injects a deliberate bug: one replica gets a key that no client uses, without a change of its digest.
pub(crate) fn diverge_replica(context: &FaultContext) -> anyhow::Result<()> {
    let node = quorum::NodeId(1);
    context.cluster.process(node).kill();
    testkit::divergence::insert_key(&context.cluster.process(node).member.data(), "diverged");
    context.cluster.restart(node, None)
}
