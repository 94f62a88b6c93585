//! The simulated keyspace supervisor, which coordinates a node's logs in rounds. It makes its decisions with the code
//! of a real node ([`Keyspace::participation`], [`Keyspace::target_configuration`]).

use paxos::{RequestId, RiskWaivers};
use quorum::Configuration;
use storage::machine::{KeyspaceDiskState, Keyspace, KeyspaceChange, Participation};

use crate::judge::checker::Verdict;
use crate::judge::coverage::CoveragePoint;
use crate::node_index::NodeIndex;
use crate::world::cluster::logs::View;

use super::{DEFAULT, World};

/// The mean number of rounds between two publications of a node's status.
const PUBLISHED: u64 = 16;

/// The step of a membership change that a keyspace's leader is waiting for.
pub(super) struct Step {
    boot: u64,
    awaited: Awaited,
}

enum Awaited {
    /// The catalogue records the keyspace's new members.
    Introduced(u64),
    /// S4: the keyspace's log records the configuration of `default` that it is about to follow.
    Noted {
        number: u64,
        next: Configuration,
        cluster: Configuration,
    },
    Changed(RequestId),
}

impl World {
    /// Runs one round: machine faults, the administrator, and each node's supervisor.
    pub(super) fn keep(&mut self) -> Verdict {
        if !self.calm {
            self.strike_machines()?;
        }
        self.look_after_members()?;
        self.create()?;
        for log in DEFAULT + 1..self.logs.len() {
            for host in self.hosts() {
                self.settle(log, host)?;
                self.follow(log, host)?;
            }
            let ledger = self.logs[log].ledger();
            let followed = self.followed[log].judge(ledger);
            self.logs[log].judge(followed)?;
        }
        Ok(())
    }

    /// Returns a keyspace's row in the catalogue, as a node knows it.
    pub(super) fn row(&self, log: usize, default: &View) -> Option<Keyspace> {
        default.keyspaces.catalogue.get(&self.name(log)).cloned()
    }

    /// Proposes the keyspaces that the catalogue lacks. Repeating a proposal is harmless.
    fn create(&mut self) -> Verdict {
        let views = self
            .hosts()
            .filter_map(|host| Some((host, self.logs[DEFAULT].view(host)?)));
        let Some((host, view)) = views.into_iter().find(|(_, view)| view.leads) else {
            return Ok(());
        };
        for log in DEFAULT + 1..self.logs.len() {
            if self.row(log, &view).is_none() {
                let genesis = self.logs[log].genesis();
                let row = Keyspace::new(self.name(log), log as u64, String::new(), genesis);
                self.numbers += 1;
                let (number, change) = (self.numbers, KeyspaceChange::Create(row));
                self.at(DEFAULT, |default| default.tell(host, number, change))?;
            }
        }
        Ok(())
    }

    /// S1 to S3: decides whether a node joins a keyspace, continues in it, or stays out.
    fn settle(&mut self, log: usize, host: NodeIndex) -> Verdict {
        let Some(default) = self.logs[DEFAULT].view(host) else {
            return Ok(());
        };
        let Some(row) = self.row(log, &default) else {
            return Ok(());
        };
        let begun = self.records[log][host.index()];
        let found = KeyspaceDiskState {
            begun,
            folder: begun.is_some() && self.logs[log].has_folder(host),
        };
        let seen = match row.participation(self.logs[DEFAULT].id(host), default.trusted, found) {
            Participation::Begins(member) => {
                // A new incarnation could not detect another node's disk rollback (A10).
                if !self.logs[log].may_forget(host) {
                    return Ok(());
                }
                self.records[log][host.index()] = Some(member);
                let introduced = row.newest().expect("the row names this member");
                self.at(log, |cluster| cluster.begin_as(host, member.incarnation, introduced))?;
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
    fn follow(&mut self, log: usize, host: NodeIndex) -> Verdict {
        let own = self.logs[log].view(host).filter(|view| view.leads);
        let (Some(own), Some(default)) = (own, self.logs[DEFAULT].view(host)) else {
            self.steps.remove(&(log, host));
            return Ok(());
        };
        if let Some(step) = self.steps.remove(&(log, host))
            && step.boot == own.boot
        {
            return self.go_on(log, host, step);
        }
        let row = self.row(log, &default);
        let (disk, dismissed) = (self.logs[DEFAULT].id(host), default.dismissed);
        let cluster = self.published(host, default);
        if dismissed || cluster.index_of(disk.node, disk.incarnation).is_none() {
            return self.at(log, |cluster| cluster.leave(host));
        }
        let Some(row) = row else {
            return Ok(());
        };
        let boot = own.boot;
        if row.newest().is_none_or(|known| known.epoch() < own.newest.epoch()) {
            self.numbers += 1;
            let number = self.numbers;
            let change = KeyspaceChange::introduce(row.number, own.newest);
            let awaited = Awaited::Introduced(number);
            self.steps.insert((log, host), Step { boot, awaited });
            return self.at(DEFAULT, |default| default.tell(host, number, change));
        }
        let wanted = row.target_configuration(&own.newest, &cluster);
        let Some(wanted) = wanted
            .ok()
            .filter(|wanted| !own.changing && !wanted.is_same(&own.newest))
        else {
            return Ok(());
        };
        let Ok(next) = own.newest.next_step_towards(&wanted) else {
            return Ok(());
        };
        self.numbers += 1;
        let (number, epoch) = (self.numbers, cluster.epoch());
        let awaited = Awaited::Noted { number, next, cluster };
        self.steps.insert((log, host), Step { boot, awaited });
        self.at(log, |log| {
            log.tell(host, number, KeyspaceChange::Follow { cluster: epoch })
        })
    }

    /// Returns the newest configuration of `default` in the node's last published status. The status is published only
    /// occasionally, so the catalogue may be newer.
    fn published(&mut self, host: NodeIndex, default: View) -> Configuration {
        match self.published.get(&host) {
            Some((boot, known)) if *boot == default.boot && self.random.below(PUBLISHED) > 0 => known.clone(),
            _ => {
                let newest = default.newest;
                self.published.insert(host, (default.boot, newest.clone()));
                newest
            }
        }
    }

    /// Continues a step if its awaited result has arrived.
    fn go_on(&mut self, log: usize, host: NodeIndex, step: Step) -> Verdict {
        let boot = step.boot;
        let awaited = match step.awaited {
            Awaited::Introduced(number) => match self.logs[DEFAULT].told(number) {
                // The result is lost if the process of `default` crashes, so eventually give up.
                None if self.random.below(32) > 0 => Awaited::Introduced(number),
                _ => return Ok(()),
            },
            Awaited::Noted { number, next, cluster } => match self.logs[log].told(number) {
                None => Awaited::Noted { number, next, cluster },
                Some(false) => return Ok(()),
                Some(true) => {
                    self.followed[log].ask(&next, cluster.epoch());
                    self.tally.coverage.hit(CoveragePoint::MembersFollowed);
                    let waivers = RiskWaivers::required_by(&cluster);
                    Awaited::Changed(self.at(log, |log| log.reconfigure(host, next, waivers))?)
                }
            },
            Awaited::Changed(id) if self.logs[log].awaits(host, boot, id) => Awaited::Changed(id),
            Awaited::Changed(_) => return Ok(()),
        };
        self.steps.insert((log, host), Step { boot, awaited });
        Ok(())
    }
}
