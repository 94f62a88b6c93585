//! Builds a temporary state from a base, and applies segments to it with the real state machine.

use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::thread;

use backup::Encoder;
use base::space::DiskReserve;
use paxos::{ClusterId, Entry, Slot};
use quorum::{Incarnation, NodeId};
use storage::journal::Identity;
use storage::machine::{ApplyError, HEAD_CACHE_BYTES, Revision, StateMachine};
use storage::snapshot::{CHUNK_BYTES, RocksSink, RocksSinkOptions, SnapshotOrigin, SnapshotSource, SnapshotStager};
use storage::tables::{RocksTables, StateSettings, Tables, TablesError};

use super::plan::Plan;
use super::{ArchiveReader, RestoreError};
use crate::{Descriptor, FormatError, History, Mark, Point, Segment, StoredObject};

/// The number of chunks between the thread that reads them and the thread that writes them.
const QUEUED_CHUNKS: usize = 4;

/// A state in a temporary directory.
pub(super) struct Replay {
    pub(super) machine: StateMachine<RocksTables>,
    /// The newest point that the state has passed.
    pub(super) point: Point,
    final_revision: i64,
    checks_digests: bool,
    origin: SnapshotOrigin,
    reserve: DiskReserve,
    dir: PathBuf,
}

impl Replay {
    /// Downloads a base into `dir`, and opens it. `advance` receives the number of each further bytes.
    pub(super) fn load(
        reader: &ArchiveReader,
        history: &History,
        descriptor: &Descriptor,
        base: StoredObject<Point>,
        dir: &Path,
        advance: &mut dyn FnMut(u64),
    ) -> Result<Replay, RestoreError> {
        let (settings, reserve) = (StateSettings::default(), settings::reserve::for_directory(dir));
        let identity = Identity {
            cluster: history.id().cluster.clone(),
            cluster_id: ClusterId(history.id().id),
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        let options = RocksSinkOptions::new(settings);
        let sink = RocksSink::begin(dir, &identity, &options).map_err(RestoreError::local(dir))?;
        let mut stager = SnapshotStager::new(identity.cluster_id, base.name.slot, sink);
        let (sender, chunks) = sync_channel::<Vec<u8>>(QUEUED_CHUNKS);
        let (staged, header) = thread::scope(|scope| {
            let download = move || reader.read_base(history, base, &mut |chunk| sender.send(chunk.to_vec()).is_ok());
            let download = thread::Builder::new()
                .spawn_scoped(scope, download)
                .map_err(RestoreError::Runtime)?;
            let staged = chunks.into_iter().try_for_each(|chunk| {
                reserve.check(chunk.len() as u64).map_err(RestoreError::local(dir))?;
                stager.take(&chunk).map_err(RestoreError::local(dir))?;
                advance(chunk.len() as u64);
                Ok::<(), RestoreError>(())
            });
            let header = download.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            Ok::<_, RestoreError>((staged, header))
        })?;
        // A failed download ends the chunks without an error, but a failed stager also makes the download fail.
        // Both reject a foreign base, and only the download's error names the object.
        let header = match header {
            Err(RestoreError::InvalidObject {
                cause: FormatError::Foreign(_),
                ..
            }) => header,
            _ => staged.and(header),
        }?;
        stager.finish().map_err(RestoreError::local(dir))?;
        let tables = RocksTables::open(&dir.join("incoming/state"), false, settings);
        let machine = tables.and_then(|tables| StateMachine::open(tables, HEAD_CACHE_BYTES));
        let mut machine = machine.map_err(RestoreError::local(dir))?;
        machine.set_genesis(descriptor.genesis.clone());
        Ok(Replay {
            machine,
            point: base.name,
            final_revision: i64::MAX,
            checks_digests: reader.checks_digests,
            origin: header.origin,
            reserve,
            dir: dir.to_owned(),
        })
    }

    /// Returns whether a restore or migration into the keyspace is unfinished in this state.
    pub(super) fn is_importing(&self) -> bool {
        self.machine.reader().copy_progress().is_some_and(|import| !import.open)
    }

    /// Stops the replay at the first state with this revision that clients could read. An import has its last revision
    /// before it ends, so the replay never stops within one.
    pub(super) fn stop_at_revision(&mut self, revision: i64) {
        self.final_revision = revision;
        let effective = if self.is_importing() { i64::MAX } else { revision };
        self.machine.stop_at_revision(Revision(effective));
    }

    /// Applies the segments of `plan` up to the slot `last`, or until the state machine stops.
    pub(super) fn apply(
        &mut self,
        reader: &ArchiveReader,
        history: &History,
        plan: &Plan,
        last: Slot,
        advance: &mut dyn FnMut(u64),
    ) -> Result<(), RestoreError> {
        for (segments, is_counted) in [(&plan.segments, true), (&plan.following, false)] {
            let mut downloads = segments.iter().zip(reader.read_segments(history, segments));
            while !self.machine.is_stopped()
                && self.machine.progress().applied < last
                && let Some((stored, segment)) = downloads.next()
            {
                let url = history.bucket().location_of(&history.segment_key(stored.name));
                self.apply_segment(&segment?, last, &url)?;
                advance(if is_counted { stored.bytes } else { 0 });
            }
        }
        Ok(())
    }

    /// Applies the entries that are new and not after `last`, and compares the state with each mark.
    fn apply_segment(&mut self, segment: &Segment, last: Slot, url: &str) -> Result<(), RestoreError> {
        let bytes = segment.entries.iter().map(|entry| entry.value.size() as u64).sum();
        self.reserve.check(bytes).map_err(RestoreError::local(&self.dir))?;
        for mark in segment.marks.iter().filter(|mark| mark.point.slot <= last) {
            self.apply_up_to(&segment.entries, mark.point.slot, url)?;
            let reached = Mark::new(self.machine.progress(), mark.point.time);
            // A stopped machine may have applied only a part of the entry.
            if reached.point.slot != mark.point.slot || self.machine.is_stopped() {
                continue;
            }
            if self.checks_digests && (reached.point, reached.digest) != (mark.point, mark.digest) {
                let (url, slot) = (url.to_owned(), mark.point.slot);
                return Err(RestoreError::Diverged { url, slot });
            }
            self.point = reached.point;
        }
        self.apply_up_to(&segment.entries, last, url)
    }

    fn apply_up_to(&mut self, entries: &[Entry], last: Slot, url: &str) -> Result<(), RestoreError> {
        let entries = &entries[..entries.partition_point(|entry| entry.slot <= last)];
        loop {
            let applied = self.machine.progress().applied;
            let new = &entries[entries.partition_point(|entry| entry.slot <= applied)..];
            if new.is_empty() || self.machine.is_stopped() {
                return Ok(());
            }
            // Any entry may end an import.
            let step = if self.is_importing() { &new[..1] } else { new };
            self.machine
                .apply_entries(step, |_| false, |_, _| {})
                .map_err(|error| match error {
                    ApplyError::Newer { slot, .. } => {
                        let url = url.to_owned();
                        RestoreError::NewerCommand { url, slot }
                    }
                    error => RestoreError::local(&self.dir)(error),
                })?;
            self.stop_at_revision(self.final_revision);
        }
    }

    /// Passes the bytes of the state's backup file to `write`.
    pub(super) fn export(&self, write: &mut dyn FnMut(&[u8]) -> Result<(), RestoreError>) -> Result<(), RestoreError> {
        let (tables, origin) = (self.machine.tables(), self.origin.clone());
        let (sender, chunks) = sync_channel(QUEUED_CHUNKS);
        let read = move || -> Result<(), TablesError> {
            let source = SnapshotSource::new(tables.freeze(), origin, tables.rows(), CHUNK_BYTES)?;
            let (mut source, mut number) = (source.for_backup(backup::seal), 0);
            while source
                .chunk(number)?
                .is_some_and(|chunk| sender.send(chunk.payload).is_ok())
            {
                number += 1;
            }
            Ok(())
        };
        thread::scope(|scope| {
            let reading = thread::Builder::new().spawn_scoped(scope, read);
            let (reading, mut encoder) = (reading.map_err(RestoreError::Runtime)?, Encoder::default());
            chunks
                .into_iter()
                .try_for_each(|payload| write(&encoder.chunk(&payload)))?;
            let read = reading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            read.map_err(RestoreError::local(&self.dir))?;
            write(&encoder.finish())
        })
    }
}
