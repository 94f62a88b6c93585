//! This member's state as a snapshot of Synod, for the port for operators, which reaches every keyspace and checks its callers itself.

use axum::body::Body;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use futures_util::TryStreamExt as _;
use http::StatusCode;
use serde::Deserialize;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::Api;

#[derive(Deserialize)]
struct Wish {
    /// Whether a state will do that no quorum has confirmed.
    #[serde(default)]
    serializable: bool,
}

/// The page that streams the file. It has every write that was acknowledged before, except with `?serializable=true`.
pub fn backup_page(api: Api) -> MethodRouter {
    let answer = async |State(api): State<Api>, Query(wish): Query<Wish>| {
        let refused = |status: Status| (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", status.message()));
        api.backup(&wish).await.map_err(refused)
    };
    get(answer).with_state(api)
}

impl Api {
    async fn backup(&self, wish: &Wish) -> Result<Response, Status> {
        if !wish.serializable {
            self.barrier(self.inner.default_deadline).await?;
        }
        self.state_is_whole()?;
        self.check_open().await?;
        let blobs = ReceiverStream::new(self.stream_state(true)?).map_ok(|response| response.blob);
        Ok(Body::from_stream(blobs).into_response())
    }
}
