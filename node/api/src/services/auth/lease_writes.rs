//! U15: proposes the commands of a user who needs write permission on every key of some leases.
//!
//! This node may not know all those keys yet. So a put or a transaction becomes conditional on a [`LeaseCondition`],
//! and takes one round trip. Any other command waits for a read barrier, and is checked here before it is proposed.

use std::time::{Duration, Instant};

use storage::machine::auth::{Access, LeaseCondition};
use storage::machine::reply::{CommandResult, Reply};
use storage::machine::{Command, Compare, KvError, Op, OpResult, Txn};
use tonic::Status;

use super::guard::require;
use crate::Api;

/// The maximum number of comparisons that are added to a command.
const MAX_COMPARISONS: usize = 256;

/// The leases that a request attaches keys to or revokes, and its user, who is not root.
pub(crate) struct LeaseUse {
    pub(super) user: String,
    pub(super) leases: Vec<i64>,
}

impl Api {
    /// Proposes `command` through `submit`, if the user may write all keys of the leases.
    pub(crate) async fn submit_with_leases<X, F: Future<Output = Result<(CommandResult, X), Status>>>(
        &self,
        used: &LeaseUse,
        command: Command,
        timeout: Duration,
        submit: impl Fn(Command, Duration) -> F,
    ) -> Result<(CommandResult, X), Status> {
        let started = Instant::now();
        let remaining = || timeout.saturating_sub(started.elapsed());

        // U1: these permissions are not older than the auth revision that the command carries.
        let condition = self.inner.store.auth().lease_condition(&used.user);
        if condition.comparisons(&used.leases[..1]).is_empty() {
            // The user may write every key.
            return submit(command, timeout).await;
        }

        if let Some(conditional) = self.make_conditional(&command, condition, &used.leases).await? {
            let (CommandResult { revision, result }, reads) = submit(conditional, remaining()).await?;
            if let Some(result) = inner_result(result) {
                return Ok((CommandResult { revision, result }, reads));
            }
            // The command had no effect. This node has applied it, and so is as current as after a read barrier.
        } else {
            self.read_barrier(remaining()).await?;
        }

        require(
            self.can_access_lease_keys(&used.user, Access::Write, &used.leases)
                .await?,
        )?;
        submit(command, remaining()).await
    }

    /// Returns `command` inside a transaction with the condition, unless that is impossible or expensive.
    async fn make_conditional(
        &self,
        command: &Command,
        condition: LeaseCondition,
        leases: &[i64],
    ) -> Result<Option<Command>, Status> {
        let operation = match command {
            Command::Put(put) => Op::Put(put.clone()),
            Command::Txn(txn) => Op::Txn(txn.clone()),
            // A transaction cannot revoke a lease.
            _ => return Ok(None),
        };

        let condition = if condition.is_complete() {
            Some(condition)
        } else {
            self.visit_lease_keys(leases, condition, LeaseCondition::add_key)
                .await?
        };
        let compare: Option<Vec<Compare>> = condition.map(|condition| condition.comparisons(leases));
        let Some(compare) = compare.filter(|compare| compare.len() <= MAX_COMPARISONS) else {
            return Ok(None);
        };

        let conditional = Command::Txn(Txn {
            compare,
            success: vec![operation],
            failure: Vec::new(),
        });
        Ok((conditional.size() <= self.inner.limits.max_request_bytes).then_some(conditional))
    }
}

/// Returns the result of the command inside a conditional transaction, or `None` if it must be proposed on its own.
fn inner_result(result: Result<Reply, KvError>) -> Option<Result<Reply, KvError>> {
    match result {
        Ok(Reply::Txn(mut reply)) => Some(Ok(match reply.responses.pop()?.result {
            OpResult::Put(put) => Reply::Put(put),
            OpResult::Txn(txn) => Reply::Txn(txn),
            other => unreachable!("only puts and transactions are conditional, but the reply is {other:?}"),
        })),
        // As in etcd, a put reports a missing lease before a missing key, and a transaction does the opposite.
        Err(KvError::KeyNotFound) => None,
        other => Some(other),
    }
}
