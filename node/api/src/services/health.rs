//! `grpc.health.v1.Health`: whether clients should use this node, for balancers and Kubernetes.
//!
//! It matches `/readyz`: the node has read its disk, is not stopping, and is not fetching a peer's snapshot. A node without a leader
//! is healthy, because it still serves serializable reads.

use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::{BoxStream, StreamExt, unfold};
use proto::health::health_check_response::ServingStatus;
use proto::health::health_server::Health;
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use tokio::time::{MissedTickBehavior, interval};
use tonic::{Request, Response, Status};

use crate::Api;
use crate::edge::gateway::knows;

/// Interval of checks for a change.
const EVERY: Duration = Duration::from_secs(1);

#[tonic::async_trait]
impl Health for Api {
    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        if !is_known(&request.get_ref().service) {
            return Err(Status::not_found("unknown service"));
        }
        Ok(Response::new(answer(self.health())))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let known = is_known(&request.get_ref().service);
        let api = self.clone();
        let look = move || {
            if known {
                api.health()
            } else {
                ServingStatus::ServiceUnknown
            }
        };
        let answers = changes(look).map(|status| Ok(answer(status)));
        Ok(Response::new(self.until_closed(answers, false)))
    }
}

impl Api {
    fn health(&self) -> ServingStatus {
        let status = self.status();
        if status.recovered && !status.draining && !status.restoring && status.catching_up.is_none() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        }
    }
}

fn is_known(service: &str) -> bool {
    service.is_empty() || knows(service)
}

fn answer(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

/// The value of `look`, and then every new value.
fn changes(look: impl Fn() -> ServingStatus + Send + 'static) -> impl Stream<Item = ServingStatus> + Send {
    let mut rounds = interval(EVERY);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    unfold((look, rounds, None), |(look, mut rounds, last)| async move {
        loop {
            rounds.tick().await;
            let now = look();
            if last != Some(now) {
                return Some((now, (look, rounds, Some(now))));
            }
        }
    })
}
