//! The client API's messages and services, generated from the `.proto` files at build time.
#![allow(missing_docs, unreachable_pub, clippy::all, reason = "generated code")]

mod codec;

pub use codec::Codec;
/// Re-exported for decoding the events of a watch response, which are stored as bytes.
pub use prost::Message;

/// The encoded descriptors of all `.proto` files, for the JSON gateway and the reflection service.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/api.bin"));

/// gRPC's own health service.
pub mod health {
    tonic::include_proto!("grpc.health.v1");
}

/// Keys and values.
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// Permissions of roles.
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// Requests, responses and services.
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

/// Locks.
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// Elections.
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}
