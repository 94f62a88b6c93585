//! Turns what the transport and the clients report into inputs of the core.

use control::leadership::Successors;
use paxos::effect::Input;
use paxos::{MessagePriority, Time};
use status::DiskStatus;
use tracing::warn;
use transport::{FailureHint, InboundFrames, StreamBacklog, TrafficClass};

use super::{Driver, frames};

impl Driver {
    /// Passes the messages in a peer's frames to the core.
    pub(super) fn receive(&mut self, now: Time, inbound: InboundFrames) {
        let full_disk = self.disk_on_reserve();
        for frame in inbound.frames {
            if self.peers.receive_report(inbound.from, &frame) {
                continue;
            }

            let envelope = match frames::decode(inbound.from, frame) {
                Ok(envelope) => envelope,
                Err(error) => {
                    self.metrics.count_invalid_frame();
                    warn!(peer = %inbound.from, reason = %error, "dropped invalid frame from peer");
                    continue;
                }
            };

            // C14: the sender of a request that is not admitted tries its next peer.
            if !self.publisher.comparison.admit(&envelope, self.alpha()) {
                continue;
            }

            // The reserve is checked before each message, because one batch of frames could use it up.
            if full_disk.is_some() && !self.update_pause(now, full_disk) {
                self.reserve_usage.record_message(&envelope.message);
            }
            self.recorder.on_received(now, &envelope);
            self.commit_notices.record_received(now, &envelope);
            self.replica.handle_input(now, Input::Receive(envelope));
        }
    }

    /// Pauses the core while it could exceed its half of the reserve on `full_disk`. Returns whether it is paused.
    pub(super) fn update_pause(&mut self, now: Time, full_disk: Option<DiskStatus>) -> bool {
        let is_paused = full_disk.is_some_and(|disk| self.reserve_usage.must_pause(disk));
        self.replica.handle_input(now, Input::PauseValues(is_paused));
        is_paused
    }

    /// E9, E17: tells the core that a peer has probably failed, and how reluctant its best successor is.
    pub(super) fn report_failure_hint(&mut self, now: Time, hint: FailureHint) {
        let (FailureHint::PortClosed(node) | FailureHint::HostSilent(node)) = hint;
        let members = self.replica.configuration().members();
        let settings = &self.publisher.settings;
        let configured = |member| self.peers.configured_reluctance(member, settings.reluctance);
        let successors = Successors::of(node, members, &self.publisher.status.borrow().home, configured);

        let input = match hint {
            FailureHint::PortClosed(_) => Input::PortClosed {
                node,
                min_reluctance: successors.min_reluctance(),
            },
            FailureHint::HostSilent(_) => Input::HostSilent {
                node,
                min_reluctance: successors.min_reluctance_after_silence(settings.node),
            },
        };
        self.replica.handle_input(now, input);
    }

    /// X6: tells the core whose clients have gone. This must precede every input that can cause a retransmission.
    pub(super) fn report_cancellations(&mut self) {
        let cancelled = self.waiters.take_cancelled();
        if !cancelled.is_empty() {
            self.replica.handle_input(self.clock.now(), Input::Cancel(cancelled));
        }
    }

    /// N10: tells the core that a peer's message is still arriving.
    pub(super) fn report_backlog(&mut self, backlog: StreamBacklog) {
        let priority = match backlog.class {
            TrafficClass::Control => MessagePriority::Control,
            TrafficClass::Replication => MessagePriority::Replication,
            TrafficClass::Bulk => MessagePriority::Bulk,
            // The nodes at the ends of a detour see their own streams.
            TrafficClass::Detour => return,
        };

        let (node, lasted) = (backlog.from, backlog.lasted);
        let is_other_log = backlog
            .log
            .is_some_and(|log| log != self.publisher.settings.cluster_id().0);
        let input = if is_other_log && priority == MessagePriority::Replication {
            Input::ReceivingOtherLog { node, lasted }
        } else {
            Input::Receiving { node, priority, lasted }
        };
        self.replica.handle_input(self.clock.now(), input);
    }

    /// N1: tells the core about the members to or from which messages may have been lost.
    pub(super) fn report_losses(&mut self) {
        self.report_cancellations();

        let nodes = self.replica.configuration().members().iter().map(|member| member.node);
        for node in self.loss_counts.take_changed(&self.transport, nodes) {
            let input = Input::MessagesLost { node };
            self.replica.handle_input(self.clock.now(), input);
        }
    }
}
