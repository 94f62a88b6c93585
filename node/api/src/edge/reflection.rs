//! Services for generic gRPC tools: `grpc.reflection` describes the API, `grpc.health` reports whether the node serves clients.

use axum::Router;
use proto::health::health_server::HealthServer;
use tonic_reflection::server::Builder;

use crate::Api;

/// The path prefix of these services.
pub(crate) const PREFIX: &str = "/grpc.";

/// Returns the routes of both services. Reflection is served as v1 and as v1alpha, which most tools still use.
pub(crate) fn router(api: Api) -> Router {
    let builder = || Builder::configure().register_encoded_file_descriptor_set(proto::FILE_DESCRIPTOR_SET);
    let v1 = builder()
        .build_v1()
        .expect("the descriptors were generated at build time");
    let v1alpha = builder()
        .build_v1alpha()
        .expect("the descriptors were generated at build time");
    Router::new()
        .route_service("/grpc.reflection.v1.ServerReflection/{call}", v1)
        .route_service("/grpc.reflection.v1alpha.ServerReflection/{call}", v1alpha)
        .route_service("/grpc.health.v1.Health/{call}", HealthServer::new(api))
}
