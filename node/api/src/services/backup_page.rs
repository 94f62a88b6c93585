//! Streams this member's state as a Synod snapshot over HTTP. The route is served on the admin port, which gives access
//! to every keyspace and does its own authorization of callers.

use axum::body::Body;
use axum::extract::{Query, State};
use axum::routing::{MethodRouter, get};
use futures_util::stream::{StreamExt as _, TryStreamExt as _, iter};
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use tokio::sync::mpsc::Receiver;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::snapshot_sender::SnapshotMessage;
use crate::Api;

const TOKEN_REQUIRED_MESSAGE: &str = "the keyspace has authentication enabled, and this node has no admin token. Set admin.token_file and pass --token-file, \
                      or save the keyspace through its client endpoint with --user\n";

#[derive(Deserialize)]
struct BackupQuery {
    /// Whether to skip the read barrier, and so accept a state that may be stale.
    #[serde(default)]
    serializable: bool,
}

/// Returns the route that streams the snapshot. The snapshot contains every previously acknowledged write, unless
/// `?serializable=true` is set.
///
/// `has_token` says whether callers have presented the admin token. If no token is configured, every process on the
/// node's machine counts as an administrator. That must not be enough to bypass a keyspace's authentication, so the
/// backup of a keyspace with authentication is then refused.
pub fn backup_page(api: Api, has_token: bool) -> MethodRouter {
    let answer = async move |State(api): State<Api>, Query(query): Query<BackupQuery>| {
        let unavailable = |status: Status| (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", status.message()));
        let (headers, mut chunks) = api.backup(&query).await.map_err(unavailable)?;
        // Wait for the first chunk, by which time the snapshot has been taken. The check below then sees an auth state
        // that is at least as new as the snapshot.
        let first = chunks.recv().await.transpose().map_err(unavailable)?;
        if !has_token && api.check_logged_in().is_err() {
            return Err((StatusCode::FORBIDDEN, TOKEN_REQUIRED_MESSAGE.to_owned()));
        }
        let blobs = iter(first.map(Ok)).chain(ReceiverStream::new(chunks));
        Ok((headers, Body::from_stream(blobs.map_ok(|response| response.blob))))
    };
    get(answer).with_state(api)
}

impl Api {
    async fn backup(&self, query: &BackupQuery) -> Result<(HeaderMap, Receiver<SnapshotMessage>), Status> {
        if !query.serializable {
            self.confirm_backup(self.inner.default_timeout).await?;
        }
        self.check_state_readable()?;
        if let Some(take_over) = &self.status().take_over {
            let reason = format!("this keyspace is not open, so save the old etcd instead: {take_over}");
            return Err(Status::failed_precondition(reason));
        }
        self.check_open().await?;
        let headers = if query.serializable {
            HeaderMap::new()
        } else {
            self.backup_headers().await
        };
        Ok((headers, self.stream_state(true).await?))
    }
}
