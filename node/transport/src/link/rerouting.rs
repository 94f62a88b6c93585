//! Dials a detour when the path to a peer has failed, or when there is a better forwarder.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, Instant};

use quorum::NodeId;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::liveness::{MAX_ACK_DELAY, ack_marker};
use super::{MAX_DIAL_TIMEOUT, OutboundConnection, PeerLink};
use crate::LinkState;
use crate::detour::choice::{Candidate, choose, predict_round_trip};
use crate::detour::links::own_report;
use crate::detour::socket::DetourAddress;
use crate::dialer::{DialError, PathFault, Route};
use crate::handle::SharedState;
use crate::ping::{PING_INTERVAL, send_ping};
use crate::quic::PacketOrdering;

/// How often the choice is repeated while the direct path does not work.
const CHOICE_INTERVAL: Duration = Duration::from_millis(50);
/// Without a connection, the direct dial gets this head start, so that a starting node takes no needless detour.
const DIRECT_HEAD_START: Duration = Duration::from_millis(300);
/// The minimum time from the start of a failed dial to the next one.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The failures of a forwarder are forgotten after this time.
pub(super) const FAILURE_LIFETIME: Duration = Duration::from_secs(30);

/// The number of failures of each forwarder, and the time of the last one.
pub(super) type Failures = BTreeMap<NodeId, (u32, Instant)>;

impl PeerLink {
    /// Returns a detour that should replace `current`. Does nothing while the direct path works.
    pub(super) async fn find_detour(
        &self,
        shared: &SharedState,
        current: Option<&OutboundConnection>,
    ) -> OutboundConnection {
        let mut failures = Failures::new();
        let direct = current.filter(|current| current.forwarder.is_none());
        let direct_acks = || direct.map(|direct| ack_marker(&direct.connection));
        loop {
            let chosen = self.wait_for_candidate(shared, current, &mut failures).await;
            let (acks, retry) = (direct_acks(), sleep(RETRY_INTERVAL));
            // When a whole region is cut off, a neighbour's report may be a moment behind.
            let withdrawn = async {
                let is_chosen = |candidate: &Candidate| candidate.forwarder == chosen.forwarder;
                let may_continue =
                    |candidates: Vec<Candidate>| candidates.is_empty() || candidates.iter().any(is_chosen);
                while may_continue(self.list_candidates(shared, &failures)) {
                    sleep(CHOICE_INTERVAL).await;
                }
            };
            let result = tokio::select! {
                result = self.dial_while_testing(shared, chosen, direct) => result,
                () = withdrawn => continue,
            };
            match result {
                Ok(detour) if direct_acks() == acks && self.state() != LinkState::Direct => return detour,
                // The peer was only slow, and the direct path works.
                Ok(_) => {}
                Err(error) => {
                    debug!(peer = self.node.0, forwarder = chosen.forwarder.0, %error, "cannot connect to peer through a forwarder");
                    failures.insert(chosen.forwarder, (chosen.failures.saturating_add(1), Instant::now()));
                    retry.await;
                }
            }
        }
    }

    /// Dials a detour, and pings the `direct` path until it has had the same chance to respond. After an outage, the
    /// forwarder's path may otherwise win only because it was tried a moment earlier.
    async fn dial_while_testing(
        &self,
        shared: &SharedState,
        chosen: Candidate,
        direct: Option<&OutboundConnection>,
    ) -> Result<OutboundConnection, DialError> {
        let Some(OutboundConnection { connection, .. }) = direct else {
            return self.dial_detour(shared, chosen).await;
        };
        let mut dial = pin!(async {
            let detour = self.dial_detour(shared, chosen).await?;
            // The dial shows that the peer has been reachable for a round trip of the detour.
            let response_time = PING_INTERVAL + connection.stats().path.min_rtt + MAX_ACK_DELAY;
            sleep(response_time.saturating_sub(chosen.round_trip)).await;
            Ok(detour)
        });
        loop {
            send_ping(connection);
            if let Ok(result) = timeout(PING_INTERVAL, &mut dial).await {
                return result;
            }
        }
    }

    /// Waits until a detour is worth dialling.
    async fn wait_for_candidate(
        &self,
        shared: &SharedState,
        current: Option<&OutboundConnection>,
        failures: &mut Failures,
    ) -> Candidate {
        let in_use = current.and_then(|current| current.forwarder);
        let mut status = self.status.subscribe();
        let mut preferred_since = None;
        loop {
            sleep(CHOICE_INTERVAL).await;
            let _ = status.wait_for(|(state, _)| *state != LinkState::Direct).await;
            failures.retain(|_, (_, last)| last.elapsed() < FAILURE_LIFETIME);
            let mut candidates = self.list_candidates(shared, failures);
            if self.state() == LinkState::Down {
                candidates.retain(|candidate| Some(candidate.forwarder) != in_use);
            }
            let Some(best) = choose(&candidates, in_use).filter(|best| Some(best.forwarder) != in_use) else {
                preferred_since = None;
                continue;
            };
            let works = candidates
                .iter()
                .any(|candidate| Some(candidate.forwarder) == in_use && candidate.blocked_logs <= best.blocked_logs);
            let mut hold_down = self.forwarder_hold_down.lock();
            let delay = match current {
                Some(_) if works => hold_down.time(),
                Some(_) => Duration::ZERO,
                None => DIRECT_HEAD_START,
            };
            if preferred_since.get_or_insert_with(Instant::now).elapsed() >= delay {
                if works {
                    hold_down.on_resume(Instant::now());
                } else {
                    hold_down.on_failure(Instant::now());
                }
                return best;
            }
        }
    }

    pub(super) fn list_candidates(&self, shared: &SharedState, failures: &Failures) -> Vec<Candidate> {
        let reports = shared.detours.reports.current();
        let (me, own) = (shared.settings.identity.node, own_report(shared, &reports));
        let candidates = reports.iter().filter_map(|(&forwarder, (report, _))| {
            Some(Candidate {
                forwarder,
                round_trip: predict_round_trip((me, &own), (forwarder, report), self.node)?,
                blocked_logs: self.residency.count_blocked(self.node, &[forwarder]),
                failures: failures.get(&forwarder).map_or(0, |(count, _)| *count),
            })
        });
        candidates.collect()
    }

    pub(super) async fn dial_detour(
        &self,
        shared: &SharedState,
        chosen: Candidate,
    ) -> Result<OutboundConnection, DialError> {
        let endpoint = shared.detours.endpoint().ok_or(quinn::ConnectError::EndpointStopping)?;
        let address = DetourAddress {
            forwarder: chosen.forwarder,
            peer: self.node,
        };
        let route = Route {
            endpoint,
            address: address.encode(),
        };
        // A busy forwarder is far slower than its round trips predict, and the reports reveal a failed one sooner.
        let connected = timeout(MAX_DIAL_TIMEOUT, self.connect(shared, route, PacketOrdering::InOrder)).await;
        connected.unwrap_or(Err(DialError::Unanswered(PathFault::NoAnswer)))
    }
}
