//! Runs one keyspace on this node.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::listen::stopped;
use base::failure::FatalError;
use base::space::DiskReserve;
use engine::drain::give_up_leadership;
use engine::requests::RequestHandle;
use paxos::MemberId;
use prometheus::Registry;
use resources::limits::{MAX_CONCURRENT_OPENS, reserve_keyspace_files};
use settings::Settings;
use settings::keyspace::KeyspaceRecord;
use storage::machine::replica_may_stop;
use storage::{DirectoryStatus, Store};
use tokio::sync::{Semaphore, watch};
use tokio::task::block_in_place;
use tokio::time::sleep;
use tracing::{info, warn};

use super::{change_filter, data_dir};
use crate::directory::{KeyspaceDirectory, OpenKeyspace, UnservedReason};
use crate::group::disk::directory_status;
use crate::group::{DefaultLog, Group, GroupHandles, NodeParts, disk};

/// The delay before restarting a keyspace that has failed or could not start.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// How long a replica that has left its keyspace waits for the range streams in progress.
const RANGE_STREAM_TIMEOUT: Duration = Duration::from_secs(30);

/// Builds the client and admin services of a log. The channel becomes true when the log is about to stop.
pub(super) type ServiceFactory =
    dyn Fn(&Settings, GroupHandles, Registry, &watch::Receiver<bool>) -> OpenKeyspace + Send + Sync;

/// The parts that all keyspaces of this node share.
pub(super) struct KeyspaceContext {
    /// The node's settings.
    pub(super) settings: Arc<Settings>,
    pub(super) node: NodeParts,
    /// The handles of the keyspace `default`.
    pub(super) default: GroupHandles,
    /// This node's identity in `default`.
    pub(super) disk: MemberId,
    pub(super) directory: KeyspaceDirectory,
    pub(super) build_services: Box<ServiceFactory>,
    /// Limits how many keyspaces are opened concurrently.
    pub(super) openings: Semaphore,
    /// The disk space that the keyspaces which are being opened may need.
    pub(super) opening_bytes: AtomicU64,
    /// Whether this node was removed from the cluster. The supervisor checks that once for all keyspaces.
    pub(super) is_removed: watch::Sender<bool>,
}

/// Serves one keyspace, and restarts it after failures. Returns when `halt` becomes true, or when the log no longer
/// needs this node. `left_out` tells whether this node is missing from the newest configuration in the catalogue.
pub(super) async fn serve(
    shared: Arc<KeyspaceContext>,
    record: KeyspaceRecord,
    mut halt: watch::Receiver<bool>,
    left_out: watch::Receiver<bool>,
) {
    let name = record.name();
    loop {
        let turn = tokio::select! {
            _ = halt.wait_for(|halt| *halt) => return,
            turn = shared.openings.acquire() => turn,
        };
        let opened = block_in_place(|| open(&shared, &record));
        drop(turn);
        let reason = match opened {
            Ok(mut serving) => {
                let filter = change_filter::for_keyspace(
                    record.number(),
                    serving.group.handles.current_state.clone(),
                    &shared.default,
                );
                serving.open.requests.filter_changes(filter);
                let retirement = serve_until_retired(&shared.directory, name, serving.open.clone(), left_out.clone());
                let dismissal = shared.disconnect_clients_once_removed(serving.shut.clone());
                let ended = tokio::select! {
                    ended = serving.run(&mut halt) => ended,
                    () = dismissal => Ok(()),
                    () = retirement => Ok(()),
                };
                let has_left = *left_out.borrow() || serving.open.requests.status().may_stop.is_some();
                if has_left && ended.is_ok() {
                    shared.directory.set_unserved(name, UnservedReason::Leaving);
                    serving.finish_range_streams().await;
                }
                let reason = match &ended {
                    Ok(()) => UnservedReason::Closing,
                    Err(failure) => UnservedReason::Failed(failure.to_string()),
                };
                shared.directory.set_unserved(name, reason.clone());
                serving.close(ended.is_err()).await;
                reason
            }
            Err(failure) => failure.into(),
        };
        if *halt.borrow() || *left_out.borrow() {
            return;
        }
        shared.directory.set_unserved(name, reason);
        tokio::select! {
            _ = halt.wait_for(|halt| *halt) => return,
            () = sleep(base::polling::scale(RESTART_DELAY)) => {}
        }
    }
}

/// Serves the keyspace to clients while this node is a member. Resolves once the node is removed and the keyspace's log
/// reports that the node may stop.
///
/// R6, S7: the catalogue learns of a change as soon as the change is chosen. But the members of the previous configuration
/// are needed for elections until that configuration is retired.
async fn serve_until_retired(
    directory: &KeyspaceDirectory,
    name: &str,
    open: OpenKeyspace,
    left_out: watch::Receiver<bool>,
) {
    let set_served =
        |is_served: bool| directory.put(name, is_served.then(|| open.clone()).ok_or(UnservedReason::Leaving));
    wait_until_retired(&open.requests, left_out, set_served).await;
}

/// Resolves once this node is removed from the keyspace and `log` reports that the node may stop. Whenever the
/// membership changes, calls `on_change` with whether the node is still a member.
async fn wait_until_retired(log: &RequestHandle, mut left_out: watch::Receiver<bool>, on_change: impl Fn(bool)) {
    loop {
        let is_left_out = *left_out.borrow_and_update();
        on_change(!is_left_out);
        tokio::select! {
            () = log.wait_for_status(|status| replica_may_stop(is_left_out, status.may_stop.is_some())), if is_left_out => return,
            Ok(()) = left_out.changed() => {}
            else => std::future::pending().await,
        }
    }
}

impl KeyspaceContext {
    /// Calls `open` only if the disk has the space to open the store in `dir`, beside the other stores that are being
    /// opened. Each failed attempt would fill the disk, and a failed write of `default` stops the whole node (A5).
    fn open_if_space(&self, dir: &Path, open: impl FnOnce() -> Result<Store, FatalError>) -> Result<Store, FatalError> {
        let bytes = Store::bytes_to_open(dir);
        let others = self.opening_bytes.fetch_add(bytes, Ordering::Relaxed);
        // The reserve may be used, because an open keyspace can free space.
        let opened = match DiskReserve::new(dir, 0).check(others + bytes) {
            Ok(()) => open(),
            Err(error) => Err(FatalError(format!(
                "{error}. The keyspace opens as soon as the disk has the space"
            ))),
        };
        self.opening_bytes.fetch_sub(bytes, Ordering::Relaxed);
        opened
    }

    /// Disconnects the current clients once this node is removed from the cluster. New clients are rejected by
    /// [`HostResolver`](super::HostResolver). Never resolves.
    async fn disconnect_clients_once_removed(&self, shut: watch::Sender<bool>) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.is_removed.subscribe().wait_for(|is_removed| *is_removed).await;
        shut.send_replace(true);
        std::future::pending().await
    }
}

struct RunningKeyspace {
    open: OpenKeyspace,
    group: Group,
    node: NodeParts,
    /// Set to true when the keyspace's clients must disconnect.
    shut: watch::Sender<bool>,
    /// Set to true when the keyspace is about to stop.
    stop: watch::Sender<bool>,
}

fn open(shared: &KeyspaceContext, record: &KeyspaceRecord) -> Result<RunningKeyspace, FatalError> {
    let settings = Arc::new(
        shared
            .settings
            .for_keyspace(record)
            .map_err(|error| FatalError(error.to_string()))?,
    );
    let me = settings.member().map(MemberId::of);
    let me = me.ok_or_else(|| FatalError("this node is not among its members".to_owned()))?;
    if directory_status(&settings.data_dir)? != DirectoryStatus::Something {
        return Err(FatalError(data_dir::missing_directory_message(
            &settings.data_dir,
            me.node,
            record.name(),
        )));
    }
    let opening = MAX_CONCURRENT_OPENS - shared.openings.available_permits();
    let _reservation = reserve_keyspace_files(opening, count_table_files(&settings.data_dir))
        .map_err(|error| FatalError(error.to_string()))?;
    let (shut, shutting) = watch::channel(false);
    let (stop, stopping) = watch::channel(false);
    let node = NodeParts {
        default: Some(DefaultLog {
            requests: shared.default.requests.clone(),
            state: shared.default.current_state.clone(),
            disk: shared.disk,
            number: record.number(),
        }),
        shut: shutting,
        stopping: stopping.clone(),
        ..shared.node.clone()
    };
    let registry = Registry::new();
    let found = |hooks| {
        let open_store = || disk::open(&settings, me, false, hooks, &registry, &shared.node.memory);
        shared.open_if_space(&settings.data_dir, open_store)
    };
    let group = Group::start(node, settings.clone(), me, &registry, found)?;
    let open = (shared.build_services)(&settings, group.handles.clone(), registry, &stopping);
    info!(number = record.number(), "keyspace opened");
    Ok(RunningKeyspace {
        open,
        group,
        node: shared.node.clone(),
        shut,
        stop,
    })
}

/// Returns the number of SST and blob files of the keyspace in `data_dir`. Unreadable directories count as empty.
fn count_table_files(data_dir: &Path) -> usize {
    let databases = ["journal", "state"].map(|name| std::fs::read_dir(data_dir.join(name)));
    let entries = databases.into_iter().flatten().flatten().flatten();
    let is_table = |path: &Path| path.extension().is_some_and(|kind| kind == "sst" || kind == "blob");
    entries.filter(|entry| is_table(&entry.path())).count()
}

impl RunningKeyspace {
    /// Resolves when the keyspace fails, or after `halt` has become true and leadership was transferred.
    async fn run(&mut self, halt: &mut watch::Receiver<bool>) -> Result<(), FatalError> {
        let requests = self.open.requests.clone();
        let (node, shut) = (self.node.shut.clone(), self.shut.clone());
        let emptied = async {
            // When the node disconnects its clients, disconnect those of this keyspace too. The log keeps running.
            stopped(node).await;
            shut.send_replace(true);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            ended = self.group.wait() => return ended,
            () = emptied => {}
            _ = halt.wait_for(|halt| *halt) => {}
        }
        give_up_leadership(&requests).await;
        Ok(())
    }

    /// Sends the clients away, and waits for their range streams, which they cannot resume at another node.
    async fn finish_range_streams(&mut self) {
        self.shut.send_replace(true);
        info!("replica left the keyspace, waiting for range streams in progress");
        tokio::select! {
            () = self.open.clients.range_streams_finished() => {}
            () = stopped(self.node.stopping.clone()) => {}
            () = sleep(RANGE_STREAM_TIMEOUT) => warn!("timed out waiting for range streams, closing the keyspace anyway"),
        }
    }

    async fn close(self, failed: bool) {
        let log = self.group.log();
        self.shut.send_replace(true);
        self.stop.send_replace(true);
        self.open.requests.close();
        self.group.stop(failed).await;
        self.node.peers.forget(log, &self.node.transport);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::{Context, Waker};

    use base::clock::Clock;
    use status::NodeStatus;

    use super::*;

    /// R6: elections need the members of the previous configuration until it is retired.
    #[test]
    fn a_removed_replica_runs_until_its_configuration_is_retired() {
        let (requests, inbox) = engine::requests::open(Clock::start(), 1, NodeStatus::default());
        let (left_out, is_left_out) = watch::channel(false);
        let is_served = Cell::new(false);
        let mut retired = pin!(wait_until_retired(&requests, is_left_out, |served| is_served.set(served)));
        let mut has_stopped = || {
            retired
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_ready()
        };
        assert!(!has_stopped() && is_served.get());

        left_out.send_replace(true);
        assert!(!has_stopped(), "the replica must keep voting");
        assert!(!is_served.get(), "clients must go to the remaining members");

        inbox
            .status
            .send_modify(|status| Arc::make_mut(status).may_stop = Some(2));
        assert!(has_stopped());
    }
}
