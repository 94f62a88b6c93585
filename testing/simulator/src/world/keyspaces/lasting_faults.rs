//! M10: the last phase of some runs. Machines stop or fill their disks for good, so that leaders may have only their
//! phase-2 quorums, or links fail during changes. The controllers and the administrator continue, and afterwards
//! those logs must still commit.

use quorum::{NodeSet, Role};
use storage::machine::{Command, KeyspaceChange};

use super::commands::{AdminCommand, CommandKind, MemberEdit};
use super::machines::Power;
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::checker::assessment::has_quorums;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::LogRequest;
use crate::world::cluster::logs::ProcessView;

/// In election timeouts: how long the administrator runs commands, the pause in which they take effect, and how long a
/// log may then take to commit.
const COMMAND_TIMEOUTS: u32 = 24;
const PAUSE_TIMEOUTS: u32 = 8;
const COMMIT_TIMEOUTS: u32 = 200;

impl MultiLogCluster {
    pub(super) fn run_lasting_faults(&mut self, served: &[usize]) -> CheckResult {
        // Few machines could fail if all logs had to keep their quorums.
        let mut logs = served.to_vec();
        logs.retain(|log| *log == DEFAULT_LOG || self.plan.driver.fails_links || self.random.chance(600));
        // E11 assumes that no fault interrupts a transfer.
        let resting_leader = |log: &usize| {
            let (host, own) = self.leader(*log)?;
            own.status.handing_over.is_none().then_some(host)
        };
        let leaders = Vec::from_iter(logs.iter().filter_map(resting_leader));
        if leaders.len() < logs.len() || !self.operations.is_empty() || !self.stepped_commands.is_empty() {
            return Ok(());
        }
        let mut followers = Vec::from_iter(
            self.hosts()
                .filter(|host| !leaders.contains(host) && !self.plan.driver.fails_links),
        );
        self.random.shuffle(&mut followers);
        let mut healthy = self.all_hosts();
        for host in followers {
            let others = healthy.minus(host.set());
            if !logs.iter().all(|log| self.commits_with(*log, others)) || self.random.chance(200) {
                continue;
            }
            healthy = others;
            if self.random.chance(500) {
                self.power_off(host, self.now)?;
                self.machines[host.index()].power = Power::Failed;
            } else {
                self.log_control(|| format!("the disk of {host} is full"));
                (served.iter()).try_for_each(|log| self.in_log(*log, |cluster| cluster.set_disk_space(host, false)))?;
            }
        }
        if logs
            .iter()
            .any(|log| !self.logs[*log].ledger().can_make_progress(healthy))
        {
            self.tally.coverage.hit(CoveragePoint::CommitQuorumOnly);
        }
        let timeout = self.plan.tuning.election_timeout;
        let commands_end = self.now + timeout * COMMAND_TIMEOUTS;
        self.last_commands_end = Some(commands_end);
        while self.now < commands_end + timeout * PAUSE_TIMEOUTS {
            self.next()?;
        }
        logs.iter().try_for_each(|log| self.check_commits(*log))
    }

    /// Returns whether a log commits with these nodes, now and after the changes that have begun. R3: a new
    /// configuration needs both quorums to take effect.
    fn commits_with(&self, log: usize, hosts: NodeSet) -> bool {
        let mut later = self.logs[log]
            .ledger()
            .possible()
            .skip(1)
            .chain(self.checked_changes(log));
        self.logs[log].commits_with(hosts)
            && later.all(|next| has_quorums(next, |member| hosts.contains(NodeIndex::of(member.node).0)))
    }

    /// Draws a command for this phase. Many are aimed at a leader, which may have no successor.
    pub(super) fn draw_last_command(&mut self, default: &ProcessView) -> Option<AdminCommand> {
        if self.random.chance(750) {
            return self
                .draw_command(default)
                .filter(|command| !matches!(command.kind, CommandKind::Delete { .. }));
        }
        let log = self.random.index(self.logs.len());
        let edits = [
            (log, MemberEdit::SetRole(Role::Acceptor)),
            (DEFAULT_LOG, MemberEdit::Remove),
        ];
        let (changed, edit) = self.random.pick(&edits).clone();
        Some(CommandKind::Member(self.leader(log)?.0, edit).of(changed))
    }

    fn check_commits(&mut self, log: usize) -> CheckResult {
        let limit = self.now + self.plan.tuning.election_timeout * COMMIT_TIMEOUTS;
        let mut request = None;
        while self.now < limit {
            if self
                .take_response(log, &mut request)
                .is_some_and(|response| response.is_success())
            {
                return Ok(());
            }
            if request.is_none()
                && let Some((host, own)) = self.leader(log)
            {
                let region = own.keyspaces.home.clone();
                let command = Command::Keyspace(KeyspaceChange::Home { region });
                request = Some(self.submit(log, host, LogRequest::Propose(command.encode()))?);
            }
            (0..16).try_for_each(|_| self.next())?;
        }
        self.logs[log].filter(self.explain_stop(log))
    }

    fn explain_stop(&self, log: usize) -> CheckResult {
        ensure!(
            false,
            KeepsCommitting,
            "{} has stopped without a further fault; its leader is {:?}, and its configurations are {:?}",
            keyspace_name(log),
            self.leader(log).map(|(host, _)| host),
            Vec::from_iter(self.logs[log].ledger().unretired().map(quorum::Configuration::proposal))
        );
        Ok(())
    }
}
