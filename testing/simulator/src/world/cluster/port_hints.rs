//! Reports of closed ports (rule E9): true ones after a crash, and false ones together with other faults.

use control::leadership::Successors;
use paxos::effect::Input;

use crate::node_index::NodeIndex;
use crate::verification::coverage::CoveragePoint;

use super::Cluster;
use super::event::{Event, NodeEvent};

/// The chance in a thousand that a crash leaves the machine running, so that it reports the closed port.
const PROCESS_ONLY_CHANCE: u32 = 600;
/// The chance in a thousand that a fault comes with false reports about its target.
const FALSE_HINT_CHANCE: u32 = 200;
/// The chance in a thousand that a report reaches a given peer.
const DELIVERY_CHANCE: u32 = 800;

impl Cluster {
    /// Usually notifies the peers that the port of the crashed node `host` is closed. Otherwise its machine is down.
    pub(super) fn send_port_hints(&mut self, host: NodeIndex) {
        let is_process_only = self.random.hints.chance(PROCESS_ONLY_CHANCE);
        self.nodes[host.index()].machine_crashed = !is_process_only;
        if is_process_only {
            self.schedule_port_hints(host);
        }
    }

    /// Sometimes notifies the peers that the port of `host` is closed, whatever its state.
    pub(super) fn send_false_port_hints(&mut self, host: NodeIndex) {
        if self.random.hints.chance(FALSE_HINT_CHANCE) {
            if self.nodes[host.index()].leads() {
                self.tally.coverage.hit(CoveragePoint::FalseHintAboutLeader);
            }
            self.schedule_port_hints(host);
        }
    }

    fn schedule_port_hints(&mut self, peer: NodeIndex) {
        for host in NodeIndex::all(self.nodes.len()).filter(|host| *host != peer) {
            if self.random.hints.chance(DELIVERY_CHANCE) {
                let delay = self.random.hints.exponential(self.plan.tuning.heartbeat_interval);
                let what = NodeEvent::PortClosed { peer };
                self.schedule_in(delay, Event::At { host, boot: None, what });
            }
        }
    }

    pub(super) fn on_port_closed(&mut self, host: NodeIndex, peer: NodeIndex) {
        let now = self.now;
        self.trace
            .line(|| format!("{now:?} {host} is notified that the port of {peer} is closed"));
        let home = self.leadership.home.clone();
        if let Some(process) = self.process(host) {
            let replica = &mut process.replica;
            // As if the peers' settings were unknown. The hints about silent hosts cover the other case.
            let min_reluctance =
                Successors::of(peer.node(), replica.configuration().members(), &home, |_| 0).min_reluctance();
            replica.handle_input(
                process.clock.read(now),
                Input::PortClosed {
                    node: peer.node(),
                    min_reluctance,
                },
            );
        }
    }
}
