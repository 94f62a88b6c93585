//! Streams a base snapshot from the state to the bucket.

use std::sync::Arc;
use std::time::Duration;

use archive::{Damage, History, Mark, Point, StoredObject, Upload};
use backup::{Encoder, seal};
use base::worker::lower_thread_priority;
use bytes::Bytes;
use engine::current_state::StateHandle;
use storage::machine::Reader;
use storage::snapshot::{CHUNK_BYTES, SnapshotOrigin, SnapshotSource};
use storage::tables::Tables;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};
use tracing::warn;

use super::chain::Chain;
use super::clock_check::ClockCheck;
use super::destination::Destination;
use super::error::ArchiverError;
use super::routing::wait_for_stop;
use super::source::LogSource;

/// How long aborting an upload may take.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the reading thread checks whether the upload takes the next chunk, and the upload whether the driver has
/// caught up with the frozen state.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A message from the reading thread to the upload.
pub(super) enum ReaderMessage {
    Begin(Point),
    Data(Bytes),
    /// Only this message completes an upload, so a reader that stops early leaves no truncated object.
    End,
    Failed(ArchiverError),
}

/// Uploads the descriptor and a base of the current state. Gives up when `stopping` becomes true.
pub(super) async fn upload(
    source: &LogSource,
    destination: &Destination,
    history: &History,
    chain: &Chain,
    clock: &ClockCheck,
    mut stopping: watch::Receiver<bool>,
) -> Result<StoredObject<Point>, ArchiverError> {
    let mut upload = None;
    let work = async {
        let _permit = destination.limits.bases.acquire().await;
        source.check_not_suspect()?;
        source.check_destination(destination)?;
        let replaced = source.default.replaced_history_ids();
        if replaced.contains(&history.id().cluster_id) {
            return Err(ArchiverError::Superseded);
        }
        for cluster_id in replaced {
            history.record_replacement_of(cluster_id).await?;
        }
        put_keyspace_descriptor(source, history).await;
        chain.record_recipients(source, history).await?;
        send(
            source,
            destination,
            history,
            chain,
            clock,
            source.replica.read_state(source)?,
            &mut upload,
        )
        .await
    };
    let result = tokio::select! {
        result = work => result,
        () = wait_for_stop(&mut stopping) => Err(ArchiverError::Interrupted),
    };
    if let Some(incomplete) = upload {
        // If this fails too, retention removes the parts.
        let _ = tokio::time::timeout(ABORT_TIMEOUT, incomplete.abort()).await;
    }
    result.inspect(|base| source.count_upload("base", base.bytes))
}

/// Writes or repairs `keyspace.json`. H9: no base needs it, so a failure stops nothing.
pub(super) async fn put_keyspace_descriptor(source: &LogSource, history: &History) {
    if let Err(error) = history.put_descriptor(&source.descriptor(history.directory())).await {
        warn!(%error, "failed to check keyspace.json, will retry");
    }
}

/// Uploads what the reader sends. After an error, `upload` holds the upload that must be aborted.
async fn send(
    source: &LogSource,
    destination: &Destination,
    history: &History,
    chain: &Chain,
    clock: &ClockCheck,
    mut messages: mpsc::Receiver<ReaderMessage>,
    upload: &mut Option<Upload>,
) -> Result<StoredObject<Point>, ArchiverError> {
    let name = match messages.recv().await {
        Some(ReaderMessage::Begin(point)) => point,
        Some(ReaderMessage::Failed(error)) => return Err(error),
        _ => return Err(ArchiverError::Interrupted),
    };
    // The frozen state may be ahead of the driver, which records the placement.
    while source.newest_slot() < Some(name.slot) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    source.check_destination(destination)?;
    chain.extend(source, history, name.slot).await?;
    clock.check(source, history, name.slot..=name.slot).await?;
    let open = upload.insert(history.upload_base(name));
    loop {
        match messages.recv().await {
            Some(ReaderMessage::Data(data)) => {
                destination.throttle(data.len()).await;
                open.write(data).await?;
            }
            Some(ReaderMessage::End) => break,
            Some(ReaderMessage::Failed(error)) => return Err(error),
            Some(ReaderMessage::Begin(_)) | None => return Err(ArchiverError::Interrupted),
        }
    }
    source.check_not_suspect()?;
    // The records come first, so that a crash leaves no base without them.
    let size = open.end_content().await?;
    Damage::record_size(history, StoredObject { name, bytes: size }).await?;
    if let Some(checksum) = open.checksum() {
        history.record_checksum(&history.base_key(name), checksum).await?;
    }
    history
        .put_base_descriptor(name, &source.descriptor(history.directory()))
        .await?;
    let complete = upload.take().ok_or(ArchiverError::Interrupted)?;
    let bytes = complete.finish().await?;
    // If new objects cannot be read either, the delay after a failure limits the number of bases.
    if history.is_unreadable(&history.base_key(name)).await == Ok(true) {
        return Err(ArchiverError::Unreadable);
    }
    Ok(StoredObject { name, bytes })
}

/// Starts the thread that reads the state. It exits when the receiver is dropped.
pub(super) fn start_reader(
    source: LogSource,
    state: Arc<StateHandle>,
) -> Result<mpsc::Receiver<ReaderMessage>, ArchiverError> {
    let (sender, messages) = mpsc::channel(2);
    let work = move || {
        lower_thread_priority();
        let reader = state.reader(&|| false).map_err(|_| ArchiverError::Interrupted);
        let encoded = reader.and_then(|reader| encode(&source, &reader, |message| offer(&state, &sender, message)));
        let last = encoded.map_or_else(ReaderMessage::Failed, |()| ReaderMessage::End);
        // An error means that the upload has ended.
        let _ = sender.blocking_send(last);
    };
    let thread = std::thread::Builder::new().name("backup".to_owned()).spawn(work);
    thread.map_err(ArchiverError::Thread)?;
    Ok(messages)
}

/// Encodes the state as a backup file, which has no token signing secret.
pub(super) fn encode(
    source: &LogSource,
    reader: &Reader<impl Tables>,
    send: impl Fn(ReaderMessage) -> Result<(), ArchiverError>,
) -> Result<(), ArchiverError> {
    let settings = &source.settings;
    let origin = SnapshotOrigin {
        cluster: settings.cluster.clone(),
        cluster_id: settings.cluster_id(),
        epoch: settings.genesis.epoch(),
    };
    let mut snapshot = SnapshotSource::new(reader.freeze(), origin, reader.rows(), CHUNK_BYTES)?.for_backup(seal);
    let point = Mark::new(snapshot.header().progress, source.now()).point;
    send(ReaderMessage::Begin(point))?;
    let (mut encoder, mut number) = (Encoder::default(), 0);
    while let Some(chunk) = snapshot.chunk(number)? {
        send(ReaderMessage::Data(encoder.chunk(&chunk.payload)))?;
        number += 1;
    }
    send(ReaderMessage::Data(encoder.finish()))
}

/// Waits until the upload takes a message. Gives up at once if the state must be closed, so that a slow bucket delays
/// neither the installation of a snapshot nor a shutdown.
fn offer(
    state: &StateHandle,
    messages: &mpsc::Sender<ReaderMessage>,
    mut message: ReaderMessage,
) -> Result<(), ArchiverError> {
    while !state.is_unavailable() {
        match messages.try_send(message) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Full(again)) => message = again,
            Err(TrySendError::Closed(_)) => break,
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Err(ArchiverError::Interrupted)
}
