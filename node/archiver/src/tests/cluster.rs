//! Two nodes with real archivers and a real state machine. They share one log, in place of consensus.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Weak};
use std::time::Duration;

use archive::{ArchiveReader, History, RestoreError, Target, Timeline};
use backup::encryption::{Identities, KeyPair};
use bytes::Bytes;
use engine::backup::{BackupProgress, ProgressSample};
use engine::metrics::BackupMetrics;
use engine::steady_clock::ClockReading;
use paxos::{Batch, ClusterId, CommandId, Entry, Slot, Value};
use prometheus::Registry;
use quorum::{Epoch, NodeId};
use settings::keyspace::KeyspaceRecord;
use settings::{Settings, SettingsLayers};
use status::{BackupStatus, MemberStatus, NodeStatus, Role};
use storage::journal::LoadError;
use storage::machine::{
    AdoptedPlacement, ApplyProgress, Command, KeyspaceChange, Keyspaces, LogCommand, PlacementBackup, PlacementRule,
    Put, StateMachine, Txn,
};
use storage::snapshot::{MemorySink, SnapshotStager};
use storage::tables::MemoryTables;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::store::FaultyStore;
use super::{KEEP, TrueClock};
use crate::base_snapshot::{self, ReaderMessage};
use crate::clock_check::ClockSample;
use crate::default_log::DefaultLog;
use crate::destination::Destination;
use crate::error::ArchiverError;
use crate::peer_client::BoxFuture;
use crate::relay::messages::{RelayRequest, RelayResponse};
use crate::replica::Replica;
use crate::source::{LazyMetrics, LogSource, timestamp};
use crate::task::Archiver;
use crate::url_change::Backfill;

static KEY: LazyLock<KeyPair> = LazyLock::new(KeyPair::generate);

/// What identifies a state: its progress, and the hash of its keys.
pub(super) type StateHash = (ApplyProgress, u32);

pub(super) struct Log {
    /// Each entry, the true time at which it was chosen, and the progress after it.
    pub(super) entries: Vec<(Value, Duration, ApplyProgress)>,
    pub(super) leader: usize,
    /// Whether the follower gets no reports, so that it uploads too.
    pub(super) is_leader_silent: bool,
    /// The error of each node's wall clock, in seconds.
    pub(super) clock_errors: [i64; 2],
    /// Whether the nodes can read each other's journals.
    pub(super) has_relay: bool,
    sources: [Weak<LogSource>; 2],
    pub(super) trimmed: [u64; 2],
    leader_changes: watch::Sender<usize>,
    machine: StateMachine<MemoryTables>,
    progress: [Arc<BackupProgress>; 2],
    process: u64,
    /// The history ID, which the log of `default` would store.
    history: u64,
    lossy_recoveries: Vec<u64>,
    /// Whether this log has lost nothing in the last of them.
    is_spared: bool,
    clock: TrueClock,
}

impl Log {
    pub(super) fn clocks(&self, node: usize) -> ClockReading {
        let (monotonic, error) = (self.clock.now(), self.clock_errors[node]);
        let wall = Duration::new(
            monotonic.as_secs().saturating_add_signed(error),
            monotonic.subsec_nanos(),
        );
        ClockReading { wall, monotonic }
    }

    pub(super) fn propose(&mut self, payload: Bytes) {
        let id = CommandId {
            origin: NodeId(1),
            boot: self.process,
            sequence: self.entries.len() as u64 + 1,
        };
        self.apply(
            Value::Commands(Batch::pack(&[paxos::Command { id, payload }])),
            self.clock.now(),
        );
    }

    fn apply(&mut self, value: Value, time: Duration) {
        let entry = Entry {
            slot: self.machine.progress().applied.next(),
            value,
        };
        self.machine.apply_entries([&entry], |_| false, |_, _| {}).unwrap();
        self.entries.push((entry.value, time, self.machine.progress()));
        (0..2).for_each(|node| self.sample(node, false));
    }

    fn sample(&self, node: usize, late: bool) {
        let (progress, time) = (
            self.machine.progress(),
            self.progress[node].steady_time(|| self.clocks(node)),
        );
        self.progress[node].record(ProgressSample {
            progress,
            time,
            late,
            is_importing: false,
        });
    }

    /// Returns whether the log has had this state.
    pub(super) fn has_had(&self, (progress, hash): StateHash) -> bool {
        self.entries.iter().any(|entry| entry.2 == progress)
            && self.machine.reader().hash(progress.revision.0).unwrap().hash == hash
    }

    pub(super) fn revision_at(&self, time: Duration) -> i64 {
        self.entries
            .iter()
            .rfind(|entry| entry.1 <= time)
            .map_or(1, |entry| entry.2.revision.0)
    }

    pub(super) fn revision(&self) -> i64 {
        self.machine.progress().revision.0
    }
}

fn node_id(node: usize) -> NodeId {
    NodeId(node as u64)
}

struct SimulatedReplica {
    log: Arc<Mutex<Log>>,
    node: usize,
}

impl SimulatedReplica {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap()
    }
}

impl Replica for SimulatedReplica {
    fn clocks(&self) -> ClockReading {
        self.log().clocks(self.node)
    }

    fn read_member_clocks(&self) -> BoxFuture<'_, Vec<ClockSample>> {
        let other = self.log().clocks(self.node ^ 1);
        let sample = ClockSample {
            time: timestamp(other.wall),
            earliest: other.monotonic,
            latest: other.monotonic,
        };
        Box::pin(async move { vec![sample] })
    }

    fn relay_peers(&self) -> Vec<NodeId> {
        Vec::from_iter(self.log().has_relay.then_some(node_id(self.node ^ 1)))
    }

    fn call_relay(&self, _: NodeId, request: RelayRequest) -> BoxFuture<'_, Option<RelayResponse>> {
        let peer = self.log().sources[self.node ^ 1].upgrade();
        Box::pin(async move { Some(peer?.serve_relay(node_id(self.node), request).await) })
    }

    fn status(&self) -> Arc<NodeStatus> {
        let log = self.log();
        Arc::new(NodeStatus {
            role: if log.leader == self.node {
                Role::Leader
            } else {
                Role::Follower
            },
            ballot: log.leader.to_string(),
            trimmed: log.trimmed[self.node],
            node: node_id(self.node),
            members: Vec::from([0, 1].map(|node| MemberStatus {
                node: NodeId(node),
                region: format!("region-{node}"),
                wire_version: Some(u16::MAX),
                ..MemberStatus::default()
            })),
            ..NodeStatus::default()
        })
    }

    fn applied(&self) -> Slot {
        self.log().machine.progress().applied
    }

    fn keyspaces(&self) -> Option<Arc<Keyspaces>> {
        Some(Arc::new(Keyspaces {
            followed: self.log().history,
            ..Keyspaces::default()
        }))
    }

    fn lossy_recoveries(&self) -> Vec<u64> {
        self.log().lossy_recoveries.clone()
    }

    fn is_spared(&self, _log: u64) -> bool {
        self.log().is_spared
    }

    fn load(&self, from: Slot, to: Slot) -> Result<Vec<Value>, ArchiverError> {
        let log = self.log();
        if from.0 <= log.trimmed[self.node] {
            return Err(LoadError::Missing { slot: from }.into());
        }
        Ok((from.0..=to.0)
            .map(|slot| log.entries[usize::try_from(slot).unwrap() - 1].0.clone())
            .collect())
    }

    fn read_state(&self, source: &LogSource) -> Result<mpsc::Receiver<ReaderMessage>, ArchiverError> {
        let ((sender, messages), reader) = (mpsc::channel(64), self.log().machine.reader());
        let send = |message| sender.try_send(message).map_err(|_| ArchiverError::Interrupted);
        base_snapshot::encode(source, &reader, send)?;
        send(ReaderMessage::End).map(|()| messages)
    }

    fn wait_for_recovery(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn wait_for_step_down(&self) -> BoxFuture<'_, ()> {
        let mut changes = self.log().leader_changes.subscribe();
        Box::pin(async move { drop(changes.wait_for(|leader| *leader != self.node).await) })
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), ArchiverError>> {
        Box::pin(async { Ok(()) })
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<(), ArchiverError>> {
        match LogCommand::decode(&command) {
            Ok(LogCommand::Store(Command::Keyspace(KeyspaceChange::Follow { cluster }))) => {
                assert!(cluster.0 > self.log().history, "the state machine rejects a smaller ID");
                self.log().history = cluster.0;
            }
            _ => self.log().propose(command),
        }
        Box::pin(async { Ok(()) })
    }

    fn query_leader(&self, query: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        let log = self.log();
        let answer = log.progress[log.leader]
            .answer(&query)
            .filter(|_| !log.is_leader_silent);
        Box::pin(async { answer })
    }
}

/// A running archiver. Dropping it is a crash.
struct Process {
    source: Arc<LogSource>,
    task: JoinHandle<Option<Backfill>>,
    stop: watch::Sender<bool>,
}

impl Drop for Process {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A keyspace whose own URL is that of the store.
pub(super) struct Cluster {
    pub(super) store: FaultyStore,
    /// Whether a node gets `backup.recipients` when it starts.
    pub(super) is_encrypted: bool,
    /// The public key in that setting.
    pub(super) recipient: String,
    /// The node to whose region the keyspace has moved.
    placed_at: Option<usize>,
    settings: Arc<Settings>,
    log: Arc<Mutex<Log>>,
    processes: [Option<Process>; 2],
}

impl Cluster {
    pub(super) fn start(store: FaultyStore, is_encrypted: bool, clock_errors: [i64; 2]) -> Cluster {
        let mut cluster = Cluster::from_entries(store, "production", 1, &[]);
        cluster.is_encrypted = is_encrypted;
        cluster.log().clock_errors = clock_errors;
        cluster.restart_all();
        cluster
    }

    /// Starts a copy of the disks as they were `age` slots ago, with `bucket` in `backup.url`.
    pub(super) fn start_copy(&self, age: usize, bucket: &str) -> Cluster {
        let log = self.log();
        let entries = &log.entries[..log.entries.len().saturating_sub(age)];
        let mut copy = Cluster::from_entries(self.store.clone(), bucket, log.process + 1, entries);
        copy.is_encrypted = self.is_encrypted;
        copy.log().history = log.history;
        copy.log().lossy_recoveries.clone_from(&log.lossy_recoveries);
        copy.restart_all();
        copy
    }

    fn from_entries(
        store: FaultyStore,
        bucket: &str,
        process: u64,
        entries: &[(Value, Duration, ApplyProgress)],
    ) -> Cluster {
        let mut log = Log {
            entries: Vec::new(),
            leader: 0,
            is_leader_silent: false,
            clock_errors: [0; 2],
            has_relay: true,
            sources: Default::default(),
            trimmed: [0; 2],
            leader_changes: watch::Sender::new(0),
            machine: StateMachine::open(MemoryTables::new(), 1 << 10).unwrap(),
            progress: [(); 2].map(|()| Arc::new(BackupProgress::new(None))),
            process,
            history: 1,
            lossy_recoveries: Vec::new(),
            is_spared: false,
            clock: store.clock,
        };
        entries.iter().for_each(|entry| log.apply(entry.0.clone(), entry.1));
        log.propose(Command::Txn(Txn::default()).encode());
        Cluster {
            store,
            is_encrypted: false,
            recipient: KEY.recipient.clone(),
            placed_at: None,
            settings: Arc::new(settings(bucket)),
            log: Arc::new(Mutex::new(log)),
            processes: [None, None],
        }
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap()
    }

    pub(super) fn restart_all(&mut self) {
        (0..2).for_each(|node| self.restart(node));
    }

    fn placement(&self) -> Arc<AdoptedPlacement> {
        let rule = PlacementRule {
            backup: PlacementBackup::Url(self.store.url.to_owned()),
            regions: self.placed_at.iter().map(|node| format!("region-{node}")).collect(),
            ..PlacementRule::default()
        };
        Arc::new(AdoptedPlacement {
            version: 1 + u64::from(self.placed_at.is_some()),
            rule,
            epoch: Epoch(1),
        })
    }

    /// Begins a move from node 0 to node 1, whose archiver starts without any knowledge. The URL is that of the store.
    pub(super) async fn begin_move(&mut self) {
        self.placed_at = Some(1);
        self.processes[1] = None;
        let source = self.processes[0].as_ref().unwrap().source.clone();
        let previous = source.backup_choice();
        source.progress.record_placement(self.placement());
        if source.backup_choice() != previous {
            let backfill = self.stop(0).await;
            self.start_archiver(0, source, backfill);
        }
        self.restart(1);
    }

    /// Stops an archiver, and waits until it has finished.
    pub(super) async fn stop(&mut self, node: usize) -> Option<Backfill> {
        let mut process = self.processes[node].take().unwrap();
        process.stop.send_replace(true);
        (&mut process.task).await.unwrap()
    }

    pub(super) fn restart(&mut self, node: usize) {
        let progress = Arc::new(BackupProgress::new(Some(BackupStatus::default())));
        progress.record_placement(self.placement());
        self.log().progress[node] = progress.clone();
        self.log().sample(node, true);
        let metrics = BackupMetrics::new(&Registry::new(), &progress, None);
        let metrics: LazyMetrics = LazyLock::new(Box::new(move || metrics));
        let replica = Arc::new(SimulatedReplica {
            log: self.log.clone(),
            node,
        });
        let source = LogSource {
            settings: self.settings.clone(),
            default: Arc::new(DefaultLog::new(replica.clone())),
            replica,
            progress,
            metrics: Arc::new(metrics),
            relay: Arc::default(),
        };
        let backfill = self.processes[node].as_ref().and_then(|_| Backfill::at_start(&source));
        self.start_archiver(node, Arc::new(source), backfill);
    }

    fn start_archiver(&mut self, node: usize, source: Arc<LogSource>, backfill: Option<Backfill>) {
        self.log().sources[node] = Arc::downgrade(&source);
        let mut settings = self.settings.backup.clone();
        settings.recipients = self.is_encrypted.then(|| self.recipient.parse().unwrap());
        let bucket = self
            .store
            .bucket_of(&self.log, node)
            .with_recipients(settings.recipients.clone().unwrap_or_default());
        let destination = Destination::with_bucket(settings, source.backup_choice(), &bucket);
        let (stop, stopping) = watch::channel(false);
        let task = tokio::spawn(Archiver::new((*source).clone(), Arc::new(destination), backfill, stopping).run());
        self.processes[node] = Some(Process { source, task, stop });
    }

    pub(super) fn write(&self) {
        let mut log = self.log();
        let (key, value) = (
            format!("key-{}", log.entries.len() % 5).into(),
            log.process.to_string().into(),
        );
        log.propose(
            Command::Put(Put {
                key,
                value,
                ..Put::default()
            })
            .encode(),
        );
    }

    pub(super) fn fail_over(&self) {
        let mut log = self.log();
        log.leader ^= 1;
        log.leader_changes.send_replace(log.leader);
        log.apply(Value::Noop, self.store.clock.now());
    }

    /// Stores the record of a recovery that may lose writes. The last `lost` slots vanish, but the archivers keep
    /// running, and remember what they have heard about them.
    pub(super) fn fence(&self, recovery: u64, lost: usize) {
        let mut log = self.log();
        log.lossy_recoveries.push(recovery);
        log.is_spared = false;
        let mut entries = std::mem::take(&mut log.entries);
        entries.truncate(entries.len() - lost);
        log.machine = StateMachine::open(MemoryTables::new(), 1 << 10).unwrap();
        log.progress.iter().for_each(|progress| progress.discard_samples());
        log.process += 2;
        entries.into_iter().for_each(|entry| log.apply(entry.0, entry.1));
    }

    /// Stores the record of a recovery in which only another keyspace may lose writes.
    pub(super) fn spare(&self, recovery: u64) {
        let mut log = self.log();
        log.lossy_recoveries.push(recovery);
        log.is_spared = true;
    }

    /// Trims the whole journal, as its limits eventually do.
    pub(super) fn trim(&self) {
        let mut log = self.log();
        log.trimmed = [log.entries.len() as u64; 2];
    }

    /// Makes the follower install a snapshot, and lead at once.
    pub(super) fn transfer_after_snapshot(&self) {
        let mut log = self.log();
        let follower = log.leader ^ 1;
        log.trimmed[follower] = log.entries.len() as u64;
        log.progress[follower].discard_samples();
        log.sample(follower, true);
        drop(log);
        self.fail_over();
    }

    pub(super) fn leader(&self) -> &LogSource {
        let process = self.processes[self.log().leader].as_ref().unwrap();
        assert!(!process.task.is_finished(), "the archiver has panicked");
        &process.source
    }

    pub(super) fn status(&self) -> BackupStatus {
        self.leader().progress.status().unwrap()
    }

    /// Returns whether the cluster has left its first history to another.
    pub(super) fn has_new_history(&self) -> bool {
        self.log().history != 1
    }

    pub(super) fn identities() -> Identities {
        let mut identities = Identities::default();
        identities.add(&KEY.identity_file).unwrap();
        identities
    }

    /// Returns the objects of the history that the test has not damaged.
    pub(super) async fn intact_timeline(&self) -> Timeline {
        let history = self.history();
        let mut timeline = history.timeline().await.unwrap();
        let is_intact = |key: String| {
            !self
                .store
                .state()
                .damaged
                .iter()
                .any(|path| path.as_ref().ends_with(&key))
        };
        timeline.bases.retain(|base| is_intact(history.base_key(base.name)));
        timeline
            .segments
            .retain(|segment| is_intact(history.segment_key(segment.name)));
        timeline
    }

    pub(super) fn history(&self) -> History {
        let bucket = self.store.reliable_bucket().with_identities(Cluster::identities());
        let id = self.leader().history_id().unwrap();
        if !self.log().is_spared {
            return History::new(bucket, id);
        }
        let locate = move || {
            ArchiveReader::new(bucket.clone())
                .unwrap()
                .block_on(History::locate(bucket, id))
        };
        std::thread::spawn(locate).join().unwrap().unwrap()
    }

    pub(super) fn restore(&self, target: Target) -> Result<StateHash, RestoreError> {
        restore(self.history(), target)
    }

    /// Asserts that the status shows everything as archived, and that this is true.
    pub(super) async fn assert_archived(&self) {
        let (status, revision) = (self.status(), self.log().revision());
        assert!(
            status.error.is_none() && status.lag_seconds == 0.0,
            "not archived: {status:?}"
        );
        assert_eq!(status.archived_revision, revision, "{status:?}");
        let state = self.restore(Target::Latest).expect("false status: the restore fails");
        assert!(
            self.log().has_had(state),
            "false status: the archive has another cluster's data"
        );
        assert_eq!(
            state.0.revision.0, revision,
            "false status: the newest changes are missing"
        );
        let window = self.intact_timeline().await.windows().pop().unwrap();
        assert_eq!(
            status.window_start,
            Some(window.from.time.0.cast_unsigned().div_ceil(1000))
        );
    }
}

fn settings(bucket: &str) -> Settings {
    let text = format!(
        "cluster = 'test'\nnode = 1\ndata_dir = 'data'\n\
         certificates = {{ ca_file = 'ca.pem', cert_file = 'node.pem', key_file = 'node.key' }}\n\
         backup = {{ url = 's3://{bucket}', interval = '1s', keep = '{}s' }}\n\
         [[member]]\nnode = 1\nname = 'a'\nregion = 'r'\naddress = '127.0.0.1:1'\n",
        KEEP.as_secs()
    );
    let node =
        Settings::resolve(&SettingsLayers::new().with_text("synod.toml", PathBuf::from("/nowhere"), text)).unwrap();
    let genesis = node.genesis.proposal();
    let record = serde_json::json!({ "name": "orders", "number": 1, "log": "1d", "home": "r", "genesis": genesis });
    node.for_keyspace(&serde_json::from_value::<KeyspaceRecord>(record).unwrap())
        .unwrap()
}

/// Restores a target to a file, and hashes that. No simulated time passes.
pub(super) fn restore(history: History, target: Target) -> Result<StateHash, RestoreError> {
    let restore = move || {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("restored.snap");
        let restored = ArchiveReader::new(history.bucket().clone())?.restore(&history, target, &file, &mut |_| {})?;
        let mut stager = SnapshotStager::new(
            ClusterId(history.id().id),
            Slot(restored.summary.slot),
            MemorySink::new(),
        );
        backup::read(&file, &mut |chunk| stager.take(chunk).map(drop)).unwrap();
        let state = StateMachine::open(stager.finish().unwrap().0, 1 << 10)
            .unwrap()
            .reader();
        Ok((state.progress(), state.hash(0).unwrap().hash))
    };
    std::thread::spawn(restore).join().unwrap()
}
