//! Starts clusters of real `synod` processes on loopback, with the certificates and settings that `synod init` writes.
//!
//! A test uses [`Cluster`], whose methods panic with the nodes' logs. `synod-chaos` must report errors instead, so it
//! uses the parts below that type: [`layout`], [`Member`] and [`Process`].

pub mod admin;
mod cluster;
pub mod divergence;
pub mod grpc;
mod http;
pub mod layout;
mod member;
pub mod observe;
mod ports;
mod process;
mod programs;
mod requests;

use std::time::Duration;

pub use cluster::Cluster;
pub use http::{HttpResponse, http_request};
pub use member::Member;
pub use ports::{free_port, try_free_port};
pub use process::{Process, isolate_environment, synod_binary};
pub use programs::{clean_command, etcdctl, etcdctl_with_retry, run_etcdctl, run_synod, synod_command, try_etcdctl};
pub use requests::{put, read_prefix};
pub use rustix::process::Signal;

/// The timeout for every wait in a test.
pub const TIMEOUT: Duration = Duration::from_secs(60);
