//! Clients that hold leases, and the part of each node that serves them, like the engine's `leases` module on a real
//! node.
//!
//! A lease client does not wait for replies. It keeps its lease alive through any node, occasionally revokes or
//! abandons it, and then requests a new one. In the recovery phase all leases are abandoned, and each must expire.

use std::time::Duration;

use bytes::Bytes;
use paxos::mutant::Mutant as CoreMutant;
use paxos::{CommandId, Input, Outcome, LeaderQuery, RenewalResult, Slot};
use storage::machine::auth::AuthChange;
use storage::machine::{
    CommandResult, Command, KeyspaceChange, KvError, LeaseExpire, LeaseGrant, LeaseEvent, LeaseRevoke, LeaseTerm, Put, Reply,
};

use crate::judge::checker::Verdict;
use crate::judge::commands::{CommandFacts, Fate};
use crate::judge::coverage::CoveragePoint;
use crate::judge::trace::digest;
use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::world::clock::Moment;
use crate::world::users;
use crate::world::workload::OpId;

use super::event::{Event, Happening};
use super::{Cluster, Phase};

/// The first operation ID of lease commands, far above the IDs of other clients.
const FIRST: u64 = 1 << 40;

/// The maximum number of leases that one command expires.
const BATCH: usize = 3;

/// A client that holds a lease.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holder {
    /// The ID of the client's lease, and its TTL in seconds.
    lease: Option<(i64, i64)>,
    /// When the client last requested a lease that is not granted yet.
    asked: Option<Moment>,
}

/// A request outside the normal workload: for leases, authentication or keyspaces.
#[derive(Clone, Debug)]
pub(crate) enum Wish {
    Grant {
        holder: usize,
        id: i64,
        ttl: i64,
        sent: Moment,
    },
    /// Attaches a key to the lease.
    Attach {
        id: i64,
    },
    KeepAlive {
        id: i64,
        ttl: i64,
        sent: Moment,
    },
    Revoke {
        id: i64,
    },
    /// Adds or removes a user, or enables or disables authentication.
    Govern(AuthChange),
    /// A change from the keyspace supervisor, which looks up the result by `number`.
    Keyspace {
        number: u64,
        change: KeyspaceChange,
    },
    /// Issued by a new leader: it starts tracking lease expiry.
    Begin,
    /// Issued by the leader: these leases have expired.
    End(Vec<(i64, Slot)>),
}

/// A request that a process is working on, and the last slot that clients had seen when it began.
#[derive(Clone, Debug)]
pub(crate) struct Errand {
    wish: Wish,
    begun: Slot,
}

impl Cluster {
    pub(super) fn begin_holding(&mut self) {
        // The linearizability checker does not model authentication.
        let outside = self.history.is_some();
        let Some(holding) = self.plan.holding.as_mut() else {
            return;
        };
        holding.users &= !outside;
        let holding = *holding;
        self.holders = vec![Holder::default(); holding.holders];
        for holder in 0..holding.holders {
            self.later(holding.second, Event::Hold { holder });
        }
    }

    /// Takes the next action of a lease client.
    pub(super) fn hold(&mut self, holder: usize) {
        let Some(holding) = self.plan.holding else { return };
        if self.phase == Phase::Calm {
            return;
        }
        let now = self.now;
        let random = &mut self.random.holders;
        let host = NodeIndex(random.index(self.nodes.len()) as u8);
        let one = &mut self.holders[holder];
        let waits = one.asked.is_some_and(|asked| now.since(asked) < holding.second * 4);
        let wish = match one.lease {
            None if waits => None,
            None => {
                one.asked = Some(now);
                self.names += 1;
                Some(Wish::Grant {
                    holder,
                    id: self.names,
                    ttl: random.between(2, 6) as i64,
                    sent: now,
                })
            }
            Some((id, _)) if random.chance(30) => {
                one.lease = None;
                Some(Wish::Revoke { id })
            }
            Some(_) if random.chance(50) => {
                one.lease = None;
                None
            }
            Some((id, _)) if random.chance(100) => Some(Wish::Attach { id }),
            Some((id, ttl)) => Some(Wish::KeepAlive { id, ttl, sent: now }),
        };
        if holding.users && random.chance(200) {
            let what = Happening::Wish(Wish::Govern(users::change(random)));
            self.schedule.push(now, Event::At { host, boot: None, what });
        }
        let rest = random.exponential(holding.second / 2);
        if let Some(wish) = wish {
            let what = Happening::Wish(wish);
            self.schedule.push(now, Event::At { host, boot: None, what });
        }
        self.later(rest, Event::Hold { holder });
    }

    /// Handles a request that a process receives or issues itself.
    pub(super) fn on_wish(&mut self, host: NodeIndex, wish: Wish) {
        let (now, timeout, begun) = (self.now, self.plan.load.timeout, self.oracle.on_begin());
        let command = match &wish {
            Wish::Grant { id, ttl, .. } => Command::LeaseGrant(LeaseGrant { id: *id, ttl: *ttl }),
            Wish::Attach { id } => Command::Put(Put {
                key: format!("lease/{id}").into(),
                value: FIRST.to_le_bytes().to_vec().into(),
                lease: *id,
                ..Put::default()
            }),
            Wish::Revoke { id } => Command::LeaseRevoke(LeaseRevoke { id: *id }),
            Wish::Govern(change) => Command::Auth(change.clone()),
            Wish::Keyspace { change, .. } => Command::Keyspace(change.clone()),
            Wish::KeepAlive { id, .. } => {
                let question = Bytes::copy_from_slice(&id.to_le_bytes());
                let Some(process) = self.nodes[host.index()].process.as_mut() else {
                    return;
                };
                let id = self.oracle.on_request(process.boot, None);
                process.errands.insert(id.0, Errand { wish, begun });
                let deadline = process.clock.read(now) + timeout;
                return self.step(host, Input::Ask { id, question, deadline });
            }
            Wish::Begin | Wish::End(_) => return self.on_own_wish(host, wish, begun),
        };
        let Some(process) = self.process(host) else { return };
        let payload = process.machine.guarded(command.encode());
        self.propose_errand(host, payload, Errand { wish, begun });
    }

    fn on_own_wish(&mut self, host: NodeIndex, wish: Wish, begun: Slot) {
        let Some(ballot) = self.nodes[host.index()]
            .process
            .as_ref()
            .and_then(|process| process.leads)
        else {
            return;
        };
        let term = LeaseTerm {
            round: ballot.round,
            leader: ballot.leader.0,
        };
        let command = match &wish {
            Wish::End(leases) => Command::LeaseExpire(LeaseExpire {
                term,
                leases: leases.iter().map(|(id, born)| (*id, born.0)).collect(),
            }),
            _ => Command::LeaseTerm(term),
        };
        self.propose_errand(host, command.encode(), Errand { wish, begun });
    }

    fn propose_errand(&mut self, host: NodeIndex, payload: Bytes, errand: Errand) {
        self.errands += 1;
        // X3: let some commands pass their deadline before the node processes them.
        let some = matches!(self.plan.mutant, None | Some(Mutant::Core(CoreMutant::LateTaken)));
        let late = some && matches!(errand.wish, Wish::Attach { .. }) && self.errands.is_multiple_of(3);
        let (now, timeout) = (self.now, if late { Duration::ZERO } else { self.plan.load.timeout });
        let facts = CommandFacts {
            op: OpId(FIRST + self.errands),
            payload: digest(&payload),
            late,
            fate: Fate::Open,
            proposed: None,
            returned: Vec::new(),
            chosen: None,
            effect: None,
            reply: None,
        };
        let Some(process) = self.nodes[host.index()].process.as_mut() else {
            return;
        };
        let id = self.oracle.on_request(process.boot, Some(facts));
        let deadline = process.clock.read(now) + timeout;
        self.trace
            .line(|| format!("{now:?} {host} takes {:?} as request {}", errand.wish, id.0));
        process.errands.insert(id.0, errand);
        self.step(host, Input::Propose { id, payload, deadline });
    }

    /// Runs a process's periodic check of client leases.
    pub(super) fn on_look(&mut self, host: NodeIndex) {
        let (now, Some(holding)) = (self.now, self.plan.holding) else {
            return;
        };
        let Some(process) = self.nodes[host.index()].process.as_mut() else {
            return;
        };
        let shown = process.clock.read(now);
        process.lessor.lead(shown, process.leads);
        let begins = process
            .errands
            .values()
            .any(|errand| matches!(errand.wish, Wish::Begin));
        let term = process.lessor.pending_term().filter(|_| !begins);
        let healthy = process.replica.status().healthy;
        let ends = healthy.then(|| process.lessor.take_expired(shown, BATCH)).flatten();
        if term.is_some() {
            self.on_wish(host, Wish::Begin);
        }
        if let Some((_, leases)) = ends {
            self.on_wish(host, Wish::End(leases));
        }
        self.later_at(holding.second / 8, host, Happening::Look);
    }

    /// K2: answers a keep-alive, after the core has confirmed that this node is the leader.
    pub(super) fn answer_question(&mut self, host: NodeIndex, question: &LeaderQuery) {
        let Some(process) = self.process(host) else { return };
        let id = question.text[..].try_into().map(i64::from_le_bytes);
        let id = id.expect("a question is a lease ID");
        let renewal = process.lessor.renew(question.ballot, question.arrived, id);
        let answer = match renewal {
            RenewalResult::Renewed { .. } => "renewed",
            RenewalResult::Unknown => "unknown",
            RenewalResult::Later => "later",
        };
        let (inquirer, answer) = (question.inquirer, Bytes::from(answer));
        self.step(host, Input::Told { inquirer, answer });
    }

    /// Handles an outcome if it belongs to a pending task. Returns whether it does.
    pub(super) fn is_for_holder(
        &mut self,
        host: NodeIndex,
        id: paxos::RequestId,
        outcome: &Outcome,
    ) -> Result<bool, crate::judge::checker::Violation> {
        let now = self.now;
        let Some(process) = self.process(host) else {
            return Ok(false);
        };
        let (boot, shown) = (process.boot, process.clock.read(now));
        let Some(Errand { wish, .. }) = process.errands.remove(&id.0) else {
            return Ok(false);
        };
        if let Wish::End(leases) = &wish {
            process.lessor.retry_expiry(shown, leases);
        }
        let command = CommandId {
            origin: host.node(),
            boot,
            sequence: id.0,
        };
        if let Wish::Keyspace { number, .. } = wish {
            self.told.insert(number, false);
        }
        match (wish, outcome) {
            (Wish::KeepAlive { id, ttl, sent }, Outcome::Told(answer)) => match &answer[..] {
                b"renewed" => {
                    self.tally.coverage.hit(CoveragePoint::LeaseKeptAlive);
                    self.keep(id, ttl, sent)?;
                }
                b"unknown" => self.forget(id),
                _ => {}
            },
            (Wish::KeepAlive { .. }, _) => {}
            (_, Outcome::Unknown(_)) => self.oracle.on_unknown(command, &mut self.tally),
            _ => self.oracle.on_refused(command)?,
        }
        Ok(true)
    }

    /// Handles the reply to an applied command if it belongs to a pending task. Returns whether it does.
    pub(super) fn is_done_for_holder(
        &mut self,
        host: NodeIndex,
        id: CommandId,
        told: &CommandResult,
    ) -> Result<bool, crate::judge::checker::Violation> {
        let errand = self
            .process(host)
            .and_then(|process| process.errands.remove(&id.sequence));
        let Some(Errand { wish, begun }) = errand else {
            return Ok(false);
        };
        let slot = self.oracle.effect(id);
        let held = slot.map(|slot| self.holders()(slot)).unwrap_or_default();
        if let Wish::Keyspace { number, .. } = wish {
            self.told.insert(number, told.result.is_ok());
            if told.result == Err(KvError::KeyspaceAhead) {
                self.tally.coverage.hit(CoveragePoint::FollowRefused);
            }
            // The reference store has no catalogue.
            let result = told.result.clone().map(|_| Reply::Keyspace(None));
            let told = CommandResult {
                result,
                revision: told.revision,
            };
            self.oracle.on_done(id, &told, begun, held)?;
            return Ok(true);
        }
        self.oracle.on_done(id, told, begun, held)?;
        if let (Wish::Grant { holder, id, ttl, sent }, Ok(Reply::LeaseGrant { .. })) = (wish, &told.result) {
            let one = &mut self.holders[holder];
            (one.lease, one.asked) = (Some((id, ttl)), None);
            self.keep(id, ttl, sent)?;
        }
        Ok(true)
    }

    fn keep(&mut self, id: i64, ttl: i64, sent: Moment) -> Verdict {
        let second = self.plan.holding.map_or(Duration::ZERO, |holding| holding.second);
        let verdict = self.leases.on_kept(id, second * ttl as u32, sent);
        self.oracle.judge(verdict)
    }

    fn forget(&mut self, id: i64) {
        for holder in &mut self.holders {
            holder.lease.take_if(|(held, _)| *held == id);
        }
    }

    /// Passes the state machine's lease changes to the process's lessor.
    pub(super) fn tell_lessor(&mut self, host: NodeIndex, news: &[LeaseEvent]) {
        let (now, Some(holding)) = (self.now, self.plan.holding) else {
            return;
        };
        let Some(process) = self.process(host) else { return };
        let shown = process.clock.read(now);
        for happened in news {
            match happened {
                LeaseEvent::Granted(lease) => {
                    let lasts = holding.second * lease.ttl as u32;
                    process.lessor.granted(shown, lease.id, lasts, lease.born);
                }
                LeaseEvent::Ended(id) => process.lessor.ended(*id),
                LeaseEvent::Term(ballot) => process.lessor.begin_term(shown, *ballot),
            }
        }
    }

    /// K1: checks the lease expiries that the last event chose.
    pub(super) fn judge_ends(&mut self) -> Verdict {
        for id in self.oracle.expired_leases() {
            self.tally.coverage.hit(CoveragePoint::LeaseExpired);
            let verdict = self.leases.on_expired(id, self.now);
            self.oracle.judge(verdict)?;
        }
        Ok(())
    }
}
