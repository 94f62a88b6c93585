//! Executes `synod recover --delete-fenced`.

use std::sync::Arc;

use admin_api::recovery::{DeleteFencedRequest, DeleteFencedResponse};
use control::verdict::FencedMember;

use super::{ExecutionError, RecoveryService, select_nodes};
use crate::calls::recovery_messages::RecoveryCall;

impl RecoveryService {
    /// Deletes nothing unless all named nodes respond.
    pub(crate) async fn delete_fenced(
        self: Arc<Self>,
        request: DeleteFencedRequest,
    ) -> Result<DeleteFencedResponse, ExecutionError> {
        self.ensure_member()?;
        let cluster = self.cluster()?;
        let nodes = select_nodes(cluster.members(), &request.nodes)?;
        let (mut members, mut deletions) = (Vec::new(), Vec::new());
        for (node, data) in self.fetch_fenced_data(nodes.clone().into_iter()).await {
            let data = data.map_err(|error| ExecutionError::NotDeleted(error.into()))?;
            if let Some(member) = cluster.member(node).filter(|_| !data.directories.is_empty()) {
                deletions.push((node, RecoveryCall::DeleteFenced(data.directories.clone())));
                let name = member.name.clone();
                members.push(FencedMember { name, data });
            }
        }
        if !request.dry_run {
            request.check_risks(&members)?;
            let replies = self.call_each(deletions).await;
            self.fetch_fenced_data(nodes.into_iter()).await;
            replies.into_values().try_for_each(|reply| reply.map(drop))?;
        }
        Ok(DeleteFencedResponse { members })
    }
}
