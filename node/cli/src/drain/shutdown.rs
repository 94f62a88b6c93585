//! Detects that the whole cluster is being stopped, in which case no maintenance permit will ever be granted.
//!
//! The list of permits cannot reveal a shutdown, because a restart of all nodes looks the same until the first node is
//! back. Each waiting `synod drain` therefore publishes a [`StopIntent`] at its own node, and reads the intents of the
//! other nodes. A command publishes no intent if its node will restart or might restart. When in doubt, the command
//! keeps waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use admin_api::drain::{INTENT_LIFETIME, INTENT_PATH, StopIntent};
use client::admin_http::{RequestError, get, post};
use client::survey::cluster_status::ClusterStatus;
use quorum::NodeId;
use status::{MemberStatus, NodeStatus};

use super::RESPONSE_GRACE_PERIOD;
use super::permit::DrainingNode;
use super::supervisor::{Supervisor, resolves};

/// How often DNS and the other nodes are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Timeout for requests to other nodes.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// The pods' Service counts as deleted after it was missing in this many consecutive checks.
const MISSING_SERVICE_CHECKS: u32 = 6;

/// The reason why a node stops waiting for a permit.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum ShutdownCause {
    Forced,
    Uninstalled,
    AllNodesStop,
}

impl fmt::Display for ShutdownCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ShutdownCause::Forced => "an administrator has run `synod drain --force`",
            ShutdownCause::Uninstalled => "its Service has been deleted from Kubernetes",
            ShutdownCause::AllNodesStop => "all nodes of the cluster are being stopped",
        })
    }
}

/// Sets the stop intent of the draining node.
pub(super) fn announce(node: &DrainingNode<'_>, intent: StopIntent) -> Result<(), RequestError> {
    let (endpoint, json) = (node.endpoint, serde_json::json!(intent).to_string());
    match post(endpoint, INTENT_PATH, &json, node.credentials, RESPONSE_GRACE_PERIOD)? {
        (200, _) => Ok(()),
        (code, body) => Err(RequestError::from_status(endpoint, code, body)),
    }
}

/// Returns a node's stop intent, or `None` if the node does not respond.
fn fetch_intent(endpoint: &str) -> Option<StopIntent> {
    serde_json::from_str(&get(endpoint, INTENT_PATH, PEER_TIMEOUT).ok()?).ok()
}

/// Watches for signs of a cluster shutdown while a node waits for a permit.
pub(super) struct ShutdownDetector {
    supervisor: Supervisor,
    /// How long all running nodes must have been waiting to stop before this counts as a shutdown. A node that is only
    /// restarting comes back within this time.
    delay: Duration,
    next_check: Instant,
    missing_service_checks: u32,
    /// The nodes that last reported an intent to stop, each with the time of that report.
    stopping: BTreeMap<NodeId, Instant>,
    all_stopping_since: Option<Instant>,
}

impl ShutdownDetector {
    pub(super) fn new(supervisor: Supervisor, delay: Duration) -> ShutdownDetector {
        ShutdownDetector {
            supervisor,
            delay,
            next_check: Instant::now(),
            missing_service_checks: 0,
            stopping: BTreeMap::new(),
            all_stopping_since: None,
        }
    }

    /// Returns the reason to stop waiting, if there is one. Called after each rejected request for a permit.
    pub(super) fn check(&mut self, node: &DrainingNode<'_>) -> Option<ShutdownCause> {
        if Instant::now() < self.next_check {
            return None;
        }
        self.next_check = Instant::now() + CHECK_INTERVAL;
        if fetch_intent(node.endpoint) == Some(StopIntent::Force) {
            return Some(ShutdownCause::Forced);
        }
        if self.supervisor == Supervisor::Other {
            return None;
        }
        if !self.supervisor.service_is_missing(resolves) {
            self.missing_service_checks = 0;
        } else if self.missing_service_checks + 1 == MISSING_SERVICE_CHECKS {
            return Some(ShutdownCause::Uninstalled);
        } else {
            self.missing_service_checks += 1;
        }
        announce(node, StopIntent::Stop).ok()?;
        let status = node.status("").ok()?;
        let mut live =
            ClusterStatus::from_statuses(vec![(node.endpoint.to_owned(), status.clone())], Vec::new()).ok()?;
        live.discover_members(PEER_TIMEOUT);
        let intents = live.nodes.iter();
        let intents = intents.map(|(endpoint, other)| (other.node, fetch_intent(endpoint)));
        self.observe(&status, &intents.collect(), Instant::now(), resolves)
            .then_some(ShutdownCause::AllNodesStop)
    }

    /// Returns whether the whole cluster is stopping. `intents` has an entry for each node whose admin port responded.
    fn observe(
        &mut self,
        status: &NodeStatus,
        intents: &BTreeMap<NodeId, Option<StopIntent>>,
        now: Instant,
        resolves: impl Fn(&str) -> bool,
    ) -> bool {
        for (&node, intent) in intents {
            match intent {
                Some(StopIntent::Stop | StopIntent::Force) => _ = self.stopping.insert(node, now),
                Some(StopIntent::Run) => _ = self.stopping.remove(&node),
                None => {}
            }
        }
        let runs = |member: &&MemberStatus| member.connected || intents.contains_key(&member.node);
        let (running, absent): (Vec<_>, Vec<_>) = status.members.iter().partition(runs);
        let is_stopping = |member: &&MemberStatus| {
            let seen = self.stopping.get(&member.node);
            seen.is_some_and(|seen| now.duration_since(*seen) < INTENT_LIFETIME)
        };
        if !(running.iter().all(is_stopping) && self.is_widespread(status)) {
            self.all_stopping_since = None;
            return false;
        }
        // A name in DNS shows that an absent member has a new pod and will come back. A pod gets its name as soon as it
        // has an address, long before its image is pulled.
        let has_pod = |member: &&MemberStatus| {
            let host = member.peer_address.rsplit_once(':');
            self.is_in_kubernetes() && host.is_none_or(|(host, _)| resolves(host))
        };
        let since = self.all_stopping_since.unwrap_or(now);
        let has_ended = now.duration_since(since) >= self.delay && !absent.iter().any(has_pod);
        self.all_stopping_since = Some(since);
        has_ended
    }

    /// Returns whether more nodes are stopping than a partition, a rolling update or evictions would explain.
    fn is_widespread(&self, status: &NodeStatus) -> bool {
        let voters = || status.members.iter().filter(|member| member.voter);
        let stopping: Vec<_> = voters()
            .filter(|member| self.stopping.contains_key(&member.node))
            .collect();
        // Rolling updates and evictions within the disruption budget stop at most one pod per region at a time.
        let regions: BTreeSet<_> = stopping.iter().map(|member| &member.region).collect();
        2 * stopping.len() >= voters().count() && (!self.is_in_kubernetes() || stopping.len() > regions.len())
    }

    fn is_in_kubernetes(&self) -> bool {
        matches!(self.supervisor, Supervisor::Kubernetes { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(40);
    const POD: Supervisor = Supervisor::Kubernetes { peers_service: None };

    /// Returns whether the detector reports a shutdown after the last of `rounds`, which are `DELAY` apart. A round has
    /// one letter per node: `s` is stopping, `r` is running, `u` is connected but its admin port is unreachable, `-` is
    /// absent, and `p` is absent but has a new pod.
    fn has_ended(supervisor: Supervisor, regions: &str, rounds: &[&str]) -> bool {
        let (mut watch, mut now, mut verdict) = (ShutdownDetector::new(supervisor, DELAY), Instant::now(), false);
        for round in rounds {
            let (mut status, mut intents) = (NodeStatus::default(), BTreeMap::new());
            for ((node, state), region) in (1..).map(NodeId).zip(round.chars()).zip(regions.chars()) {
                status.members.push(MemberStatus {
                    node,
                    region: region.to_string(),
                    peer_address: format!("{state}:7400"),
                    voter: true,
                    connected: "sru".contains(state),
                    ..MemberStatus::default()
                });
                match state {
                    's' => _ = intents.insert(node, Some(StopIntent::Stop)),
                    'r' => _ = intents.insert(node, Some(StopIntent::Run)),
                    _ => {}
                }
            }
            verdict = watch.observe(&status, &intents, now, |host| host == "p");
            now += DELAY;
        }
        verdict
    }

    #[test]
    fn the_wait_ends_when_all_running_nodes_stop() {
        assert!(has_ended(Supervisor::SystemdStop, "abc", &["ss-", "ss-"]));
        assert!(has_ended(Supervisor::SystemdStop, "abc", &["ss-", "s--"]));
        assert!(has_ended(POD, "aaa", &["ss-", "ss-"]));
        assert!(has_ended(POD, "aabbc", &["ss-ss", "ss-ss"]));
    }

    #[test]
    fn the_wait_continues_in_any_other_case() {
        for (case, supervisor, regions, rounds) in [
            ("too early", POD, "aaa", &["ss-"][..]),
            ("one node stays", POD, "aaa", &["ssr", "ssr"]),
            ("a node came back", POD, "aaa", &["ss-", "ssr", "ss-"]),
            ("a new pod starts slowly", POD, "aaa", &["ssp", "ssp"]),
            ("an update of regions with one pod", POD, "abc", &["ss-", "ss-"]),
            ("an intent is unknown", POD, "aaa", &["sss", "ssu"]),
            ("a partition", Supervisor::SystemdStop, "aabbc", &["ss---", "ss---"]),
            (
                "a stop beside a dead node",
                Supervisor::SystemdStop,
                "abc",
                &["sr-", "sr-"],
            ),
        ] {
            assert!(!has_ended(supervisor, regions, rounds), "{case}");
        }
    }
}
