//! Services for generic gRPC tools: `grpc.reflection` describes the API, `grpc.health` reports whether the node serves clients.

use axum::Router;
use proto::health::health_server::HealthServer;
use tonic_reflection::server::Builder;

use super::gateway::described;
use crate::Api;

/// The prefix of all calls of these services.
pub(crate) const PREFIX: &str = "/grpc.";

/// Both services; reflection in its present version, and in the older one that most tools still use.
pub(crate) fn router(api: Api) -> Router {
    let builder = || Builder::configure().register_encoded_file_descriptor_set(described());
    let today = builder().build_v1().expect("the files were compiled with this program");
    let before = builder()
        .build_v1alpha()
        .expect("the files were compiled with this program");
    Router::new()
        .route_service("/grpc.reflection.v1.ServerReflection/{call}", today)
        .route_service("/grpc.reflection.v1alpha.ServerReflection/{call}", before)
        .route_service("/grpc.health.v1.Health/{call}", HealthServer::new(api))
}
