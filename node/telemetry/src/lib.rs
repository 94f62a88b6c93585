//! Exports client calls as OpenTelemetry spans, over OTLP.
//!
//! ```text
//! the client's span
//! └─ etcdserverpb.KV/Put       when the call ends
//!    ├─ write                  when the write is explained, about a second later
//!    │  └─ queue, network, quorum, apply...
//!    └─ voter n1, voter n2...
//!       └─ network, fsync...
//! ```
//!
//! The node that a client calls exports all spans of that call. No trace context passes between nodes, and no span has
//! a key, a value or any other text of a client. A call never waits for the collector, and neither does a shutdown.
//!
//! | file | content |
//! |---|---|
//! | `collector` | the endpoint, the protocol and TLS, from the setting and the `OTEL_` variables |
//! | `tracer` | sampling, and the limit on traced calls |
//! | `request_span`, `write_spans` | the spans of a call, and of its writes |
//! | `export` | the queue, and the threads that send it |

mod collector;
mod error;
mod export;
mod request_span;
mod tracer;
mod variables;
mod write_spans;

pub use error::TracerError;
pub use request_span::RequestSpan;
pub use tracer::Tracer;
