//! # `client`: the client side of Synod's own tools
//!
//! * [`admin`]: typed calls to the admin API, with failover and retries
//! * [`admin_http`]: single HTTP requests to one node's admin port
//! * [`connection`]: connections to one node, with TLS and login
//! * [`findings`]: what `synod status` and the console say about a cluster
//! * [`kubernetes`]: requests to the Kubernetes API from a pod
//! * [`survey`]: queries all nodes and combines their responses
//! * [`systems`]: reads a quorum system as an administrator types it
//!
//! The CLI, the load generator and the console use this crate. It sees nodes only through their network APIs.

// The macros of `base` replace `println!` and the other printing macros.
#[macro_use]
extern crate base;

pub mod admin;
pub mod admin_http;
pub mod connection;
pub mod findings;
pub mod kubernetes;
pub mod survey;
pub mod systems;
