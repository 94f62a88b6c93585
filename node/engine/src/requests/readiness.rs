//! Asks a log's leader which members vote now. Only the leader has this information.

use std::collections::BTreeSet;
use std::time::Duration;

use quorum::NodeId;

use super::RequestHandle;

/// The tag byte of a vote check, distinct from the tags of lease queries. The query is a JSON list of node numbers. The
/// response has one entry per node: the number of slots that the node is behind, or `null` if the node would not vote.
const VOTE_CHECK_TAG: &[u8] = b"m";

impl RequestHandle {
    /// Asks the leader which of `members` can vote now. Returns `None` if no leader responds.
    pub async fn query_voters(&self, members: &[NodeId], timeout: Duration) -> Option<BTreeSet<NodeId>> {
        let told = members.iter().zip(self.send_vote_check(members, timeout).await?);
        Some(told.filter_map(|(node, behind)| behind.map(|_| *node)).collect())
    }

    async fn send_vote_check(&self, members: &[NodeId], timeout: Duration) -> Option<Vec<Option<u64>>> {
        let question = serde_json::to_vec(members).expect("numbers are JSON");
        let answer = self
            .query_leader([VOTE_CHECK_TAG, &question].concat().into(), timeout)
            .await
            .ok()?;
        let told: Vec<_> = serde_json::from_slice(&answer).ok()?;
        (told.len() == members.len()).then_some(told)
    }
}

/// Decodes the members from a vote check. Returns `None` for other queries.
pub(crate) fn decode_vote_check(question: &[u8]) -> Option<Vec<NodeId>> {
    serde_json::from_slice(question.strip_prefix(VOTE_CHECK_TAG)?).ok()
}
