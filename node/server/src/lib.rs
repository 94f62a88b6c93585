//! A running node: the start and stop of its parts.
//!
//! Start: open the disk and recover, bind every port, then let the group run; the node promises nothing before all steps that can fail have
//! succeeded. Stop: leadership moves to another node, present clients get their answers and no new ones are accepted, then the group ends, and
//! then the disk closes. A failure of the journal or the state machine ends the node at once with an error (A5).
//!
//! This module has the parts that exist once for each node. Each log has a [`Group`], which also installs
//! peers' snapshots (C3); a [`Keeper`] runs the other keyspaces than `default`.

pub mod absence;
mod call_server;
mod calls;
mod edges;
pub mod group;
pub mod http;
pub mod keyspaces;
mod options;
mod peer_port;
mod renewal;
mod self_join;
mod stop;
mod superseded;

use std::sync::Arc;
use std::time::Duration;

use base::clock::Clock;
use base::failure::during;
use engine::builds::Builds;
use engine::drain::{Drain, HAND_OVER, Timeouts};
use engine::driver::Neighbours;
use engine::metrics::{AbsenceMetrics, RenewalMetrics};
use paxos::MemberId;
use settings::Settings;
use tokio::sync::watch;
use tracing::{info, warn};
use transport::wire::Versions;

use crate::absence::{Absence, Logs};
use crate::calls::Caller;
use crate::group::{Group, NodeParts, Switch, disk};
use crate::http::Directory;
use crate::keyspaces::{Keeper, Roster};
use edges::Edges;

pub use base::failure::Failure;

/// Timeout of a stopping node for its clients, after the hand-over, and for the tasks of its runtime.
const GOODBYE: Duration = Duration::from_secs(2);

/// Time for clients to read the error that the node stops.
const FAREWELL: Duration = Duration::from_millis(500);

/// Options of a start that are not settings.
#[derive(Copy, Clone, Debug, Default)]
pub struct Start {
    /// The node may create its data folder as a founding member.
    pub bootstrap: bool,
    /// The node stops when its standard input ends.
    pub exit_with_stdin: bool,
    /// For tests: wire versions to use instead of this build's.
    pub speaks: Option<Versions>,
}

/// Runs a node until it gets a signal to stop.
///
/// # Errors
/// [`Failure`] if it cannot start, or if its disk fails.
pub fn run(mut settings: Settings, start: Start) -> Result<(), Failure> {
    let wish = stop::listen(start.exit_with_stdin).map_err(during("cannot listen for signals"))?;
    let bootstrap = self_join::applicant::enter(&mut settings, start.bootstrap)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers())
        .enable_all()
        .thread_name("tokio")
        .build()
        .map_err(during("cannot start the runtime"))?;
    let ended = runtime.block_on(serve(Arc::new(settings), Start { bootstrap, ..start }, wish));
    // Threads that a failed disk may block are not awaited (A5).
    runtime.shutdown_timeout(if ended.is_ok() { GOODBYE } else { Duration::ZERO });
    ended
}

/// Threads for the network: half as many as processors. The journal, the applier and readers have their own threads, and with
/// fewer workers, fewer are woken without work.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

/// Serves until a signal to stop, or until a part fails.
async fn serve(settings: Arc<Settings>, start: Start, wish: stop::StopSignal) -> Result<(), Failure> {
    for aid in options::test_aids(&settings) {
        warn!("a test aid is set, which no real cluster should have: {aid}");
    }
    let clock = Clock::wrong(settings.clock_rate_ppm);
    let me = options::me(&settings)?;
    let registry = options::registry();
    let ports = edges::bind(&settings)?;
    let switch = Switch::default();
    let certified = renewal::content(&settings.certificates).await;
    let transport = peer_port::bind(&settings, switch.clone(), &registry, |options| {
        options.speaks = start.speaks.unwrap_or(options.speaks);
    })
    .await?;
    let (stop, stopping) = watch::channel(false);
    let (drain, signs) = Drain::new();
    let on_leave = watch::Sender::default();
    let node = NodeParts {
        clock,
        transport: transport.clone(),
        neighbours: Neighbours::default(),
        builds: Builds::kept_in(&settings.data_dir),
        switch,
        draining: signs.begun.clone(),
        on_leave: on_leave.subscribe(),
        shut: signs.shut.clone(),
        stopping: stopping.clone(),
    };
    let mut roster = None;
    let found = |hooks| {
        let store = disk::open(&settings, me, start.bootstrap, hooks, &registry)?;
        roster = Some(Roster::open(&settings.data_dir, me.node, &store));
        Ok(store)
    };
    let mut group = Group::begin(node.clone(), settings.clone(), me, &registry, found)?;
    let roster = roster.expect("the store was opened");
    wish.is_heard();
    let renewals = RenewalMetrics::new(&registry);
    tokio::spawn(renewal::run(
        settings.certificates.clone(),
        certified,
        transport.clone(),
        renewals.clone(),
        stopping.clone(),
    ));
    let logs = Logs {
        me: me.node,
        default: group.handles.requests.clone(),
        present: group.handles.present.clone(),
        directory: Directory::default(),
        caller: Caller::new(&settings, transport.clone()),
    };
    tokio::spawn(superseded::disconnect_when_superseded(
        logs.default.clone(),
        me,
        logs.caller.clone(),
        transport.clone(),
        drain.clone(),
    ));
    let absence = Arc::new(Absence::new(logs.clone(), on_leave, AbsenceMetrics::new(&registry)));
    tokio::spawn(absence.clone().keep());
    let edges = Edges {
        drain: drain.clone(),
        transport: transport.clone(),
        renewals,
        logs,
        absence,
    };
    let (halt, halting) = watch::channel(false);
    let others = tokio::spawn(keeper(&settings, me, roster, node, &group, edges.clone()).run(halting));
    let requests = group.handles.requests.clone();
    let edges = edges.open(&settings, group.handles.clone(), registry, ports, signs, &stopping);
    info!(
        node = %me.node,
        clients = %settings.listen.clients,
        http = %settings.listen.http,
        peers = %settings.listen.peers,
        "ready to serve client requests"
    );

    let left = async {
        let reason = wish.wished().await;
        info!(reason, "stopping");
        // All other parts still run: requests in flight are answered, through the next leader if this node led.
        let timeouts = Timeouts {
            linger: Duration::ZERO,
            timeout: HAND_OVER + GOODBYE,
        };
        drain.run(&requests, timeouts).await
    };
    let ended = tokio::select! {
        _ = left => Ok(()),
        ended = group.ended() => ended,
    };
    stop.send_replace(true);
    drain.shut();
    // Remaining requests get the error that the node stops; clients that do not read it are disconnected.
    requests.close();
    halt.send_replace(true);
    if ended.is_ok() {
        // A failed node does not close its connections cleanly (A5).
        let _ = tokio::time::timeout(FAREWELL, edges).await;
        // Each has its own timeout.
        let _ = others.await;
    }
    group.end(ended.is_err()).await;
    transport.shutdown().await;
    ended
}

/// Runs the other keyspaces than `default`.
fn keeper(
    settings: &Arc<Settings>,
    me: MemberId,
    roster: Roster,
    node: NodeParts,
    default: &Group,
    edges: Edges,
) -> Keeper {
    let directory = edges.logs.directory.clone();
    let offer = move |settings: &Settings, handles, registry, stop: &watch::Receiver<bool>| {
        edges.open_keyspace(settings, handles, registry, stop)
    };
    let (settings, handles) = (settings.clone(), default.handles.clone());
    Keeper::new(settings, me, roster, node, handles, directory, Box::new(offer))
}
