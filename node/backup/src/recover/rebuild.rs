//! Writes the most advanced state, with all recovered slots applied, to a file.

use std::fs;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use paxos::{ClusterId, Entry, Slot, Value};
use storage::RecoveredDisk;
use storage::journal::Identity;
use storage::machine::StateMachine;
use storage::snapshot::{CHUNK_BYTES, RocksSink, RocksSinkOptions, SnapshotOrigin, SnapshotSource, SnapshotStager};
use storage::tables::{RocksTables, StateSettings, Tables};

use super::decide::{ContradictionError, SlotOutcome, decide};
use super::{ConfigurationHistory, LostCluster, RecoveryReport, disk_entries};
use crate::partial_file::{PartialFile, PartialFileWriter, directory};
use crate::{BackupFileError, BackupSummary, Encoder, RecoverError, read, seal};

/// The number of slots that are applied in one batch.
const APPLY_BATCH_SLOTS: usize = 64;

/// Writes the file, and adds each slot to the report.
pub(super) fn rebuild(
    lost: &LostCluster<'_>,
    survivors: &[RecoveredDisk],
    governing: &mut ConfigurationHistory,
    to: &Path,
    report: &mut RecoveryReport,
) -> Result<BackupSummary, RecoverError> {
    let building = with_suffix(to, ".recovering");
    let named = BackupFileError::io(&building);
    storage::files::optional(fs::remove_dir_all(&building)).map_err(named)?;
    fs::create_dir_all(directory(to)).map_err(named)?;
    let (part, file) = PartialFile::create(to)?;
    // The copy of the state and the output file exist at the same time, and neither is much smaller than the state.
    let states = lost.directories.iter().map(|dir| size_of_files(&dir.join("state")));
    part.require_space(states.min().unwrap_or_default())?;
    fs::create_dir_all(&building).map_err(named)?;
    let written = copy_best(lost, survivors, governing, &building, &part, report).and_then(|tables| {
        let mut machine = StateMachine::open(tables, 1 << 20).map_err(state_error(&building))?;
        machine.set_genesis(lost.genesis.clone());
        apply_remaining_slots(survivors, governing, &mut machine, &part, report)?;
        machine.flusher().flush().map_err(state_error(&building))?;
        save(origin(lost, governing), machine.tables(), part, file)
    });
    fs::remove_dir_all(&building).map_err(named)?;
    written
}

/// Returns a function that adds the temporary directory to an error of the storage layer.
fn state_error<E: std::error::Error + Send + Sync + 'static>(dir: &Path) -> impl Fn(E) -> RecoverError {
    move |cause| RecoverError::TemporaryState {
        dir: dir.to_owned(),
        cause: Box::new(cause),
    }
}

fn size_of_files(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

fn with_suffix(path: &Path, end: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(end);
    name.into()
}

fn origin(lost: &LostCluster<'_>, governing: &ConfigurationHistory) -> SnapshotOrigin {
    SnapshotOrigin {
        cluster: lost.cluster.to_owned(),
        cluster_id: ClusterId(lost.cluster_id),
        epoch: governing.newest().epoch(),
    }
}

/// Copies the most advanced state. Creates an empty state if no disk has an undamaged one.
fn copy_best(
    lost: &LostCluster<'_>,
    survivors: &[RecoveredDisk],
    governing: &ConfigurationHistory,
    building: &Path,
    part: &PartialFile,
    report: &mut RecoveryReport,
) -> Result<RocksTables, RecoverError> {
    let best = survivors.iter().max_by_key(|survivor| survivor.applied());
    let best = best.ok_or(RecoverError::NoDisks)?;
    let identity: &Identity = best.identity();
    let place = building.join("incoming/state");
    let settings = StateSettings::default();
    let Some(mut source) = best.source(origin(lost, governing)).map_err(state_error(building))? else {
        report.without_state();
        fs::create_dir_all(&place).map_err(state_error(building))?;
        return RocksTables::open(&place, true, settings).map_err(state_error(building));
    };
    report.state_of(identity.node, best.applied());
    let options = RocksSinkOptions::new(settings);
    let sink = RocksSink::begin(building, identity, &options).map_err(state_error(building))?;
    let mut staging = SnapshotStager::new(ClusterId(lost.cluster_id), best.applied(), sink);
    let mut number = 0;
    while let Some(chunk) = source.chunk(number).map_err(state_error(building))? {
        part.require_space(chunk.payload.len() as u64)?;
        staging.take(&chunk.payload).map_err(state_error(building))?;
        number += 1;
    }
    staging.finish().map_err(state_error(building))?;
    RocksTables::open(&place, false, settings).map_err(state_error(building))
}

/// Decides and applies every slot that the copied state has not applied yet, up to the last slot on any disk.
fn apply_remaining_slots(
    survivors: &[RecoveredDisk],
    governing: &mut ConfigurationHistory,
    machine: &mut StateMachine<RocksTables>,
    part: &PartialFile,
    report: &mut RecoveryReport,
) -> Result<(), RecoverError> {
    let last = survivors.iter().map(RecoveredDisk::last).max().unwrap_or_default();
    let mut slot = machine.progress().applied.next();
    let mut batch = Vec::with_capacity(APPLY_BATCH_SLOTS);
    while slot <= last {
        let configuration = governing.for_slot(slot);
        let witnesses = disk_entries(configuration, survivors, slot)?;
        let fate = decide(configuration, &witnesses).map_err(|ContradictionError| RecoverError::Contradiction {
            slot,
            entries: format!("{witnesses:?}"),
        })?;
        report.slot(slot, &fate);
        let value = match fate {
            SlotOutcome::Chosen(value) | SlotOutcome::Adopted { value, .. } => value,
            SlotOutcome::Lost | SlotOutcome::Unknown => Value::Noop,
        };
        // R2: a reconfiguration may govern later slots, so it is applied at once.
        let change = matches!(value, Value::Reconfigure(_));
        batch.push(Entry { slot, value });
        if batch.len() == APPLY_BATCH_SLOTS || slot == last || change {
            part.require_space(batch.iter().map(|entry| entry.value.size() as u64).sum())?;
            machine.apply(&batch, |_| false, |_, _| {})?;
            batch.clear();
        }
        if change && let Some(configurations) = machine.configurations() {
            governing.learn(configurations);
        }
        slot = slot.next();
    }
    assert!(
        machine.progress().applied == last.max(Slot(slot.0 - 1)),
        "slots up to {last} should be applied, but only those up to {} are",
        machine.progress().applied
    );
    Ok(())
}

/// Writes the state to the output file. As in `synod snapshot save`, the file gets its name only once it is verified
/// and durable.
fn save(
    origin: SnapshotOrigin,
    tables: &RocksTables,
    part: PartialFile,
    mut file: BufWriter<PartialFileWriter>,
) -> Result<BackupSummary, RecoverError> {
    let named = |error: std::io::Error| part.write_error(error);
    let source = SnapshotSource::new(tables.freeze(), origin, tables.rows(), CHUNK_BYTES)?;
    let mut source = source.for_backup(seal);
    let (mut encoder, mut number) = (Encoder::default(), 0);
    while let Some(chunk) = source.chunk(number)? {
        file.write_all(&encoder.chunk(&chunk.payload)).map_err(named)?;
        number += 1;
    }
    file.write_all(&encoder.finish()).map_err(named)?;
    part.sync(file)?;
    let facts = read(part.path(), &mut |_| Ok(()))?;
    part.commit()?;
    Ok(facts)
}
