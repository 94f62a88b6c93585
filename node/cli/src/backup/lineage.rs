//! H15: selects among the histories that recoveries have left in an archive, or says how to select one.

use anyhow::{Result, bail};
use archive::{ArchiveReader, History, Lineage, LineageState, RunningCluster};
use settings::keyspace::DEFAULT;

use super::node_backup::hex;

/// Removes those of the `selected` histories that were abandoned, or that another of them has replaced. Fails if none
/// remains, or if it is unknown which side of a recovery was kept. `all` has every history of the archive.
pub(super) fn retain_continued(
    reader: &ArchiveReader,
    all: &[History],
    selected: &mut Vec<History>,
    running: Option<RunningCluster>,
) -> Result<()> {
    let states = reader.block_on(Lineage::resolve(all, running))?;
    let is_in = |history: &History, state| states.get(&history.id().cluster_id) == Some(&state);

    if selected.iter().any(|one| is_in(one, LineageState::Undecided)) {
        // A restore of all keyspaces selects only a cluster.
        if selected.iter().any(|one| one.id().keyspace == DEFAULT) {
            selected.retain(|one| one.id().keyspace == DEFAULT);
        }
        bail!(
            "cannot tell which side of a recovery was kept, because no running node confirms one, and the recovery may \
             have been abandoned. Select the side that your clients have used last:{}",
            choices(reader, selected)?
        );
    }

    let abandoned = Vec::from_iter(selected.extract_if(.., |one| is_in(one, LineageState::Abandoned)));
    if selected.is_empty() {
        bail!(
            "only the history of an abandoned recovery matches. To use it anyway, select it:{}",
            choices(reader, &abandoned)?
        );
    }

    // A keyspace that had no surviving replica is only in the replaced history.
    for replaced in reader.block_on(Lineage::read(selected))?.replaced() {
        eprintln!(
            "note: using the history since the last recovery; --cluster {} selects an earlier one, which may end \
             with writes that were lost",
            hex(replaced)
        );
        selected.retain(|one| one.id().cluster_id != replaced);
    }
    Ok(())
}

/// Lists the histories of the archive, except those of abandoned recoveries, and those that another one continues.
pub(super) fn list_kept(reader: &ArchiveReader, running: Option<RunningCluster>) -> Result<Vec<History>> {
    let mut histories = reader.histories()?;
    let states = reader.block_on(Lineage::resolve(&histories, running))?;
    histories.retain(|history| states.get(&history.id().cluster_id) != Some(&LineageState::Abandoned));
    let is_replaced = |history: &History| states.get(&history.id().cluster_id) == Some(&LineageState::Replaced);
    let current = histories.iter().filter(|history| !is_replaced(history));
    let continued = Vec::from_iter(current.map(|history| history.directory().clone()));
    histories.retain(|history| !is_replaced(history) || !continued.contains(history.directory()));
    Ok(histories)
}

/// Returns one line for each history, with the options that select it.
pub(super) fn choices(reader: &ArchiveReader, histories: &[History]) -> Result<String> {
    let mut text = String::new();
    for history in histories {
        let (id, timeline) = (history.id(), reader.block_on(history.recent_timeline())?);
        text += &format!("\n  --cluster {}", hex(id.cluster_id));
        if id.keyspace != DEFAULT {
            text += &format!(" --id {}", hex(id.id));
        }
        text += &format!(": {} of {}", id.keyspace, id.cluster);
        if let Some(base) = timeline.bases.first() {
            text += &format!(", archived since {}", base.name.time);
        }
        if let Some(window) = timeline.windows().last() {
            text += &format!(", ends at {} with revision {}", window.to.time, window.to.revision);
        }
    }
    Ok(text)
}
