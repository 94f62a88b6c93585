//! U5: delays the creation of a replica until the present replicas have reported whether it needs a client CA.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use control::serving::{ServingError, ServingReport, check_join};
use paxos::MemberId;
use storage::machine::{Keyspace, Keyspaces};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::{ServingCheck, by_node};
use crate::calls::{self, Call, ServingQuery};
use crate::directory::UnservedReason;

/// How long the remaining nodes may take to respond once each keyspace has the report of a replica.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The maximum number of keyspaces in one call.
const MAX_BATCH: usize = 128;

/// The outcome of [`check_join`] for each keyspace, by number.
type Decisions = BTreeMap<u64, Result<(), ServingError>>;

/// Polls the other nodes in the background, with one call per node for many keyspaces.
pub(crate) struct JoinGate {
    check: Arc<ServingCheck>,
    /// The keyspaces for the next poll, by number.
    queued: BTreeMap<u64, Keyspace>,
    /// Has at most one task.
    polls: JoinSet<Decisions>,
    decisions: Decisions,
}

impl JoinGate {
    pub(crate) fn new(check: Arc<ServingCheck>) -> JoinGate {
        JoinGate {
            check,
            queued: BTreeMap::new(),
            polls: JoinSet::new(),
            decisions: Decisions::new(),
        }
    }

    /// Checks that this node may create a replica as `member`. After a failure, the other nodes are polled again.
    pub(crate) fn admit(&mut self, row: &Keyspace, member: MemberId) -> Result<(), UnservedReason> {
        let initial = row
            .genesis()
            .and_then(|genesis| genesis.member(member.node).map(MemberId::of));
        let ca = self.check.cas.state(&row.name);
        let role = row.newest().and_then(|newest| Some(newest.member(member.node)?.role));
        if initial == Some(member)
            || check_join(&row.name, ca, &[]).is_ok()
            || role.is_some_and(|role| ca.joins_without_clients(role))
        {
            self.decisions.remove(&row.number);
            return Ok(());
        }
        let reason = match self.decisions.get(&row.number) {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) => {
                if matches!(error, ServingError::MissingCa { .. }) {
                    self.check.cas.set_listed(&row.name, true);
                }
                UnservedReason::Failed(error.to_string())
            }
            None => UnservedReason::Opening,
        };
        self.queued.insert(row.number, row.clone());
        Err(reason)
    }

    /// Returns whether no poll is running or queued.
    pub(crate) fn is_idle(&self) -> bool {
        self.polls.is_empty() && self.queued.is_empty()
    }

    /// Finishes and starts polls. Returns the numbers of the keyspaces whose decision has changed. A permission expires
    /// with the next call, because a keyspace can get a CA at any time.
    pub(crate) fn advance(&mut self, keyspaces: &Keyspaces) -> Vec<u64> {
        self.check.prune_listed(keyspaces);
        let exists = |number| keyspaces.catalogue.values().any(|row| row.number == number);
        self.decisions
            .retain(|number, decision| decision.is_err() && exists(*number));
        let mut changed = self.polls.try_join_next().and_then(Result::ok).unwrap_or_default();
        self.queued.retain(|number, _| !changed.contains_key(number));
        changed.retain(|number, decision| self.decisions.get(number) != Some(decision));
        let numbers = changed.keys().copied().collect();
        self.decisions.append(&mut changed);
        if self.polls.is_empty() && !self.queued.is_empty() {
            let rows = std::iter::from_fn(|| self.queued.pop_first()).take(MAX_BATCH);
            self.polls
                .spawn(poll(self.check.clone(), rows.map(|(_, row)| row).collect()));
        }
        numbers
    }
}

async fn poll(check: Arc<ServingCheck>, rows: Vec<Keyspace>) -> Decisions {
    let status = check.logs.default.status();
    // A replica may be on a node that has left either the cluster or the keyspace's newest configuration.
    let configurations = rows
        .iter()
        .filter_map(Keyspace::newest)
        .chain(status.active_configurations());
    let members = by_node(configurations.flat_map(|configuration| configuration.members().to_vec()));
    let call = calls::Serving(ServingQuery {
        keyspaces: rows.iter().map(|row| (row.number, row.name.clone())).collect(),
        checks_backup: false,
    });

    let caller = &check.logs.caller;
    let mut responses = caller.gather(&caller.peers(members.values()), call);
    let mut reports: BTreeMap<u64, Vec<ServingReport>> = rows.iter().map(|row| (row.number, Vec::new())).collect();
    let mut deadline = Instant::now() + calls::Serving::TIMEOUT;
    while let Ok(Some((_, mut theirs))) = timeout_at(deadline, responses.next()).await {
        for (number, known) in &mut reports {
            known.extend(theirs.remove(number));
        }
        if reports
            .values()
            .all(|known| known.iter().any(|report| report.has_replica))
        {
            deadline = deadline.min(Instant::now() + GRACE_PERIOD);
        }
    }

    let decide = |row: &Keyspace| {
        let known = reports.remove(&row.number).unwrap_or_default();
        (row.number, check_join(&row.name, check.cas.state(&row.name), &known))
    };
    rows.iter().map(decide).collect()
}
