//! The simulated administrator of a cluster with keyspaces, who replaces members that lost their disk, and occasionally
//! removes a member and adds it again.

use paxos::{RequestId, RiskWaivers};
use quorum::{Configuration, Incarnation, Member, Role};

use crate::node_index::NodeIndex;
use crate::verification::checker::CheckResult;
use crate::world::cluster::logs::ProcessView;

use super::{DEFAULT_LOG, MultiLogCluster};

/// A configuration change that a node is working on.
pub(super) struct PendingChange {
    host: NodeIndex,
    boot: u64,
    id: RequestId,
}

impl MultiLogCluster {
    pub(super) fn manage_members(&mut self) -> CheckResult {
        for host in self.hosts() {
            if self.logs[DEFAULT_LOG].is_lost(host) {
                // All logs of a node share one process and one disk.
                self.lose_keyspaces(host)?;
            }
            self.replace_disk(host)?;
        }
        for log in 0..self.logs.len() {
            self.change_members(log)?;
        }
        Ok(())
    }

    /// If the node's incarnation differs from the one in the configuration of `default`, gives the node an empty disk
    /// for all logs and starts it as that incarnation.
    fn replace_disk(&mut self, host: NodeIndex) -> CheckResult {
        let default = &self.logs[DEFAULT_LOG];
        let newest = default.ledger().newest().clone();
        let Some(member) = newest.member(host.node()) else {
            return Ok(());
        };
        let is_other = member.incarnation != default.id(host).incarnation;
        if !is_other || !self.logs.iter().all(|log| log.may_forget(host)) || !self.may_lose_keyspaces(host) {
            return Ok(());
        }
        self.lose_keyspaces(host)?;
        self.copies.remove(&host);
        let life = member.incarnation;
        self.in_log(DEFAULT_LOG, |default| default.start_as(host, life, newest))
    }

    /// Returns whether every keyspace in which the node participates can tolerate the loss of the node's data.
    fn may_lose_keyspaces(&self, host: NodeIndex) -> bool {
        let mut others = self.logs[DEFAULT_LOG + 1..].iter();
        others.all(|log| log.is_lost(host) || log.can_lose(host))
    }

    pub(super) fn lose_keyspaces(&mut self, host: NodeIndex) -> CheckResult {
        for log in DEFAULT_LOG + 1..self.logs.len() {
            self.rosters[log][host.index()] = None;
            if !self.logs[log].is_lost(host) {
                self.in_log(log, |cluster| cluster.lose_directory(host))?;
            }
        }
        Ok(())
    }

    /// Returns whether some member of a log has lost its data for that log, including its promises.
    pub(super) fn has_member_without_data(&self, log: usize) -> bool {
        let cluster = &self.logs[log];
        let mut members = cluster.ledger().newest().members().iter();
        members.any(|member| {
            let host = NodeIndex::of(member.node);
            cluster.is_lost(host) || cluster.id(host).incarnation != member.incarnation
        })
    }

    /// Requests the next change towards the target members of a log.
    fn change_members(&mut self, log: usize) -> CheckResult {
        if let Some(asked) = self.pending_changes.get(&log) {
            if self.logs[log].awaits(asked.host, asked.boot, asked.id) {
                return Ok(());
            }
            self.pending_changes.remove(&log);
        }
        let views = self.hosts().filter_map(|host| Some((host, self.logs[log].view(host)?)));
        let Some((host, view)) = views.into_iter().find(|(_, view)| view.leads && !view.changing) else {
            return Ok(());
        };
        let Some(target_configuration) = self.target_configuration(log, &view) else {
            return Ok(());
        };
        let Ok(next) = view.newest.next_step_towards(&target_configuration) else {
            return Ok(());
        };
        if next.is_same(&view.newest) {
            return Ok(());
        }
        if log != DEFAULT_LOG && self.plan.placements.is_some() && !self.admits_manual_change(&view, &next) {
            return Ok(());
        }
        // The simulated nodes cannot move to other zones, so waive the checks against depending on one disk or one
        // zone.
        let waivers = RiskWaivers {
            behind: false,
            one_disk: true,
            one_zone: true,
        };
        let (boot, id) = (
            view.boot,
            self.in_log(log, |cluster| cluster.reconfigure(host, next, waivers))?,
        );
        self.pending_changes.insert(log, PendingChange { host, boot, id });
        Ok(())
    }

    /// Returns the configuration that the administrator wants a log to reach. Keyspaces copy the members of `default`
    /// automatically, so the administrator only needs to replace a member that lost the keyspace's directory.
    fn target_configuration(&self, log: usize, view: &ProcessView) -> Option<Configuration> {
        let newest = &view.newest;
        let later = Incarnation(newest.epoch().0 + 1);
        let present = |member: &Member| {
            let host = NodeIndex::of(member.node);
            let stays = self.wanted.contains(host.0) || log != DEFAULT_LOG;
            let cluster = &self.logs[log];
            let is_same = member.incarnation == cluster.id(host).incarnation;
            // A keyspace automatically replaces a member that lost its whole disk.
            let begun = log == DEFAULT_LOG || self.rosters[log][host.index()].is_some();
            // S6: a member outside the placement cannot be replaced. It is about to leave anyway.
            let is_inside = (view.placement.as_ref()).is_none_or(|adopted| adopted.rule.allows(&member.region));
            let replaced = cluster.is_lost(host) && is_same && begun && is_inside;
            stays.then(|| Member {
                incarnation: if replaced { later } else { member.incarnation },
                role: if log == DEFAULT_LOG { Role::Voter } else { member.role },
                ..member.clone()
            })
        };
        let mut proposal = newest.proposal().clone();
        proposal.members = newest.members().iter().filter_map(present).collect();
        if log == DEFAULT_LOG {
            let absent = self.plan.configuration.members().iter();
            let absent = absent.filter(|member| newest.member(member.node).is_none());
            let absent = absent.filter(|member| self.wanted.contains(NodeIndex::of(member.node).0));
            // A re-added node gets an empty disk, so wait until every keyspace has removed its old incarnation.
            let absent = absent.filter(|member| {
                let mut keyspaces = self.logs[DEFAULT_LOG + 1..].iter();
                keyspaces.all(|log| log.ledger().newest().member(member.node).is_none())
            });
            proposal.members.extend(absent.map(|member| Member {
                incarnation: later,
                ..member.clone()
            }));
        }
        newest.followed_by(proposal).ok()
    }
}
