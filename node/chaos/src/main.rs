//! # `synod-chaos`: faults in real clusters
//!
//! The simulator tests the core; this tests the *program*: real processes of the binary that users run, real sockets through a
//! relay that cuts, loses and delays, real disks, and an operator with real commands. Clients use the etcd v3 API, all their
//! answers are recorded, and checks look for contradictions. See `docs/chaos.md`.
//!
//! | module | content |
//! |---|---|
//! | [`plan`] | the settings that the seed determines |
//! | [`process`], [`seat`], [`cluster`] | processes that end with this one; a node's place; all of them and the relay |
//! | [`faults`] | faults: network, processes, operator, folders and homes of keyspaces; drills of automatic actions |
//! | [`client`], [`watcher`], [`holder`] | clients that read and write, that watch, that hold leases and a lock |
//! | [`wire`] | their requests and answers |
//! | [`key_history`] | requests and answers, and their checks: witness, search, exactly-once |
//! | [`watch_history`] | answers to watchers and holders, and their checks |
//! | [`tenant_history`] | the keys that a tenant must find, before and after a restore |
//! | [`lookout`] | no process fails by itself; equal slots, equal states |
//! | [`status_check`] | `synod status` tells when writes do not work |
//! | [`round`] | faults, recovery, checks |
//! | [`sabotage`] | deliberate faults that the checks must find |
//! | [`report`], [`arguments`] | the command's two ends |
//!
//! Not here: a linearizability checker (the simulator's is used), time limits for answers, and any knowledge of ballots.

mod arguments;
mod client;
mod cluster;
mod faults;
mod holder;
mod key_history;
mod lookout;
mod plan;
mod process;
mod report;
mod round;
mod sabotage;
mod seat;
mod status_check;
mod tenant_history;
mod watch_history;
mod watcher;
mod wire;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    arguments::Arguments::parse().execute()
}
