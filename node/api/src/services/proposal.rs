//! The clients' commands for the state machine, each with the type of its reply.

use std::time::Duration;

use engine::metrics::Operation;
use engine::requests::Failure;
use engine::shares::Cost;
use engine::slow_requests::Stage;
use storage::machine::auth::AuthChange;
use storage::machine::{
    AlarmChange, Applied, Command, Compact, DeleteRange, DeleteRangeReply, KvError, LeaseGrant, LeaseRevoke, Put,
    PutReply, Reply, Revision, Txn, TxnReply, validate,
};
use tonic::Status;

use crate::Api;
use crate::error::{of_failure, of_kv};

/// A command for the log.
pub(crate) trait Proposal {
    /// The type of the reply.
    type Reply;

    /// Its name in the log.
    const METHOD: &'static str;

    fn command(self) -> Command;

    /// The typed reply; returns the reply to another kind of command unchanged.
    fn read(reply: Reply) -> Result<Self::Reply, Reply>;
}

macro_rules! proposals {
    ($($proposal:ident as $command:ident: $told:pat => $reply:expr, $type:ty;)+) => {$(
        impl Proposal for $proposal {
            type Reply = $type;

            const METHOD: &'static str = stringify!($command);

            fn command(self) -> Command {
                Command::$command(self)
            }

            fn read(reply: Reply) -> Result<$type, Reply> {
                match reply {
                    $told => Ok($reply),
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
    /// Checks, proposes and measures a client's command.
    pub(crate) async fn propose<P: Proposal>(
        &self,
        operation: Operation,
        proposal: P,
        deadline: Duration,
    ) -> Result<(Revision, P::Reply), Status> {
        let command = proposal.command();
        validate(&command, self.inner.limits).map_err(of_kv)?;
        self.has_room_for(&command, deadline).await?;
        let payload = self.encode(&command);
        // A large request is in memory once while it waits.
        drop(command);
        let mut timer = self.timer(P::METHOD, payload.len());
        let turn = self.turn(Cost::Write(payload.len()), deadline).await?;
        timer.enter(Stage::Consensus);
        let proposed = self.inner.requests.propose(payload, turn.left);
        let forwarded = self.status().leader != Some(self.inner.identity.member);
        self.read_reply::<P>(self.inner.metrics.proposal(operation, forwarded, proposed).await)
    }

    /// Checks and proposes a command that is no operation of `KV`, and is not counted as one.
    pub(crate) async fn propose_plain<P: Proposal>(
        &self,
        proposal: P,
        deadline: Duration,
    ) -> Result<(Revision, P::Reply), Status> {
        let command = proposal.command();
        validate(&command, self.inner.limits).map_err(of_kv)?;
        self.has_room_for(&command, deadline).await?;
        let payload = self.encode(&command);
        let mut timer = self.timer(P::METHOD, payload.len());
        timer.enter(Stage::Consensus);
        self.read_reply::<P>(self.inner.requests.propose(payload, deadline).await)
    }

    fn read_reply<P: Proposal>(&self, answer: Result<Applied, Failure>) -> Result<(Revision, P::Reply), Status> {
        let Applied { revision, result } = answer.map_err(|failure| of_failure(failure, &self.status()))?;
        if matches!(result, Err(KvError::Corrupt)) {
            self.check_not_handed_back()?;
        }
        let reply = P::read(result.map_err(of_kv)?);
        Ok((revision, reply.expect("each command has its own kind of reply")))
    }
}
