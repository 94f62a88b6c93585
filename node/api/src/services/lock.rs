//! `v3lockpb.Lock`: etcd's locks.

use proto::v3lockpb::lock_server::Lock;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use storage::machine::DeleteRange;
use tonic::{Request, Response, Status};

use super::lock_acquisition::Waiter;
use crate::Api;

#[tonic::async_trait]
impl Lock for Api {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let waiter = Waiter::new(self, &request, &request.get_ref().name);
        let (timeout, LockRequest { name, lease }) = self.admit(request)?;
        let Some((place, revision)) = self.acquire(&name, lease, None, waiter, timeout).await? else {
            return Err(Status::unknown("mutex: session is expired"));
        };
        Ok(Response::new(LockResponse {
            header: Some(self.header(revision)),
            key: place.key,
        }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let (timeout, UnlockRequest { key }) = self.admit(request)?;
        let delete = DeleteRange {
            key,
            ..DeleteRange::default()
        };
        self.share.count_write();
        let (revision, _) = self.propose_unmetered(delete, timeout).await?;
        Ok(Response::new(UnlockResponse {
            header: Some(self.header(revision)),
        }))
    }
}
