//! The state of all links in the cluster. Each node reports its own links to its peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorum::NodeId;
use tokio::time::{sleep, timeout};

use super::message::DetourMessage;
use crate::handle::SharedState;
use crate::link::PeerLink;
use crate::{DetourMode, Transport};

/// The interval between reports while no link changes.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The minimum interval between reports, which combines simultaneous changes.
const MIN_REPORT_INTERVAL: Duration = Duration::from_millis(20);
/// A report is discarded at this age.
const REPORT_LIFETIME: Duration = Duration::from_secs(6);

/// How one node reaches another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The direct path is in use, and works.
    Direct,
    /// A detour through this forwarder is in use, and works.
    Detour(NodeId),
    /// There is no connection, or the peer has stopped acknowledging packets.
    Down,
}

impl LinkState {
    /// Returns the forwarder of a detour.
    #[must_use]
    pub fn forwarder(self) -> Option<NodeId> {
        match self {
            LinkState::Detour(forwarder) => Some(forwarder),
            LinkState::Direct | LinkState::Down => None,
        }
    }
}

/// One direction between two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The sender, which has reported the link.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The path in use.
    pub state: LinkState,
    /// The time since the direct path last came up or went down.
    pub age: Duration,
    /// The minimum round trip of the path in use, or `None` if the link is down.
    pub round_trip: Option<Duration>,
    /// The time since the report arrived; zero for this node's own links.
    pub report_age: Duration,
    /// The sender's setting.
    pub detours: DetourMode,
}

/// A node's links to the members that it knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LinkReport {
    pub(crate) detours: DetourMode,
    pub(crate) links: BTreeMap<NodeId, ReportedLink>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedLink {
    pub(crate) state: LinkState,
    pub(crate) age: Duration,
    pub(crate) round_trip: Duration,
    /// Whether the link can be one half of a detour: it is direct in both directions, and both nodes allow detours.
    pub(crate) forwards: bool,
}

impl LinkReport {
    /// Returns whether the reporting node exchanges the packets of detours with `node`.
    pub(super) fn accepts_packets_from(&self, node: NodeId) -> bool {
        self.detours != DetourMode::Off && self.state(node) == Some(LinkState::Direct)
    }

    pub(super) fn state(&self, to: NodeId) -> Option<LinkState> {
        self.links.get(&to).map(|link| link.state)
    }
}

/// The latest report of each peer, with its time of arrival.
pub(crate) type Reports = BTreeMap<NodeId, (Arc<LinkReport>, Instant)>;

#[derive(Debug, Default)]
pub(crate) struct ReportTable(Mutex<Reports>);

impl ReportTable {
    /// Stores a report, and returns the previous one.
    pub(super) fn insert(&self, node: NodeId, report: LinkReport) -> Option<Arc<LinkReport>> {
        let mut reports = self.0.lock();
        Some(reports.insert(node, (Arc::new(report), Instant::now()))?.0)
    }

    /// Returns the reports that have not expired.
    pub(crate) fn current(&self) -> Reports {
        let mut reports = self.0.lock();
        reports.retain(|_, (_, arrived)| arrived.elapsed() < REPORT_LIFETIME);
        reports.clone()
    }
}

/// Returns this node's report, given those of its peers.
pub(crate) fn own_report(shared: &SharedState, reports: &Reports) -> LinkReport {
    let (me, detours) = (shared.settings.identity.node, shared.settings.detours);
    let describe = |link: &Arc<PeerLink>| {
        let (state, since) = link.status();
        let peer_accepts = (reports.get(&link.node)).is_some_and(|(report, _)| report.accepts_packets_from(me));
        let reported = ReportedLink {
            state,
            age: since.elapsed(),
            round_trip: link.min_round_trip().unwrap_or_default(),
            forwards: detours != DetourMode::Off
                && state == LinkState::Direct
                && peer_accepts
                && !link.has_heavy_loss(),
        };
        (link.node, reported)
    };
    let links = shared.members().iter().map(describe).collect();
    LinkReport { detours, links }
}

/// Sends this node's report to all members, periodically and after each change. Never returns.
pub(super) async fn send_reports(shared: &SharedState) {
    loop {
        let _ = timeout(REPORT_INTERVAL, shared.detours.link_changed.notified()).await;
        let report = own_report(shared, &shared.detours.reports.current());
        let frame = DetourMessage::Report(shared.settings.identity.node, report).encode();
        for link in shared.members() {
            link.send_detour_frame(frame.clone());
        }
        sleep(MIN_REPORT_INTERVAL).await;
    }
}

impl Transport {
    /// Returns all known links between members, one for each direction. The links from a node are unknown if no peer
    /// reaches that node.
    pub fn links(&self) -> Vec<Link> {
        let (me, now) = (self.shared.settings.identity.node, Instant::now());
        let mut reports = self.shared.detours.reports.current();
        let own = Arc::new(own_report(&self.shared, &reports));
        reports.insert(me, (own.clone(), now));
        let mut links = Vec::new();
        for (from, (report, arrived)) in reports {
            let report_age = now.saturating_duration_since(arrived);
            links.extend(report.links.iter().map(|(to, link)| Link {
                from,
                to: *to,
                state: link.state,
                age: link.age.saturating_add(report_age),
                round_trip: (link.state != LinkState::Down).then_some(link.round_trip),
                report_age,
                detours: report.detours,
            }));
        }
        let is_member = |node| node == me || own.links.contains_key(&node);
        links.retain(|link| is_member(link.from) && is_member(link.to));
        links
    }

    /// Returns how this node reaches a peer. A silent peer's link is down long before its connection times out.
    pub fn link_state(&self, to: NodeId) -> LinkState {
        self.shared.link(to).map_or(LinkState::Down, |link| link.state())
    }
}
