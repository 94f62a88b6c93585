//! `grpc.health.v1.Health`: reports whether clients should use this node, for load balancers and Kubernetes.
//!
//! A replica is serving once it has recovered, unless it is draining or [out of service](status::OutOfService). A node
//! without a leader counts as healthy, because it still serves serializable reads.

use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::{BoxStream, StreamExt, unfold};
use proto::health::health_check_response::ServingStatus;
use proto::health::health_server::Health;
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use tokio::time::{MissedTickBehavior, interval};
use tonic::{Request, Response, Status};

use crate::Api;
use crate::descriptors::DESCRIPTOR_POOL;

/// How often a health watch checks for a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[tonic::async_trait]
impl Health for Api {
    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        if !is_known(&request.get_ref().service) {
            return Err(Status::not_found("unknown service"));
        }
        Ok(Response::new(to_response(self.health())))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let known = is_known(&request.get_ref().service);
        let api = self.clone();
        let probe = move || {
            if known {
                api.health()
            } else {
                ServingStatus::ServiceUnknown
            }
        };
        let responses = changes(probe).map(|status| Ok(to_response(status)));
        Ok(Response::new(self.until_closed(responses, false)))
    }
}

impl Api {
    fn health(&self) -> ServingStatus {
        let status = self.status();
        if status.recovered && !status.draining && status.out_of_service().next().is_none() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        }
    }
}

fn is_known(service: &str) -> bool {
    service.is_empty() || DESCRIPTOR_POOL.get_service_by_name(service).is_some()
}

fn to_response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

/// Returns a stream of the current value of `probe`, followed by each change.
fn changes(probe: impl Fn() -> ServingStatus + Send + 'static) -> impl Stream<Item = ServingStatus> + Send {
    let mut rounds = interval(POLL_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    unfold((probe, rounds, None), |(probe, mut rounds, last)| async move {
        loop {
            rounds.tick().await;
            let now = probe();
            if last != Some(now) {
                return Some((now, (probe, rounds, Some(now))));
            }
        }
    })
}
