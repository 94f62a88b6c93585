//! The answer to a request that no keyspace gets, in the form that its client reads.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use http::{Request, StatusCode, Version};
use serde_json::json;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::edge::gateway;
use crate::edge::http2::is_call;

/// Timeout for the rest of a refused request. Many clients read no answer before they have sent everything.
const REST: Duration = Duration::from_secs(2);

/// The one error of a server after which etcd's Go client repeats even a write, at its next endpoint.
pub(crate) const ELSEWHERE: &str = "there is no connection available";

/// The calls that etcd's Go client repeats after any `UNAVAILABLE`, by the beginning of their paths.
const ALWAYS_REPEATED: [&str; 6] = [
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.Watch/",
    "/etcdserverpb.Lease/",
    "/etcdserverpb.Maintenance/",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Auth/Authenticate",
];

/// Why a request is not served. Nothing of it was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    http: StatusCode,
    grpc: Code,
    reason: String,
}

impl Refusal {
    fn new(http: StatusCode, grpc: Code, reason: &str) -> Refusal {
        let reason = format!("synod: {reason}");
        Refusal { http, grpc, reason }
    }

    /// No node has what the request names: clients give up.
    #[must_use]
    pub fn gone(reason: &str) -> Refusal {
        Refusal::new(StatusCode::NOT_FOUND, Code::NotFound, reason)
    }

    /// This node does not serve the keyspace now: clients try again, here or at another node.
    #[must_use]
    pub fn unserved(reason: &str) -> Refusal {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable, reason)
    }

    /// The connection is for another keyspace: browsers open one for the name, and ask again (RFC 9110, 15.5.20).
    #[must_use]
    pub fn misdirected(reason: &str) -> Refusal {
        Refusal::new(StatusCode::MISDIRECTED_REQUEST, Code::FailedPrecondition, reason)
    }

    /// The request does not say clearly which keyspace it means.
    #[must_use]
    pub fn unclear(reason: &str) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, Code::InvalidArgument, reason)
    }

    /// The port does not speak the client's protocol. The client's other endpoints may be right.
    #[must_use]
    pub fn wrong_port(reason: &str) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, Code::Unavailable, reason)
    }

    /// As the end of a call.
    pub(crate) fn status(self) -> Status {
        Status::new(self.grpc, self.reason)
    }

    /// As the end of the gRPC call with this path.
    pub(crate) fn status_of_call(self, path: &str) -> Status {
        if ALWAYS_REPEATED.iter().any(|repeated| path.starts_with(repeated)) {
            self.status()
        } else {
            self.status_of_write()
        }
    }

    /// As the end of a gRPC call that changes something. If another node can serve it, the message is [`ELSEWHERE`], and the reason moves to
    /// the trailer `synod-reason`.
    pub(crate) fn status_of_write(self) -> Status {
        if self.http != StatusCode::SERVICE_UNAVAILABLE {
            return self.status();
        }
        let mut status = Status::unavailable(ELSEWHERE);
        if let Ok(reason) = self.reason.parse() {
            status.metadata_mut().insert("synod-reason", reason);
        }
        status
    }

    /// A status for gRPC, an error of the gateway for JSON and WebSocket, JSON for `/health`, and a sentence for other pages.
    pub async fn answer(self, request: Request<Body>) -> Response {
        let (request, body) = request.into_parts();
        if request.version == Version::HTTP_2 && is_call(&request.headers) {
            return self.status_of_call(request.uri.path()).into_http();
        }
        let mut rest = body.into_data_stream();
        // A slower client gets the answer, too.
        let _ = timeout(REST, async { while let Some(Ok(_)) = rest.next().await {} }).await;
        let http = self.http;
        let said = match request.uri.path() {
            path if gateway::has(path) => gateway::refusal(&self.status()),
            "/health" => Json(json!({ "health": "false", "reason": self.reason })).into_response(),
            _ => format!("{}\n", self.reason).into_response(),
        };
        (http, said).into_response()
    }
}
