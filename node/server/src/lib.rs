//! A running node: starts and stops all its parts.
//!
//! At the start, the node opens its disk, recovers, binds every port, and then runs the group. It makes no Paxos
//! promise until every startup step that can fail has succeeded. At shutdown, it transfers leadership, finishes the
//! requests of current clients without accepting new ones, stops the group, and closes the disk. A failure of the
//! journal or the state machine makes the node exit at once with an error (A5).
//!
//! `node` has the parts that exist once per node. Each log has a [`group::Group`], which also installs snapshots (C3).
//! A [`keyspaces::KeyspaceSupervisor`] runs the keyspaces other than `default`.

mod address_warning;
pub mod admin;
mod advertise;
mod audit;
mod bootstrap;
mod bootstrap_permit;
mod call_access;
mod call_server;
mod calls;
mod certificates;
mod cluster_logs;
mod comparison;
pub mod diagnostics;
pub mod directory;
mod foreign_recoveries;
pub mod group;
pub mod http;
pub mod keyspaces;
mod links;
mod listeners;
mod maintenance;
mod namesakes;
mod node;
mod node_secrets;
mod number_file;
mod options;
mod peer_port;
mod recovery;
mod recovery_state;
mod revoked_nodes;
mod seeds;
mod self_join;
mod serving_check;
mod stop;
mod superseded;
mod waiting;
mod write_timings;

use std::sync::Arc;
use std::time::Duration;

use base::failure::during;
use settings::Settings;
use transport::wire::VersionRange;

pub use base::failure::FatalError;
pub use certificates::check::{certificate_warnings, check_certificates};

/// How long a stopping node waits for its clients after the leadership transfer, and then for the tasks of its runtime.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The options of `synod start` that are not settings.
#[derive(Copy, Clone, Debug, Default)]
pub struct StartOptions {
    /// Whether the node may create its data directory as an initial member.
    pub bootstrap: bool,
    /// Whether the node uses its join document although too few members confirm that it is unused.
    pub trust_join_document: bool,
    /// Whether the node stops when its standard input is closed.
    pub exit_with_stdin: bool,
    /// For tests: wire versions to use instead of this build's.
    pub wire_versions: Option<VersionRange>,
    /// Makes the program's allocator return freed memory to the OS.
    pub release_memory: Option<fn()>,
    /// Is called once, when the node serves clients and has a leader.
    pub on_ready: Option<fn(&Settings)>,
}

/// Runs a node until it gets a signal to stop.
///
/// # Errors
/// [`FatalError`] if it cannot start, or if its disk fails.
pub fn run(mut settings: Settings, start: StartOptions) -> Result<(), FatalError> {
    let stop_signal = stop::listen(start.exit_with_stdin).map_err(during("cannot listen for signals"))?;
    let was_fenced = recovery::fenced::wait_if_fenced(&mut settings)?;
    let bootstrap =
        !was_fenced && self_join::joiner::join_if_empty(&mut settings, &start, listeners::BOOTSTRAP_ROUTES)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_threads())
        .enable_all()
        .thread_name("tokio")
        .build()
        .map_err(during("cannot start the runtime"))?;
    let ended = runtime.block_on(node::serve(
        Arc::new(settings),
        StartOptions { bootstrap, ..start },
        stop_signal,
    ));
    // After a failure, do not wait for threads, because a failed disk may block them (A5).
    runtime.shutdown_timeout(if ended.is_ok() {
        SHUTDOWN_TIMEOUT
    } else {
        Duration::ZERO
    });
    ended
}

/// Returns the number of tokio workers: half the number of CPUs. The journal, the applier and readers have their own
/// threads, and fewer workers mean fewer idle wake-ups.
fn worker_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}
