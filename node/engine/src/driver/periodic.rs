//! The driver's periodic tasks: what changes too slowly, or costs too much, to be checked for every batch.

use std::time::Duration;

use paxos::Time;
use paxos::effect::Input;
use quorum::NodeId;
use transport::LinkState;

use super::Driver;

impl Driver {
    /// Passes the transport's measurements to the core, and publishes the status.
    pub(super) fn run_periodic_tasks(&mut self, lateness: Duration) {
        let now = self.clock.now();
        let members = self.replica.configuration().members();
        let nodes = Vec::from_iter(members.iter().map(|member| member.node));
        for node in &nodes {
            self.report_path(now, *node);
        }

        // These reports describe the whole node, so only `default` sends them.
        let settings = &self.publisher.settings;
        if settings.keyspace.is_none() {
            self.peers.send_reports(settings.reluctance, &nodes, &self.transport);
            self.recorder.sample_node(now, lateness, &self.transport);
        }

        self.report_losses();
        self.peers.sync_with_core(&self.replica, &self.transport);
        self.replica.handle_input(now, Input::LoggedTerm(self.leases.term()));
        self.update_log_retention();

        let core = self.replica.status();
        let disk = *self.publisher.space.borrow();
        self.memory.record_log(core.log_bytes);
        self.reserve_usage.recount(core.chosen, core.flushed, disk);
        self.publish();

        let leader = self.publisher.status.borrow().leader;
        self.recorder.refresh(now, self.replica.configuration(), leader);
    }

    /// E14: tells the core the round trip to a peer, or that the peer does not respond.
    fn report_path(&mut self, now: Time, node: NodeId) {
        let log = self.publisher.settings.cluster_id().0;

        // The link's state is checked too, because the connection to a failed peer stays open until its idle timeout.
        if self.transport.link_state(node) == LinkState::Down || !self.transport.reaches(node, log) {
            self.replica.handle_input(now, Input::PathDown(node));
        } else if let Some(round_trip) = self.transport.round_trip(node) {
            self.replica.handle_input(now, Input::Path { node, round_trip });
        }
    }
}
