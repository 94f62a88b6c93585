//! The simulated keyspace supervisor, which coordinates a node's logs in rounds. It makes its decisions with the code
//! of a real node ([`Keyspace::participation`], [`Keyspace::target_configuration`], [`Keyspace::placement_step`]).

use paxos::{RequestId, RiskWaivers};
use quorum::{Configuration, Epoch};
use storage::machine::{
    Command, Keyspace, KeyspaceChange, KeyspaceDiskState, Participation, PlacementCommand, PlacementStep,
};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::logs::ProcessView;

use super::placements::placement_rule;
use super::{DEFAULT_LOG, MultiLogCluster};

/// The mean number of rounds between two publications of a node's status.
const PUBLISH_INTERVAL_ROUNDS: u64 = 16;
/// The mean age of the catalogue at a keyspace's leader and at the other nodes, in runs with placements.
const LEADER_LAG_ROUNDS: u64 = 2;
const FOLLOWER_LAG_ROUNDS: u64 = 8;
/// The share of adopted placements after which the leadership moves, as it does for a new home, per mille.
const NEW_HOME_PER_MILLE: u32 = 300;

/// The step of a membership change that a keyspace's leader is waiting for.
pub(super) struct PendingStep {
    boot: u64,
    awaited: AwaitedResult,
}

enum AwaitedResult {
    /// Waiting for the catalogue to record the keyspace's new members, or that they meet the placement.
    Recorded(u64),
    /// S5: waiting for the keyspace's log to adopt a placement.
    Adopted(u64),
    /// S4: waiting for the keyspace's log to record the epoch of `default` whose members it is about to copy.
    Noted {
        number: u64,
        next: Configuration,
        cluster: Epoch,
        waivers: RiskWaivers,
    },
    Changed(RequestId),
}

impl MultiLogCluster {
    /// Runs one round: machine faults, the administrator, and each node's supervisor.
    pub(super) fn supervise(&mut self) -> CheckResult {
        if !self.is_recovering {
            self.inject_machine_faults()?;
        }
        self.manage_members()?;
        self.create()?;
        for log in DEFAULT_LOG + 1..self.logs.len() {
            if let Some(placements) = self.plan.placements.filter(|_| !self.is_recovering) {
                self.manage_placement(log, placements.placement_interval)?;
            }
            for host in self.hosts() {
                if self.plan.placements.is_some() {
                    self.leave_if_allowed(log, host)?;
                }
                self.join_if_allowed(log, host)?;
                self.follow(log, host)?;
            }
            let ledger = self.logs[log].ledger();
            let followed = self.followed[log].check(ledger);
            self.logs[log].filter(followed)?;
            self.check_placement(log)?;
        }
        Ok(())
    }

    /// Returns a keyspace's row in the catalogue, as a node knows it.
    pub(super) fn catalogue_row(&self, log: usize, default: &ProcessView) -> Option<Keyspace> {
        default.keyspaces.catalogue.get(&self.name(log)).cloned()
    }

    /// Proposes the keyspaces that the catalogue lacks. Repeating a proposal is harmless.
    fn create(&mut self) -> CheckResult {
        let views = self
            .hosts()
            .filter_map(|host| Some((host, self.logs[DEFAULT_LOG].view(host)?)));
        let Some((host, view)) = views.into_iter().find(|(_, view)| view.leads) else {
            return Ok(());
        };
        for log in DEFAULT_LOG + 1..self.logs.len() {
            if self.catalogue_row(log, &view).is_none() {
                let genesis = self.logs[log].genesis();
                let is_placed = genesis.members().len() < self.plan.nodes();
                let rule = placement_rule(genesis.members().iter().map(|member| member.region.clone()).collect());
                let keyspace = Keyspace::new(self.name(log), log as u64, String::new(), genesis);
                let payload = if is_placed {
                    self.tally.coverage.hit(CoveragePoint::CreatedWithPlacement);
                    PlacementCommand::Create { keyspace, rule }.encode()
                } else {
                    Command::Keyspace(KeyspaceChange::Create(keyspace)).encode()
                };
                self.propose(DEFAULT_LOG, host, payload)?;
            }
        }
        Ok(())
    }

    /// S1 to S3: decides whether a node joins a keyspace, remains a member of it, or must not participate.
    fn join_if_allowed(&mut self, log: usize, host: NodeIndex) -> CheckResult {
        let Some(default) = self.logs[DEFAULT_LOG].view(host) else {
            return Ok(());
        };
        let Some(catalogue_row) = self.catalogue_row(log, &default) else {
            return Ok(());
        };
        let begun = self.rosters[log][host.index()];
        let found = KeyspaceDiskState {
            begun,
            folder: begun.is_some() && self.logs[log].has_directory(host),
        };
        let seen = match catalogue_row.participation(self.logs[DEFAULT_LOG].id(host), default.trusted, found) {
            Participation::Begins(member) => {
                // Do not join while another node's disk rollback is undetected, because a new incarnation could not
                // detect it (A10).
                if !self.logs[log].may_forget(host) {
                    return Ok(());
                }
                self.logs[log].filter(self.placement_checkers[log].on_begin(member))?;
                if self.placement_checkers[log].has_erased(member.node) {
                    self.tally.coverage.hit(CoveragePoint::ErasedNodeReturned);
                }
                self.rosters[log][host.index()] = Some(member);
                let introduced = catalogue_row.newest().expect("the row names this member");
                self.in_log(log, |cluster| cluster.start_as(host, member.incarnation, introduced))?;
                if begun.is_some() {
                    CoveragePoint::KeyspaceRejoined
                } else {
                    CoveragePoint::KeyspaceJoined
                }
            }
            Participation::FolderLost => CoveragePoint::DirectoryLost,
            Participation::DiskReplaced => CoveragePoint::DiskReplaced,
            Participation::Unproven => CoveragePoint::DiskUnproven,
            Participation::Continues | Participation::Outside => return Ok(()),
        };
        self.tally.coverage.hit(seen);
        Ok(())
    }

    /// S4, S5: makes a keyspace's leader change its members to follow those of `default` and its placement, one step at
    /// a time.
    fn follow(&mut self, log: usize, host: NodeIndex) -> CheckResult {
        let own = self.logs[log].view(host).filter(|view| view.leads);
        let (Some(own), Some(default)) = (own, self.logs[DEFAULT_LOG].view(host)) else {
            self.steps.remove(&(log, host));
            if self.plan.placements.is_some()
                && let Some(default) = self.logs[DEFAULT_LOG].view(host)
            {
                self.delayed_row(log, host, &default, FOLLOWER_LAG_ROUNDS);
            }
            return Ok(());
        };
        if let Some(step) = self.steps.remove(&(log, host))
            && step.boot == own.boot
        {
            return self.continue_step(log, host, step);
        }
        let catalogue_row = self.delayed_row(log, host, &default, LEADER_LAG_ROUNDS);
        let (disk, dismissed) = (self.logs[DEFAULT_LOG].id(host), default.dismissed);
        let cluster = self.published(host, default);
        if dismissed || cluster.index_of(disk.node, disk.incarnation).is_none() {
            return self.in_log(log, |cluster| cluster.transfer_leadership(host));
        }
        let Some(catalogue_row) = catalogue_row else {
            return Ok(());
        };
        if self.offline_removal.is_some()
            || (self.plan.placements).is_some_and(|placements| self.random.below(placements.step_interval) > 0)
        {
            return Ok(());
        }
        if let Some(awaited) = self.begin_step(log, host, &own, &catalogue_row, &cluster)? {
            let boot = own.boot;
            self.steps.insert((log, host), PendingStep { boot, awaited });
        }
        Ok(())
    }

    /// Proposes the first command of a leader's next step, if there is one. `cluster` is the configuration of `default`.
    fn begin_step(
        &mut self,
        log: usize,
        host: NodeIndex,
        own: &ProcessView,
        catalogue_row: &Keyspace,
        cluster: &Configuration,
    ) -> Result<Option<AwaitedResult>, Violation> {
        let (present, adopted) = (&own.newest, own.placement.as_deref());
        let known = catalogue_row.newest();
        if known.is_none_or(|known| known.epoch() < present.epoch()) {
            let change = KeyspaceChange::introduce(catalogue_row.number, present.clone());
            let number = self.propose(DEFAULT_LOG, host, Command::Keyspace(change).encode())?;
            return Ok(Some(AwaitedResult::Recorded(number)));
        }
        if catalogue_row.needs_adoption(adopted) {
            let number = self.propose(log, host, catalogue_row.follow_command(cluster.epoch()))?;
            return Ok(Some(AwaitedResult::Adopted(number)));
        }
        let wanted = catalogue_row.target_configuration(present, cluster);
        let Some(wanted) = wanted.ok().filter(|_| !own.changing) else {
            return Ok(None);
        };
        if wanted.is_same(present) {
            match catalogue_row.placement_step(adopted, present) {
                PlacementStep::Done => return Ok(None),
                PlacementStep::Settle(command) => {
                    let number = self.propose(DEFAULT_LOG, host, command.encode())?;
                    return Ok(Some(AwaitedResult::Recorded(number)));
                }
                // `wanted` has the same members under the next epoch.
                PlacementStep::Fence => self.tally.coverage.hit(CoveragePoint::PlacementFenced),
            }
        }
        let Ok(next) = present.next_step_towards(&wanted) else {
            return Ok(None);
        };
        Ok(Some(AwaitedResult::Noted {
            number: self.propose(log, host, catalogue_row.follow_command(cluster.epoch()))?,
            next,
            cluster: cluster.epoch(),
            waivers: catalogue_row.waivers(cluster),
        }))
    }

    /// Returns the catalogue row from which a node takes its next step as a leader. In runs with placements it is `lag`
    /// rounds old on average, as if the node were slow to apply the log of `default`.
    fn delayed_row(&mut self, log: usize, host: NodeIndex, default: &ProcessView, lag: u64) -> Option<Keyspace> {
        if self.plan.placements.is_none() || self.random.below(lag) == 0 {
            let catalogue_row = self.catalogue_row(log, default)?;
            self.delayed_rows.insert((log, host), catalogue_row.clone());
            return Some(catalogue_row);
        }
        self.delayed_rows.get(&(log, host)).cloned()
    }

    /// Returns the newest configuration of `default` in the node's last published status. The status is published only
    /// occasionally, so the catalogue may be newer.
    fn published(&mut self, host: NodeIndex, default: ProcessView) -> Configuration {
        match self.published.get(&host) {
            Some((boot, known)) if *boot == default.boot && self.random.below(PUBLISH_INTERVAL_ROUNDS) > 0 => {
                known.clone()
            }
            _ => {
                let newest = default.newest;
                self.published.insert(host, (default.boot, newest.clone()));
                newest
            }
        }
    }

    /// Advances a membership change to its next step, if the result of the pending step has arrived.
    fn continue_step(&mut self, log: usize, host: NodeIndex, step: PendingStep) -> CheckResult {
        let boot = step.boot;
        let awaited = match step.awaited {
            AwaitedResult::Recorded(number) => match self.logs[DEFAULT_LOG].take_change_result(number) {
                // The result is lost if the process of `default` crashes, so eventually give up.
                None if self.random.below(32) > 0 => AwaitedResult::Recorded(number),
                _ => return Ok(()),
            },
            AwaitedResult::Adopted(number) => match self.logs[log].take_change_result(number) {
                None => AwaitedResult::Adopted(number),
                Some(true) if self.random.chance(NEW_HOME_PER_MILLE) => {
                    return self.in_log(log, |cluster| cluster.transfer_leadership(host));
                }
                Some(_) => return Ok(()),
            },
            AwaitedResult::Noted {
                number,
                next,
                cluster,
                waivers,
            } => match self.logs[log].take_change_result(number) {
                None => AwaitedResult::Noted {
                    number,
                    next,
                    cluster,
                    waivers,
                },
                Some(false) => return Ok(()),
                // A small placement may not survive the loss of a disk that the leader has not noticed yet.
                Some(true) if self.plan.placements.is_some() && !self.logs[log].could_survive_damage(&next) => {
                    return Ok(());
                }
                Some(true) => {
                    self.followed[log].on_requested(&next, cluster);
                    self.tally.coverage.hit(CoveragePoint::MembersFollowed);
                    AwaitedResult::Changed(self.in_log(log, |log| log.reconfigure(host, next, waivers))?)
                }
            },
            AwaitedResult::Changed(id) if self.logs[log].awaits(host, boot, id) => AwaitedResult::Changed(id),
            AwaitedResult::Changed(_) => return Ok(()),
        };
        self.steps.insert((log, host), PendingStep { boot, awaited });
        Ok(())
    }
}
