//! A load generator for etcd's v3 API, so that the same tool measures Synod and etcd.
//!
//! The generator usually shares its machine with the servers under test, so it is built to use little CPU: it runs one
//! thread by default, writes HTTP/2 frames directly ([`connection`]) instead of through a gRPC library, slices values
//! from one random pool, and keeps one histogram per thread. Every report includes the generator's own CPU time, so
//! that a saturated generator is not mistaken for a slow server.
//!
//! Without `--rate`, clients run in a closed loop: each sends its next request when the last response arrives. With a
//! rate, every request has a scheduled time, and its latency counts from that time even if the client was still busy.
//! This avoids coordinated omission: requests that a stalled server has delayed are measured too.
//!
//! * [`arguments`]: the command line
//! * [`plan`]: the checked arguments
//! * [`workload`]: the sequence of requests
//! * [`connection`]: one HTTP/2 connection
//! * [`cluster`]: failover for clients whose node has failed
//! * [`load`]: threads, clients, warm-up and measurement
//! * [`watchers`], [`keep_alives`]: clients with a [`stream`] instead of single requests
//! * [`stats`]: the measurements of one thread
//! * [`report`]: the result, as text or JSON
//! * [`series`]: a row for each second
//!
//! The example `training`, the client for profile-guided optimisation, also uses [`connection`] and [`stream`].

pub mod arguments;
mod cluster;
pub mod connection;
mod error;
mod keep_alives;
mod load;
mod plan;
pub mod report;
mod series;
mod stats;
pub mod stream;
mod watchers;
mod workload;

pub use arguments::BenchArgs;

use error::BenchError;
use report::BenchReport;

/// Runs the workload of `synod bench`. Fails if the arguments are invalid or no endpoint responds.
pub fn measure(arguments: &BenchArgs) -> Result<BenchReport, impl std::error::Error + Send + Sync + use<>> {
    run(arguments)
}

fn run(arguments: &BenchArgs) -> Result<BenchReport, BenchError> {
    arguments.trust().install();
    arguments.login().install()?;
    load::run(&arguments.plan()?)
}
