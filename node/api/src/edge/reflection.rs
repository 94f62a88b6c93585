//! Services for generic gRPC tools: `grpc.reflection` describes the API, `grpc.health` reports whether the node serves clients.

use std::sync::LazyLock;

use axum::Router;
use proto::health::health_server::HealthServer;
use tonic_reflection::server::Builder;

use crate::Api;

/// The path prefix of these services.
pub(crate) const PREFIX: &str = "/grpc.";

/// The routes of reflection, as v1 and as v1alpha, which most tools still use. All keyspaces share them, because each
/// service holds a decoded copy of the descriptors.
static REFLECTION: LazyLock<Router> = LazyLock::new(|| {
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
});

/// Returns the routes of both services.
pub(crate) fn router(api: Api) -> Router {
    REFLECTION
        .clone()
        .route_service("/grpc.health.v1.Health/{call}", HealthServer::new(api))
}
