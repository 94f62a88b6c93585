//! # `synod-chaos`: fault injection in real clusters
//!
//! The simulator tests the core; this tests the *binary* that users run. It uses real processes, real disks, real
//! sockets through a relay that cuts, drops and delays, and real administrative commands. Clients use the etcd v3 API.
//! All their responses are recorded and checked for contradictions. See `docs/internals/chaos.md`.
//!
//! | module | content |
//! |---|---|
//! | [`plan`] | the settings that the seed determines |
//! | [`node_process`], [`cluster`] | one node; all nodes and the relay, which `testkit` starts |
//! | [`faults`] | faults of the network, processes and keyspaces; administrative changes; drills of automatic actions |
//! | [`client`], [`watcher`], [`lease_client`] | clients that read and write, that watch, and that hold leases and a lock |
//! | [`workload`] | starts those clients, and checks their histories at the end |
//! | [`wire`] | the clients' requests and responses |
//! | [`key_history`] | the key-value history, and its checks: revision order, linearizability, exactly once |
//! | [`watch_history`] | the history of watches, leases and locks, and its checks |
//! | [`tenant_history`] | the keys that a tenant must find, before and after a restore |
//! | [`node_monitor`] | checks that no process exits by itself, and that equal slots have equal states |
//! | [`replica_check`] | checks that the replicas' own comparisons complete, and find no mismatch |
//! | [`status_check`] | checks that `synod status` reports when writes do not work |
//! | [`promise`] | the failures that the cluster says it survives |
//! | [`round`] | the phases of a round: faults, recovery, final checks |
//! | [`lifetime`] | a round in which one cluster goes through the manual's procedures |
//! | [`sabotage`] | deliberate faults that the checks must detect |
//! | [`report`], [`arguments`] | the output and the command line |
//!
//! This crate checks histories as the simulator does. It does not check response times, or protocol internals
//! such as ballots.

mod arguments;
mod client;
mod cluster;
mod faults;
mod key_history;
mod lease_client;
mod lifetime;
mod node_monitor;
mod node_process;
mod plan;
mod promise;
mod replica_check;
mod report;
mod round;
mod sabotage;
mod status_check;
mod tenant_history;
mod watch_history;
mod watcher;
mod wire;
mod workload;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    arguments::Arguments::parse().execute()
}
