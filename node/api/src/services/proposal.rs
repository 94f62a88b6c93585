//! Proposes client commands to the log, and returns their typed replies.

use std::time::Duration;

use engine::metrics::ClientOperation;
use engine::throttle::RequestCost;
use quorum::NodeId;
use storage::machine::auth::AuthChange;
use storage::machine::reply::{CommandResult, Reply};
use storage::machine::{
    AlarmChange, Command, Compact, DeferredReads, DeleteRange, DeleteRangeReply, KvError, LeaseGrant, LeaseRevoke, Put,
    PutReply, Revision, Txn, TxnReply, validate,
};
use tonic::Status;

use super::redirect::from_proposal_failure;
use crate::Api;
use crate::error::{from_kv_error, from_read_failure};
use crate::request_memory::RequestReservation;

/// A client command that can be proposed to the log and has a typed reply.
pub(crate) trait ProposableCommand {
    /// The type of the reply.
    type Reply;

    /// The command's name in explanations of slow writes.
    const METHOD: &'static str;

    fn command(self) -> Command;

    /// Extracts the typed reply. Returns `reply` as the error if it belongs to a different kind of command.
    fn read(reply: Reply) -> Result<Self::Reply, Reply>;
}

macro_rules! proposals {
    ($($proposal:ident as $command:ident: $pattern:pat => $reply:expr, $type:ty;)+) => {$(
        impl ProposableCommand for $proposal {
            type Reply = $type;

            const METHOD: &'static str = stringify!($command);

            fn command(self) -> Command {
                Command::$command(self)
            }

            fn read(reply: Reply) -> Result<$type, Reply> {
                match reply {
                    $pattern => Ok($reply),
                    other => Err(other),
                }
            }
        }
    )+};
}

proposals! {
    Put as Put: Reply::Put(reply) => reply, PutReply;
    DeleteRange as DeleteRange: Reply::DeleteRange(reply) => reply, DeleteRangeReply;
    Txn as Txn: Reply::Txn(reply) => reply, TxnReply;
    Compact as Compact: Reply::Compact => (), ();
    LeaseGrant as LeaseGrant: Reply::LeaseGrant { id, ttl } => (id, ttl), (i64, i64);
    LeaseRevoke as LeaseRevoke: Reply::LeaseRevoke => (), ();
    AuthChange as Auth: Reply::Auth => (), ();
    AlarmChange as Alarm: Reply::Alarm { changed } => changed, bool;
}

impl Api {
    /// Validates, throttles and proposes a KV command, and records its metrics. The reply lacks the keys of the
    /// deferred reads.
    pub(crate) async fn propose<P: ProposableCommand>(
        &self,
        operation: ClientOperation,
        proposal: P,
        reservation: Option<&RequestReservation>,
        timeout: Duration,
    ) -> Result<(Revision, P::Reply, Option<Box<DeferredReads>>), Status> {
        let command = proposal.command();
        validate(&command, self.inner.limits).map_err(from_kv_error)?;
        let submit = |command, timeout| self.submit(P::METHOD, operation, command, reservation, timeout);
        let (applied, reads) = match &self.lease_use {
            None => submit(command, timeout).await?,
            // The box keeps the futures of all other writes small.
            Some(used) => Box::pin(self.submit_with_leases(used, command, timeout, submit)).await?,
        };
        let (revision, reply) = self.read_reply::<P>(applied)?;
        Ok((revision, reply, reads))
    }

    async fn submit(
        &self,
        method: &'static str,
        operation: ClientOperation,
        command: Command,
        reservation: Option<&RequestReservation>,
        timeout: Duration,
    ) -> Result<(CommandResult, Option<Box<DeferredReads>>), Status> {
        self.check_space_for(&command, timeout).await?;
        let timeout = self.check_client_ca(timeout).await?;
        let payload = self.request_budget.memory.charge(self.encode(&command), reservation)?;
        // Drop the command, so that a large request is in memory only once while it waits.
        drop(command);
        let mut timer = self.write_timer(method, payload.len());
        let turn = self.throttle(RequestCost::Write(payload.len()), timeout).await?;
        let forwarded = self.status().leader != Some(NodeId(self.inner.identity.member));
        let guard = self.inner.metrics.start_proposal(operation, forwarded);
        let answer = self
            .inner
            .requests
            .propose_tracked::<true>(payload, turn.remaining, &mut timer.submission)
            .await;
        guard.finish(&answer);
        answer.map_err(|failure| from_proposal_failure(failure, &self.status()))
    }

    /// Validates and proposes a command that is not a KV operation, without throttling or KV metrics.
    pub(crate) async fn propose_unmetered<P: ProposableCommand>(
        &self,
        proposal: P,
        timeout: Duration,
    ) -> Result<(Revision, P::Reply), Status> {
        let command = proposal.command();
        validate(&command, self.inner.limits).map_err(from_kv_error)?;
        let submit = |command, timeout| self.submit_unmetered(P::METHOD, command, timeout);
        let (applied, ()) = match &self.lease_use {
            None => submit(command, timeout).await?,
            Some(used) => Box::pin(self.submit_with_leases(used, command, timeout, submit)).await?,
        };
        self.read_reply::<P>(applied)
    }

    async fn submit_unmetered(
        &self,
        method: &'static str,
        command: Command,
        timeout: Duration,
    ) -> Result<(CommandResult, ()), Status> {
        self.check_space_for(&command, timeout).await?;
        let timeout = self.check_client_ca(timeout).await?;
        let payload = self.request_budget.memory.charge(self.encode(&command), None)?;
        let mut timer = self.write_timer(method, payload.len());
        let requests = &self.inner.requests;
        match requests
            .propose_tracked::<false>(payload, timeout, &mut timer.submission)
            .await
        {
            Ok((applied, _)) => Ok((applied, ())),
            Err(failure) => Err(from_proposal_failure(failure, &self.status())),
        }
    }

    /// U11: rejects a command while the keyspace is closed on this node. Returns the rest of `timeout`.
    async fn check_client_ca(&self, timeout: Duration) -> Result<Duration, Status> {
        let Some(gate) = &self.client_ca_gate else {
            return Ok(timeout);
        };
        let remaining = gate.refresh(timeout).await;
        gate.check()
            .map_err(|error| Status::unavailable(format!("synod: {error}")))?;
        remaining.map_err(|failure| from_read_failure(failure, &self.status()))
    }

    fn read_reply<P: ProposableCommand>(&self, applied: CommandResult) -> Result<(Revision, P::Reply), Status> {
        let CommandResult { revision, result } = applied;
        if matches!(result, Err(KvError::Corrupt)) {
            self.check_not_rolled_back()?;
        }
        let reply = P::read(result.map_err(from_kv_error)?);
        Ok((revision, reply.expect("each command has its own kind of reply")))
    }
}
