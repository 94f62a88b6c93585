//! Links that fail for good, and the detours around them. As in the transport, a keyspace's messages may pass only a
//! member of the newest configuration that their sender knows. A detour adds no delay, and is found within one round.

use std::time::Duration;

use control::links::{FailedLink, LinkReport, find_unusable};
use quorum::Configuration;

use super::{DEFAULT_LOG, MultiLogCluster};
use crate::node_index::NodeIndex;
use crate::verification::coverage::CoveragePoint;

/// The age of every link's state in the reports. It is long enough to confirm a failure.
const LINK_AGE: Duration = Duration::from_secs(60);

impl MultiLogCluster {
    /// Fails the links between two regions, or a single link, if all members of each log keep a path to each other
    /// whichever requested change takes effect. A later step of a move may still take that path away.
    pub(super) fn fail_links(&mut self) {
        let members = self.logs[DEFAULT_LOG].ledger().newest().members().to_vec();
        let [one, other] = [(); 2].map(|()| self.random.pick(&members));
        let is_single = one.region == other.region || self.random.chance(300);
        let [near, far] = [one, other].map(|end| {
            let side = members
                .iter()
                .filter(|member| *member == end || (!is_single && member.region == end.region));
            Vec::from_iter(side.map(|member| NodeIndex::of(member.node)))
        });
        if one == other {
            return;
        }
        let before = self.cut_links.clone();
        for from in &near {
            (self.cut_links).extend(far.iter().flat_map(|to| [(*from, *to), (*to, *from)]));
        }
        if self.cut_links != before && (0..self.logs.len()).all(|log| self.stays_connected(log)) {
            self.log_control(|| format!("the links between {near:?} and {far:?} fail"));
            self.tally.coverage.hit(CoveragePoint::DetourUsed);
        } else {
            self.cut_links = before;
        }
    }

    /// Returns whether a keyspace has yet to meet its placement, or a log is changing its configuration.
    pub(super) fn is_moving(&self) -> bool {
        let mut placements = self.keyspace_logs().filter_map(|log| self.chosen_row(log)?.placement);
        placements.any(|placement| !placement.met) || self.logs.iter().any(|log| log.ledger().unretired().count() > 1)
    }

    fn stays_connected(&self, log: usize) -> bool {
        let possible = || self.logs[log].ledger().possible();
        let is_member = |host: NodeIndex| possible().any(|known| known.member(host.node()).is_some());
        let mut links = (self.cut_links.iter()).filter(|(from, to)| is_member(*from) && is_member(*to));
        links.all(|(from, to)| possible().all(|known| self.find_forwarder(*from, *to, Some(known)).is_some()))
    }

    /// Returns a running node that has direct links to both ends, and is a member of `among` if that is given.
    fn find_forwarder(&self, from: NodeIndex, to: NodeIndex, among: Option<&Configuration>) -> Option<NodeIndex> {
        let is_permitted = |via: NodeIndex| among.is_none_or(|known| known.member(via.node()).is_some());
        self.hosts()
            .find(|via| is_permitted(*via) && self.is_direct(from, *via) && self.is_direct(*via, to))
    }

    fn is_direct(&self, from: NodeIndex, to: NodeIndex) -> bool {
        let is_running = |host| self.logs[DEFAULT_LOG].known_configuration(host).is_some();
        from != to && !self.cut_links.contains(&(from, to)) && is_running(from) && is_running(to)
    }

    /// Opens each failed link for the logs that have a detour, and closes it for the others.
    pub(super) fn update_detours(&mut self) {
        if !self.cut_links.is_empty() {
            self.update_link_reports();
        }
        for (from, to) in self.cut_links.clone() {
            for log in 0..self.logs.len() {
                let members = self.logs[log].known_configuration(from).filter(|_| log != DEFAULT_LOG);
                let is_open = self.find_forwarder(from, to, members).is_some();
                self.in_log(log, |cluster| cluster.set_path(from, to, is_open));
            }
        }
    }

    /// Replaces the reports of the nodes that have a working link. The last report of an isolated node stays.
    fn update_link_reports(&mut self) {
        for from in self.hosts() {
            if self.logs[DEFAULT_LOG].known_configuration(from).is_none() {
                self.link_reports.retain(|report| report.from != from.node());
            } else if self.hosts().any(|to| self.is_direct(from, to)) {
                let reports = Vec::from_iter(
                    self.hosts()
                        .filter(|to| *to != from)
                        .map(|to| self.report_link(from, to)),
                );
                self.link_reports.retain(|report| report.from != from.node());
                self.link_reports.extend(reports);
            }
        }
    }

    fn report_link(&self, from: NodeIndex, to: NodeIndex) -> LinkReport {
        let is_direct = self.is_direct(from, to);
        LinkReport {
            from: from.node(),
            to: to.node(),
            is_direct,
            via: self
                .find_forwarder(from, to, None)
                .filter(|_| !is_direct)
                .map(NodeIndex::node),
            age: LINK_AGE,
            report_age: Duration::ZERO,
            forwards: true,
            allows_any_forwarder: false,
        }
    }

    /// Returns the failed links as the control plane derives them.
    pub(super) fn failed_links(&self) -> Vec<FailedLink> {
        find_unusable(&self.link_reports)
    }
}
