//! This node's [`Participant`] in recoveries, its file, and the logs to which it applies.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::{fs, io};

use control::recovery::{Participant, RecoveryPhase, RecoveryRecord, RefutedRecoveries};
use engine::current_state::StateHandle;
use engine::requests::RequestHandle;
use serde::Serialize;
use serde::de::DeserializeOwned;
use settings::join::write_atomically;
use storage::journal::Journal;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::task::block_in_place;
use transport::Transport;

use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::calls::{CallRequest, CallResponse};
use crate::foreign_recoveries::ForeignRecoveries;

/// The state that the recovery and all groups of a node share.
pub(crate) struct RecoveryState {
    data_dir: PathBuf,
    transport: Transport,
    participant: watch::Sender<Participant>,
    /// Held to change the participant, to use a sealed journal, and to resume a log.
    lock: Mutex<RefutedRecoveries>,
    logs: watch::Sender<BTreeMap<u64, Weak<SealableLog>>>,
    pub(crate) foreign: ForeignRecoveries,
}

/// The parts of a running group that a recovery uses.
pub(crate) struct SealableLog {
    pub(crate) journal: Arc<Journal>,
    pub(crate) state: Arc<StateHandle>,
    pub(crate) requests: RequestHandle,
    /// Whether the core has stopped for a seal. It is reset only under the lock of the [`RecoveryState`].
    pub(crate) is_stopped: AtomicBool,
}

/// Exclusive access to the participant and to the sealed journals.
pub(crate) struct RecoveryGuard<'s> {
    state: &'s RecoveryState,
    refuted: MutexGuard<'s, RefutedRecoveries>,
}

impl RecoveryState {
    /// Loads the record, and gives its generation to the transport, which must not have peers yet.
    pub(crate) fn load(data_dir: &Path, transport: Transport) -> io::Result<Arc<RecoveryState>> {
        let state = RecoveryState {
            data_dir: data_dir.to_owned(),
            transport,
            participant: watch::Sender::default(),
            lock: Mutex::new(load_json(data_dir, RefutedRecoveries::FILE_NAME)?.unwrap_or_default()),
            logs: watch::Sender::default(),
            foreign: ForeignRecoveries::default(),
        };
        state.publish(Participant::new(load_json(data_dir, RecoveryRecord::FILE_NAME)?));
        Ok(Arc::new(state))
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Participant> {
        self.participant.subscribe()
    }

    pub(crate) fn record(&self) -> Option<RecoveryRecord> {
        self.participant.borrow().record().cloned()
    }

    pub(crate) async fn lock(&self) -> RecoveryGuard<'_> {
        RecoveryGuard {
            state: self,
            refuted: self.lock.lock().await,
        }
    }

    /// Makes a log available to recoveries until it is dropped.
    pub(crate) fn register(&self, id: u64, log: &Arc<SealableLog>) {
        self.logs.send_modify(|logs| {
            logs.retain(|_, log| log.strong_count() > 0);
            logs.insert(id, Arc::downgrade(log));
        });
    }

    pub(crate) fn log(&self, id: u64) -> Option<Arc<SealableLog>> {
        self.logs.borrow().get(&id)?.upgrade()
    }

    fn publish(&self, participant: Participant) {
        if let Some(record) = participant.record() {
            // Logs that still commit need their connections until all survivors have the new generation.
            let survivors = (record.phase == RecoveryPhase::Installing).then(|| record.survivors.clone());
            self.transport
                .set_generation(participant.generation(), &survivors.unwrap_or_default());
            let response = CallResponse::Recovery(RecoveryReply::Record(Some(Box::new(record.redacted()))));
            self.transport.set_fence_notice(
                serde_json::to_vec(&CallRequest::Recovery(RecoveryCall::Record)).expect("a request always serializes"),
                serde_json::to_vec(&response).expect("a response always serializes"),
            );
        }
        self.participant.send_replace(participant);
    }
}

impl RecoveryGuard<'_> {
    pub(crate) fn participant(&self) -> watch::Ref<'_, Participant> {
        self.state.participant.borrow()
    }

    pub(crate) fn refuted(&self) -> &RefutedRecoveries {
        &self.refuted
    }

    /// R24: remembers that a survivor has refuted this recovery. After an error, that lasts until the process ends.
    pub(crate) fn refute(&mut self, recovery: u64) -> io::Result<()> {
        self.refuted.insert(recovery);
        block_in_place(|| save_json(&self.state.data_dir, RefutedRecoveries::FILE_NAME, &*self.refuted))
    }

    /// Changes the participant. A new record is durable before it has any effect.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Participant) -> T) -> io::Result<T> {
        let before = self.participant().clone();
        let mut after = before.clone();
        let result = change(&mut after);
        if let Some(record) = after.record().filter(|record| Some(*record) != before.record()) {
            block_in_place(|| save_json(&self.state.data_dir, RecoveryRecord::FILE_NAME, record))?;
        }
        if after != before {
            self.state.publish(after);
        }
        Ok(result)
    }
}

/// Reads a JSON file. Returns `None` if it does not exist.
pub(crate) fn load_json<T: DeserializeOwned>(dir: &Path, name: &str) -> io::Result<Option<T>> {
    let path = dir.join(name);
    match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}

/// Writes a JSON file, atomically and durably.
pub(crate) fn save_json(dir: &Path, name: &str, value: &impl Serialize) -> io::Result<()> {
    write_atomically(dir, name, &serde_json::to_string(value)?)
}
