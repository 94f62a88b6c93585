//! The simulated keyspace supervisor, which coordinates a node's logs in rounds. It makes its decisions with the code
//! of a real node ([`Keyspace::participation`], [`Keyspace::target_configuration`]).

use paxos::{RequestId, RiskWaivers};
use quorum::Configuration;
use storage::machine::{Keyspace, KeyspaceChange, KeyspaceDiskState, Participation};

use crate::node_index::NodeIndex;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::logs::ProcessView;

use super::{DEFAULT_LOG, MultiLogCluster};

/// The mean number of rounds between two publications of a node's status.
const PUBLISH_INTERVAL_ROUNDS: u64 = 16;

/// The step of a membership change that a keyspace's leader is waiting for.
pub(super) struct PendingStep {
    boot: u64,
    awaited: AwaitedResult,
}

enum AwaitedResult {
    /// Waiting for the catalogue to record the keyspace's new members.
    Introduced(u64),
    /// S4: waiting for the keyspace's log to record the epoch of `default` whose members it is about to copy.
    Noted {
        number: u64,
        next: Configuration,
        cluster: Configuration,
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
            for host in self.hosts() {
                self.join_if_allowed(log, host)?;
                self.follow(log, host)?;
            }
            let ledger = self.logs[log].ledger();
            let followed = self.followed[log].check(ledger);
            self.logs[log].filter(followed)?;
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
                let catalogue_row = Keyspace::new(self.name(log), log as u64, String::new(), genesis);
                self.last_request_number += 1;
                let (number, change) = (self.last_request_number, KeyspaceChange::Create(catalogue_row));
                self.in_log(DEFAULT_LOG, |default| {
                    default.propose_keyspace_change(host, number, change)
                })?;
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

    /// S4: makes a keyspace's leader change its members to follow those of `default`, one step at a time.
    fn follow(&mut self, log: usize, host: NodeIndex) -> CheckResult {
        let own = self.logs[log].view(host).filter(|view| view.leads);
        let (Some(own), Some(default)) = (own, self.logs[DEFAULT_LOG].view(host)) else {
            self.steps.remove(&(log, host));
            return Ok(());
        };
        if let Some(step) = self.steps.remove(&(log, host))
            && step.boot == own.boot
        {
            return self.continue_step(log, host, step);
        }
        let catalogue_row = self.catalogue_row(log, &default);
        let (disk, dismissed) = (self.logs[DEFAULT_LOG].id(host), default.dismissed);
        let cluster = self.published(host, default);
        if dismissed || cluster.index_of(disk.node, disk.incarnation).is_none() {
            return self.in_log(log, |cluster| cluster.transfer_leadership(host));
        }
        let Some(catalogue_row) = catalogue_row else {
            return Ok(());
        };
        let boot = own.boot;
        if catalogue_row
            .newest()
            .is_none_or(|known| known.epoch() < own.newest.epoch())
        {
            self.last_request_number += 1;
            let number = self.last_request_number;
            let change = KeyspaceChange::introduce(catalogue_row.number, own.newest);
            let awaited = AwaitedResult::Introduced(number);
            self.steps.insert((log, host), PendingStep { boot, awaited });
            return self.in_log(DEFAULT_LOG, |default| {
                default.propose_keyspace_change(host, number, change)
            });
        }
        let wanted = catalogue_row.target_configuration(&own.newest, &cluster);
        let Some(wanted) = wanted
            .ok()
            .filter(|wanted| !own.changing && !wanted.is_same(&own.newest))
        else {
            return Ok(());
        };
        let Ok(next) = own.newest.next_step_towards(&wanted) else {
            return Ok(());
        };
        self.last_request_number += 1;
        let (number, epoch) = (self.last_request_number, cluster.epoch());
        let awaited = AwaitedResult::Noted { number, next, cluster };
        self.steps.insert((log, host), PendingStep { boot, awaited });
        self.in_log(log, |log| {
            log.propose_keyspace_change(host, number, KeyspaceChange::Follow { cluster: epoch })
        })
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
            AwaitedResult::Introduced(number) => match self.logs[DEFAULT_LOG].take_change_result(number) {
                // The result is lost if the process of `default` crashes, so eventually give up.
                None if self.random.below(32) > 0 => AwaitedResult::Introduced(number),
                _ => return Ok(()),
            },
            AwaitedResult::Noted { number, next, cluster } => match self.logs[log].take_change_result(number) {
                None => AwaitedResult::Noted { number, next, cluster },
                Some(false) => return Ok(()),
                Some(true) => {
                    self.followed[log].on_requested(&next, cluster.epoch());
                    self.tally.coverage.hit(CoveragePoint::MembersFollowed);
                    let waivers = RiskWaivers::required_by(&cluster);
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
