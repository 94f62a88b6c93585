//! Extra detours, for the logs that may not pass the forwarder of the link's own detour.
//!
//! Each is a [`PeerLink`] with its own queues and one fixed forwarder. Its ALPN protocol tells the peer that the
//! connection replaces no other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream::FuturesUnordered};
use quorum::NodeId;
use tokio::time::sleep;
use tracing::{debug, info};

use super::rerouting::{FAILURE_LIFETIME, Failures};
use super::{OutboundConnection, PeerLink, liveness};
use crate::LinkState;
use crate::detour::choice::{Candidate, choose};
use crate::dialer::{DialError, Route};
use crate::frames::FrameScope;
use crate::handle::SharedState;
use crate::quic::CLOSE_REPLACED;

/// How often a link without a direct path checks which extra detours it needs.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a failed dial.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl PeerLink {
    /// Returns the extra detour for frames that the link's own connection may not carry.
    pub(crate) fn find_extra_detour(&self, scope: FrameScope) -> Option<Arc<PeerLink>> {
        let extras = self.extra_detours.read();
        let permits = |forwarder| self.residency.permits(scope, forwarder);
        let (_, extra) = extras.iter().find(|(forwarder, _)| permits(**forwarder))?;
        (!permits(self.forwarder()?)).then(|| extra.clone())
    }

    /// Returns the route of the extra detour for this scope.
    pub(crate) fn extra_route(&self, scope: FrameScope) -> Option<Route> {
        self.find_extra_detour(scope)?.route()
    }

    /// Keeps a detour open for every log that has a permitted forwarder. Never returns.
    pub(super) async fn keep_extra_detours(&self, shared: &SharedState) {
        let (mut running, mut forwarders, mut failures) = (FuturesUnordered::new(), Vec::new(), Failures::new());
        let mut status = self.status.subscribe();
        loop {
            let is_due = async {
                sleep(CHECK_INTERVAL).await;
                let _ = status
                    .wait_for(|(state, _)| matches!(state, LinkState::Detour(_)))
                    .await;
            };
            tokio::select! {
                Some(ended) = running.next() => {
                    forwarders.retain(|forwarder| *forwarder != ended);
                    let count = failures.get(&ended).map_or(0, |(count, _)| *count);
                    failures.insert(ended, (count.saturating_add(1), Instant::now()));
                }
                () = is_due => {
                    failures.retain(|_, (_, last)| last.elapsed() < FAILURE_LIFETIME);
                    if let Some(chosen) = self.choose_extra_forwarder(shared, &forwarders, &failures) {
                        forwarders.push(chosen.forwarder);
                        running.push(self.run_extra_detour(shared, chosen));
                    }
                }
            }
        }
    }

    /// Returns the best forwarder for the logs that may pass neither the link's own forwarder nor one of `extras`.
    fn choose_extra_forwarder(
        &self,
        shared: &SharedState,
        extras: &[NodeId],
        failures: &Failures,
    ) -> Option<Candidate> {
        let in_use = [extras, &[self.forwarder()?]].concat();
        let blocked = self.residency.count_blocked(self.node, &in_use);
        if blocked == 0 || !shared.detours.reports.current().contains_key(&self.node) {
            return None;
        }
        let mut candidates = self.list_candidates(shared, failures);
        candidates.retain_mut(|candidate| {
            let forwarders = [in_use.as_slice(), &[candidate.forwarder]].concat();
            candidate.blocked_logs = self.residency.count_blocked(self.node, &forwarders);
            candidate.blocked_logs < blocked && !in_use.contains(&candidate.forwarder)
        });
        choose(&candidates, None)
    }

    /// Dials an extra detour, and uses it until it fails or no log needs it. Returns its forwarder.
    async fn run_extra_detour(&self, shared: &SharedState, chosen: Candidate) -> NodeId {
        let (peer, forwarder) = (self.node.0, chosen.forwarder);
        let extra = Arc::new(PeerLink {
            is_extra_detour: true,
            loss_count: self.loss_count.clone(),
            ..PeerLink::new(self.node, None, shared)
        });
        let opened = async {
            let outbound = extra.dial_detour(shared, chosen).await?;
            let streams = extra.open_streams(shared, &outbound.connection).await?;
            Ok::<_, DialError>((outbound, streams))
        };
        match opened.await {
            Ok((outbound, streams)) => {
                let _writers = extra.start_writers(&outbound, streams, None);
                *extra.outbound.lock() = Some(outbound.clone());
                let extras = || self.extra_detours.write();
                extras().insert(forwarder, extra.clone());
                self.record_reconnection();
                info!(
                    peer,
                    forwarder = forwarder.0,
                    "using an extra detour for placed keyspaces"
                );
                self.wait_until_unusable(shared, &outbound, forwarder).await;
                extras().remove(&forwarder);
                outbound.connection.close(CLOSE_REPLACED, b"the extra detour has ended");
                self.record_reconnection();
            }
            Err(error) => {
                debug!(peer, forwarder = forwarder.0, %error, "cannot open an extra detour");
                sleep(RETRY_INTERVAL).await;
            }
        }
        forwarder
    }

    async fn wait_until_unusable(&self, shared: &SharedState, extra: &OutboundConnection, forwarder: NodeId) {
        let blocked = |forwarders: &[NodeId]| self.residency.count_blocked(self.node, forwarders);
        let is_needed = |own| blocked(&[own, forwarder]) < blocked(&[own]);
        let unneeded = async {
            while self.forwarder().is_some_and(is_needed) && !self.is_outdated(shared, extra) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = unneeded => {}
            () = liveness::wait_for_silence(extra) => {}
            _ = extra.connection.closed() => {}
            _ = shared.certificates.close_when_invalid(&extra.connection, &extra.peer_certificate) => {}
        }
    }
}
