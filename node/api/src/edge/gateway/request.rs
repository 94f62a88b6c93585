//! Converts a JSON request to a gRPC request.

use axum::body::Body;
use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Request, header};
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor};
use tonic::Status;

use crate::descriptors::DESCRIPTOR_POOL;

/// Prefix of gRPC metadata in HTTP headers.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// Returns the descriptor of a method such as `etcdserverpb.KV/Range`, if the API has it.
pub(super) fn method(call: &str) -> Option<MethodDescriptor> {
    let (service, name) = call.split_once('/')?;
    let service = DESCRIPTOR_POOL.get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

/// Converts a JSON request body to gRPC frames. The body contains one message, or several for a client-streaming call.
pub(super) fn frames(json: &[u8], method: &MethodDescriptor) -> Result<Bytes, Status> {
    let input = method.input();
    let mut frames = BytesMut::new();
    let mut documents = serde_json::Deserializer::from_slice(json).into_iter::<serde_json::Value>();
    loop {
        let message = match documents.next() {
            Some(Ok(value)) => from_json(&input, value)?,
            Some(Err(error)) => return Err(Status::invalid_argument(error.to_string())),
            // An empty body is treated as an empty message.
            None if frames.is_empty() => DynamicMessage::new(input.clone()),
            None => return Ok(frames.freeze()),
        };
        let length = u32::try_from(message.encoded_len()).unwrap_or(u32::MAX);
        frames.put_u8(0);
        frames.put_u32(length);
        message
            .encode(&mut frames)
            .map_err(|error| Status::internal(error.to_string()))?;
        if !method.is_client_streaming() {
            return Ok(frames.freeze());
        }
    }
}

fn from_json(kind: &MessageDescriptor, json: serde_json::Value) -> Result<DynamicMessage, Status> {
    // As in etcd, unknown fields are ignored.
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    DynamicMessage::deserialize_with_options(kind.clone(), json, &options)
        .map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Builds the gRPC request for a call, including the client's metadata.
pub(super) fn request(call: &str, headers: &HeaderMap, body: Body) -> Result<Request<Body>, Status> {
    let mut request = Request::new(body);
    *request.method_mut() = http::Method::POST;
    *request.version_mut() = http::Version::HTTP_2;
    *request.uri_mut() = format!("/{call}")
        .parse()
        .map_err(|_| Status::internal("synod: no such call"))?;
    let grpc_headers = request.headers_mut();
    grpc_headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    grpc_headers.insert(header::TE, HeaderValue::from_static("trailers"));
    for (name, value) in headers {
        let name = match name.as_str() {
            "authorization" | "grpc-timeout" | "host" | "traceparent" => name.clone(),
            other => match other.strip_prefix(METADATA_PREFIX).map(HeaderName::try_from) {
                Some(Ok(name)) if name != header::CONTENT_TYPE && name != header::TE => name,
                _ => continue,
            },
        };
        grpc_headers.append(name, value.clone());
    }
    Ok(request)
}
