//! Sends, forwards and receives the packets of detours, and the reports about links.

use std::sync::Arc;

use bytes::Bytes;
use quorum::NodeId;
use tokio::sync::mpsc;

use super::links::{self, LinkReport, LinkState};
use super::message::DetourMessage;
use super::socket::{DetourAddress, Packet};
use crate::handle::SharedState;
use crate::{DetourMode, FailureHint};

/// Sends the endpoint's `packets` to their forwarders, and this node's reports to its peers, until shutdown.
pub(crate) async fn run(shared: Arc<SharedState>, mut packets: mpsc::Receiver<Packet>) {
    let mut closed = shared.detours.closed.subscribe();
    let send_packets = async {
        while let Some((address, packet)) = packets.recv().await {
            send(&shared, address.forwarder, DetourMessage::Forward(address.peer, packet));
        }
    };
    tokio::select! {
        () = send_packets => {}
        () = links::send_reports(&shared) => {}
        () = announce_closed_ports(&shared) => {}
        _ = closed.wait_for(|closed| *closed) => {}
    }
}

/// Handles a frame from a peer. `is_direct` says whether it has arrived on a direct connection. Never waits.
pub(crate) fn on_frame(shared: &SharedState, from: NodeId, is_direct: bool, frame: Bytes) {
    let (Some(_), Some(message)) = (shared.member(from), DetourMessage::decode(frame)) else {
        return;
    };
    match message {
        DetourMessage::Report(node, report) => on_report(shared, from, node, report),
        _ if !is_direct || shared.settings.detours == DetourMode::Off => {}
        DetourMessage::Forward(to, packet) => {
            let bytes = packet.len() as u64;
            if let Some(link) = shared.member(to)
                && link.send_detour_frame(DetourMessage::Deliver(from, packet).encode())
            {
                link.metrics.forwarded.inc_by(bytes);
            }
        }
        DetourMessage::Deliver(peer, packet) => {
            let address = DetourAddress { forwarder: from, peer };
            // The detour's sender retransmits a dropped packet.
            let _ = shared.detours.received.try_send((address, packet));
        }
        DetourMessage::PortClosed(node) => {
            if let Some(link) = shared.link(node).filter(|link| link.forwarder() == Some(from)) {
                shared
                    .failure_watchers
                    .report(FailureHint::PortClosed(node), &link.metrics);
            }
        }
    }
}

/// Stores the report of `node`. If that node has sent it itself, passes it on to the members that it cannot reach.
fn on_report(shared: &SharedState, from: NodeId, node: NodeId, report: LinkReport) {
    if shared.member(node).is_none() {
        return;
    }
    if from == node {
        for (to, _) in report.links.iter().filter(|(_, link)| link.state == LinkState::Down) {
            send(shared, *to, DetourMessage::Report(node, report.clone()));
        }
    } else if shared.link(node).is_some_and(|link| link.state() != LinkState::Down) {
        // The node's own reports arrive, and may have overtaken this one.
        return;
    }
    let me = shared.settings.identity.node;
    let accepts = report.accepts_packets_from(me);
    let previous = shared.detours.reports.insert(node, report);
    if previous.is_none_or(|previous| previous.accepts_packets_from(me) != accepts) {
        shared.detours.link_changed.notify_one();
    }
}

/// Reports a closed port to the nodes without a direct path to it, because they cannot probe it. Never returns.
async fn announce_closed_ports(shared: &SharedState) {
    let mut failures = shared.failure_watchers.subscribe();
    loop {
        let FailureHint::PortClosed(closed) = failures.next().await else {
            continue;
        };
        for (node, (report, _)) in shared.detours.reports.current() {
            if report.state(closed).is_some_and(|state| state != LinkState::Direct) {
                send(shared, node, DetourMessage::PortClosed(closed));
            }
        }
    }
}

fn send(shared: &SharedState, to: NodeId, message: DetourMessage) {
    if let Some(link) = shared.member(to) {
        link.send_detour_frame(message.encode());
    }
}
