//! Writes the most advanced state, with all recovered slots applied, to a file.

use std::fs;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use control::recovery::{ContradictionError, LogMerge, LossVerdict};
use paxos::{Batch, ClusterId, Entry, Slot, Value};
use storage::RecoveredDisk;
use storage::journal::Identity;
use storage::machine::{RecoveryCommand, StateMachine};
use storage::snapshot::{CHUNK_BYTES, RocksSink, RocksSinkOptions, SnapshotOrigin, SnapshotSource, SnapshotStager};
use storage::tables::{RocksTables, StateSettings, Tables};

use super::{LostCluster, RecoveryReport};
use crate::partial_file::{PartialFile, PartialFileWriter, directory};
use crate::{BackupFileError, BackupSummary, Encoder, RecoverError, read, seal};

/// The number of slots that are applied in one batch.
const APPLY_BATCH_SLOTS: usize = 64;

/// Far more than the billions that recoveries and restores have added on the other side.
const OTHER_SIDE_REVISIONS: i64 = 100_000_000_000;

/// What happens to the revisions that the missing disks may have used for other writes.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum UncertainRevisions {
    /// R20: no recovered write gets one of them.
    Skip,
    /// Likewise for excluded disks, whose snapshot must also end above all that the cluster has served without them.
    SkipOtherSide,
    /// The recovered writes get them, so that the history before them stays readable.
    Keep,
}

/// Writes the file, and adds each slot to the report.
pub(super) fn rebuild(
    lost: &LostCluster<'_>,
    survivors: &[RecoveredDisk],
    merge: &mut LogMerge,
    revisions: UncertainRevisions,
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
    let written = copy_best(lost, survivors, merge, &building, &part, report).and_then(|tables| {
        let mut machine = StateMachine::open(tables, 1 << 20).map_err(state_error(&building))?;
        machine.set_genesis(lost.genesis.clone());
        apply_remaining_slots(survivors, merge, revisions, &mut machine, &part, report)?;
        machine.flusher().flush().map_err(state_error(&building))?;
        save(origin(lost, merge), machine.tables(), part, file)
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

fn origin(lost: &LostCluster<'_>, merge: &LogMerge) -> SnapshotOrigin {
    SnapshotOrigin {
        cluster: lost.cluster.to_owned(),
        cluster_id: ClusterId(lost.cluster_id),
        epoch: merge.history().newest().epoch(),
    }
}

/// Copies the most advanced state. Creates an empty state if no disk has an undamaged one.
fn copy_best(
    lost: &LostCluster<'_>,
    survivors: &[RecoveredDisk],
    merge: &LogMerge,
    building: &Path,
    part: &PartialFile,
    report: &mut RecoveryReport,
) -> Result<RocksTables, RecoverError> {
    let best = survivors.iter().max_by_key(|survivor| survivor.applied());
    let best = best.ok_or(RecoverError::NoDisks)?;
    let identity: &Identity = best.identity();
    let place = building.join("incoming/state");
    let settings = StateSettings::default();
    let Some(mut source) = best.source(origin(lost, merge)).map_err(state_error(building))? else {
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

/// Decides and applies every slot that the copied state has not applied yet, up to the last slot on any disk. The
/// empty slot after that counts for the verdict too.
fn apply_remaining_slots(
    survivors: &[RecoveredDisk],
    merge: &mut LogMerge,
    revisions: UncertainRevisions,
    machine: &mut StateMachine<RocksTables>,
    part: &PartialFile,
    report: &mut RecoveryReport,
) -> Result<(), RecoverError> {
    let last = survivors.iter().map(RecoveredDisk::last).max().unwrap_or_default();
    let mut batch = Vec::with_capacity(APPLY_BATCH_SLOTS);
    let mut to_skip = match revisions {
        UncertainRevisions::Skip => Some(RecoveryCommand::REVISION_JUMP.into()),
        UncertainRevisions::SkipOtherSide => Some(OTHER_SIDE_REVISIONS),
        UncertainRevisions::Keep => None,
    };
    loop {
        let slot = merge.next_slot();
        let entries: Vec<_> = survivors
            .iter()
            .map(|disk| disk.try_entry(slot))
            .collect::<Result<_, _>>()?;
        let outcome = merge
            .decide_next(&entries)
            .map_err(|ContradictionError| RecoverError::Contradiction {
                slot,
                entries: format!(
                    "{:?}",
                    Vec::from_iter(survivors.iter().map(|disk| disk.identity().node).zip(&entries))
                ),
            })?;
        let is_first_in_doubt = merge.verdict() == LossVerdict::PossibleLossAfter(Slot(slot.0 - 1));
        if !batch.is_empty() && (batch.len() == APPLY_BATCH_SLOTS || slot > last || is_first_in_doubt) {
            part.require_space(batch.iter().map(|entry: &Entry| entry.value.size() as u64).sum())?;
            machine.apply_entries(&batch, |_| false, |_, _| {})?;
            batch.clear();
        }
        if is_first_in_doubt {
            report.possible_loss_after = Some(machine.progress().revision.0);
        }
        if slot > last {
            if let Some(count) = to_skip.filter(|_| revisions == UncertainRevisions::SkipOtherSide) {
                let value = Value::Commands(RecoveryCommand::skip_revisions_before(slot.0, count, &Batch::pack([])));
                machine.apply_entries([&Entry { slot, value }], |_| false, |_, _| {})?;
            }
            return Ok(());
        }
        report.slot(slot, &outcome);
        let mut value = outcome.value().cloned().unwrap_or(Value::Noop);
        if let Value::Commands(commands) = &mut value
            && let Some(count) = to_skip.take_if(|_| merge.may_have_diverged())
        {
            // X1: no earlier recovery of this data has used this slot as its ID.
            *commands = RecoveryCommand::skip_revisions_before(slot.0, count, commands);
        }
        batch.push(Entry { slot, value });
    }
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
