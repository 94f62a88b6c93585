//! This member's state as a snapshot of Synod, for the port for operators, which reaches every keyspace and checks its callers itself.

use axum::body::Body;
use axum::extract::{Query, State};
use axum::routing::{MethodRouter, get};
use futures_util::stream::{StreamExt as _, TryStreamExt as _, iter};
use http::StatusCode;
use proto::etcdserverpb::SnapshotResponse;
use serde::Deserialize;
use tokio::sync::mpsc::Receiver;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::Api;

const LOCKED: &str = "the keyspace has users, and this node has no token for operators. Set operators.token_file and pass --token-file, \
                      or save the keyspace at its address for clients with --user\n";

#[derive(Deserialize)]
struct BackupQuery {
    /// Whether a state will do that no quorum has confirmed.
    #[serde(default)]
    serializable: bool,
}

/// The page that streams the file. It has every write that was acknowledged before, except with `?serializable=true`.
///
/// `has_token` is whether callers have shown the operators' token. Without one every program on the node's machine is an operator, which
/// must not be enough to read past a keyspace's users.
pub fn backup_page(api: Api, has_token: bool) -> MethodRouter {
    let answer = async move |State(api): State<Api>, Query(wish): Query<BackupQuery>| {
        let unavailable = |status: Status| (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", status.message()));
        let mut pieces = api.backup(&wish).await.map_err(unavailable)?;
        // After the first piece the state of the backup is fixed, so users that are checked now are not older.
        let first = pieces.recv().await;
        if !has_token && api.check_logged_in().is_err() {
            return Err((StatusCode::FORBIDDEN, LOCKED.to_owned()));
        }
        let blobs = iter(first).chain(ReceiverStream::new(pieces));
        Ok(Body::from_stream(blobs.map_ok(|response| response.blob)))
    };
    get(answer).with_state(api)
}

impl Api {
    async fn backup(&self, wish: &BackupQuery) -> Result<Receiver<Result<SnapshotResponse, Status>>, Status> {
        if !wish.serializable {
            self.barrier(self.inner.default_deadline).await?;
        }
        self.state_is_whole()?;
        if let Some(take_over) = &self.status().take_over {
            let reason = format!("this keyspace is not open, so save the old etcd instead: {take_over}");
            return Err(Status::failed_precondition(reason));
        }
        self.check_open().await?;
        self.stream_state(true)
    }
}
