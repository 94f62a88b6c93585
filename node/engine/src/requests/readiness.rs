//! Asks a log's leader which members vote now. Only the leader has this information.

use std::collections::BTreeSet;
use std::time::Duration;

use quorum::NodeId;

use super::RequestHandle;

/// The tag byte of a vote check, distinct from the tags of lease queries. The query is a JSON list of node numbers. The
/// response has one entry per node: the number of slots that the node is behind, or `null` if the node would not vote.
const VOTE_CHECK_TAG: &[u8] = b"m";

impl RequestHandle {
    /// V3: asks the leader which of `members` can vote now. Returns `None` if no leader responds.
    pub async fn query_voters(&self, members: &[NodeId], timeout: Duration) -> Option<BTreeSet<NodeId>> {
        let lags = self.send_vote_check(members, timeout).await?;
        let voters = members.iter().zip(lags).filter(|(_, lag)| lag.is_some());
        Some(voters.map(|(node, _)| *node).collect())
    }

    async fn send_vote_check(&self, members: &[NodeId], timeout: Duration) -> Option<Vec<Option<u64>>> {
        let members_json = serde_json::to_vec(members).expect("numbers are JSON");
        let question = [VOTE_CHECK_TAG, &members_json].concat();
        let answer = self.query_leader(question.into(), timeout).await.ok()?;

        let lags: Vec<_> = serde_json::from_slice(&answer).ok()?;
        (lags.len() == members.len()).then_some(lags)
    }
}

/// Decodes the members from a vote check. Returns `None` for other queries.
pub(crate) fn decode_vote_check(question: &[u8]) -> Option<Vec<NodeId>> {
    serde_json::from_slice(question.strip_prefix(VOTE_CHECK_TAG)?).ok()
}
