//! Keeps the leadership of a log away from this node while it is much slower than a peer.

use std::time::{Duration, Instant};

use engine::drain::TRANSFER_TIMEOUT;
use engine::requests::RequestHandle;
use engine::slow_node::{Candidate, SlowNodeMonitor};
use quorum::Member;
use settings::Settings;
use settings::keyspace::reluctance_for;
use status::{NodeStatus, Role};
use tracing::{info, warn};
use transport::Transport;

use super::NodeParts;

/// The wait after a failed transfer doubles with each failure, at most this many times. A transfer pauses writes, so a
/// leader that cannot be replaced must not keep trying.
const MAX_BACKOFF_DOUBLINGS: u32 = 8;

/// This node's reaction, in one log, to being slow.
pub(super) struct SlowLeaderGuard {
    monitor: SlowNodeMonitor,
    transport: Transport,
    /// The peer that should lead instead of this node, according to the last check.
    replacement: Option<Candidate>,
    /// While this node is marked as slow: the reluctance of its latest replacement.
    replacement_reluctance: Option<u32>,
    /// The number of failed transfers since this node was marked as slow.
    failures: u32,
    retry_at: Instant,
}

impl SlowLeaderGuard {
    pub(super) fn new(node: &NodeParts) -> SlowLeaderGuard {
        SlowLeaderGuard {
            monitor: node.peers.slow_node.clone(),
            transport: node.transport.clone(),
            replacement: None,
            replacement_reluctance: None,
            failures: 0,
            retry_at: Instant::now(),
        }
    }

    /// Compares this node with its peers, and returns its reluctance, which is `usual` unless the node is slow. A slow
    /// node is more reluctant than its replacement, so neither an election nor a failback returns leadership to it.
    pub(super) fn check(&mut self, settings: &Settings, status: &NodeStatus, home: &str, usual: u32) -> u32 {
        let members = status
            .newest()
            .map_or(&[][..], |newest| &newest.configuration.members[..]);
        let candidates = members.iter().filter_map(|member| self.candidate(status, member, home));
        let candidates: Vec<Candidate> = candidates.collect();
        let (threshold, leads) = (settings.timing.slow_node_threshold, status.role == Role::Leader);
        self.replacement = self.monitor.find_replacement(threshold, &candidates, leads);
        if let Some(replacement) = self.replacement {
            self.replacement_reluctance = Some(replacement.reluctance);
        } else if !self.monitor.is_slow() {
            (self.replacement_reluctance, self.failures) = (None, 0);
        }
        self.replacement_reluctance
            .map_or(usual, |other| other.max(usual).saturating_add(1))
    }

    /// Returns `member` as a candidate, unless it cannot lead, may stop soon, is slow, or does not report its delay.
    fn candidate(&self, status: &NodeStatus, member: &Member, home: &str) -> Option<Candidate> {
        let report = self.monitor.peer(member.node).filter(|report| !report.slow)?;
        let known = status.member(member.node.0)?;
        let round_trip = self.transport.min_round_trip(member.node)?;
        (member.role.leads() && status.votes(known.node) && !known.on_leave).then(|| Candidate {
            node: member.node,
            reluctance: reluctance_for(report.reluctance, &member.region, home),
            delay: report.delay,
            millicpus: report.millicpus,
            round_trip,
        })
    }

    /// Transfers leadership if this node leads and the last check has found a replacement.
    pub(super) async fn transfer_if_slow(&mut self, requests: &RequestHandle) {
        let is_due = requests.status().role == Role::Leader && self.retry_at <= Instant::now();
        let Some(Candidate { node, .. }) = self.replacement.filter(|_| is_due) else {
            return;
        };
        match requests.transfer_leadership(Some(node), TRANSFER_TIMEOUT).await {
            Ok(to) => {
                self.monitor.count_transfer();
                info!(%to, "leadership transferred because this node is slow");
            }
            Err(error) => {
                let retry_in = Duration::from_secs(1 << self.failures.min(MAX_BACKOFF_DOUBLINGS));
                self.failures += 1;
                self.retry_at = Instant::now() + retry_in;
                warn!(to = %node, reason = %error, ?retry_in, "leadership transfer from this slow node failed");
            }
        }
    }
}
