//! U12: records each removal of a member of the cluster before it is proposed, whoever requests it.

use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_time;
use control::node_access::record_removal;
use paxos::{ChangeRejection, RejectionReason};
use quorum::Configuration;
use tokio::time::Instant;
use transport::Transport;

use super::{RequestError, RequestHandle};
use crate::current_state::StateHandle;

/// What a log needs to record the removals of its members.
pub(super) struct RemovalRecorder {
    state: Arc<StateHandle>,
    /// Knows the certificates that the members use.
    transport: Transport,
}

impl RequestHandle {
    /// Makes this log record the removals of its members. `state` is its state. Only `default` has such records.
    pub fn record_removals_in(&self, state: Arc<StateHandle>, transport: Transport) {
        // The result can be ignored, because this is called only once, when the log is opened.
        let _ = self.shared.removal_recorder.set(RemovalRecorder { state, transport });
    }

    /// Records the members that `next` removes, and returns the rest of `timeout`. The caller's change lock keeps the
    /// revocations from changing meanwhile.
    pub(super) async fn record_removals(
        &self,
        next: &Configuration,
        timeout: Duration,
    ) -> Result<Duration, RequestError> {
        let Some(RemovalRecorder { state, transport }) = self.shared.removal_recorder.get() else {
            return Ok(timeout);
        };
        let deadline = Instant::now() + timeout;
        let remaining = || deadline.saturating_duration_since(Instant::now());

        self.wait_for_predecessor(next, timeout).await;
        let status = self.status();
        let present = status
            .newest()
            .ok_or(RequestError::Refused(RejectionReason::NoLeader))?;
        let newest = present.configuration.epoch;
        if newest.0 + 1 < next.epoch().0 {
            let rejection = ChangeRejection::Epoch { newest };
            return Err(RequestError::Refused(RejectionReason::Change(rejection)));
        }

        let nodes = present.configuration.members.iter().map(|member| member.node);
        let removed = Vec::from_iter(nodes.filter(|node| next.member(*node).is_none()));
        // R2: a change that does not follow the newest configuration has no effect.
        if removed.is_empty() || newest >= next.epoch() {
            return Ok(remaining());
        }

        self.read_barrier(remaining()).await?;
        for node in removed {
            let records = state.access().ok_or(RequestError::StateIncomplete)?;
            let in_use = transport.certificate_of(node).map(|used| used.issued_at);
            for command in record_removal(&records, node, unix_time().as_secs().cast_signed(), in_use) {
                self.propose(command.encode(), remaining()).await?;
            }
        }
        Ok(remaining())
    }
}
