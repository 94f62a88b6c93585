//! Restores a file to the data folder of a member of a new cluster.

use std::path::Path;

use base::space::{NoSpace, Reserve, Size, SizeEstimate};
use paxos::{ClusterId, Slot};
use quorum::Epoch;
use settings::{Settings, restored};
use storage::journal::Identity;
use storage::machine::Founding;
use storage::snapshot::{RocksSink, RocksSinkOptions, Staging};
use storage::tables::{StateSettings, TablesError};
use storage::{Content, Store};

use super::file::Facts;
use super::saved::Saved;
use super::seal;

/// The highest revision after a restore; higher ones are reserved for writes.
const HIGHEST: i64 = i64::MAX / 2;

/// Creates the data folder of the node with these `settings`, with the state in the file, a snapshot or an etcd backup: that state is applied, nothing is promised,
/// and the journal begins after it. With `bump`, the revision is raised by it, and the store is compacted there.
///
/// All nodes of the new cluster must be restored in the same way. `identity` names the node, with an epoch of the cluster's first
/// configuration that follows from file and `bump`: so nodes that were restored differently refuse each other.
///
/// The cluster must be a new one: nodes of the old one may still run, and know of more than the file does.
///
/// # Errors
/// A sentence; no node can start on that folder then, unless one could before.
pub fn restore(
    file: &Path,
    settings: &Settings,
    bump: u64,
    identity: impl Fn(Epoch) -> Identity,
) -> Result<Facts, String> {
    let dir = &settings.data_dir;
    if Store::found(dir) == Content::Something {
        return Err(format!(
            "{} is not empty: it holds a node's data already, and a state is restored only into an empty folder",
            dir.display()
        ));
    }
    // The whole file is checked before anything is written.
    let reserve = Reserve::new(dir, settings.reserve_bytes);
    let saved = Saved::open_with(file, &reserve)?;
    let mut size = SizeEstimate::default();
    let facts = saved.read(&mut |piece| {
        size.add(piece);
        Ok(())
    })?;
    let bump = rise(facts.revision, bump)?;
    let began = format!("{} {bump}", facts.checksum);
    let epoch = restored::epoch(crc32c::crc32c(began.as_bytes()));
    let identity = identity(epoch);
    if facts.cluster == identity.cluster {
        return Err(format!(
            "the snapshot and the settings name the same cluster, \"{}\". Nodes and clients must not take the \
             restored cluster for the old one. Give it another name (cluster = \"{}-restored\")",
            facts.cluster, facts.cluster
        ));
    }
    let (stored, quota) = (size.compressed(), settings.quota_bytes);
    if (1..stored).contains(&quota) {
        return Err(format!(
            "the store takes at least {}, and storage.quota_bytes is {}: the new cluster would refuse every put. Raise the quota",
            Size(stored),
            Size(quota)
        ));
    }
    reserve.check(stored).map_err(|error| lack_of_space(&error))?;
    // Within the data folder, which may be a mount point. No start accepts the remains of an interrupted restore, and the
    // next restore replaces them.
    let made = Store::create_with(dir, &identity, |making| {
        stage(&saved, making, &identity, &facts, bump, &reserve)?;
        let told = making.join(restored::KEPT);
        std::fs::write(&told, restored::to_text(epoch)).map_err(|error| format!("{}: {error}", told.display()))
    });
    made.map_err(|error| format!("{}: {error}", dir.display()))?;
    let revision = facts.revision + bump;
    Ok(Facts {
        revision,
        compacted: if bump > 0 { revision } else { facts.compacted },
        ..facts
    })
}

/// Checks by how much the revision is to be raised.
pub(super) fn rise(revision: i64, bump: u64) -> Result<i64, String> {
    let most = HIGHEST - revision;
    let bump = i64::try_from(bump).ok().filter(|bump| *bump <= most);
    bump.ok_or_else(|| format!("the snapshot ends at revision {revision}, which can rise by {most} at most"))
}

fn lack_of_space(error: &NoSpace) -> String {
    format!("{error}. Nothing is restored: free space or enlarge the disk, or lower storage.reserve_bytes")
}

/// Stages the state in the folder `making`, as if a peer had sent it.
fn stage(
    saved: &Saved,
    making: &Path,
    identity: &Identity,
    facts: &Facts,
    bump: i64,
    reserve: &Reserve,
) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    let options = RocksSinkOptions::new(StateSettings::default());
    let sink = RocksSink::begin(making, identity, &options).map_err(|error| failed(&error))?;
    let sink = sink.founding(Founding { bump, seal });
    let mut staging = Staging::new(ClusterId(facts.cluster_id), Slot(facts.slot), sink);
    let mut lack = None;
    let again = saved.read(&mut |piece| {
        if let Err(error) = reserve.check(piece.len() as u64) {
            lack = Some(error);
            return Err(TablesError::Unwanted.into());
        }
        staging.take(piece).map(|_| ())
    });
    let again = again.map_err(|reason| lack.as_ref().map_or(reason, lack_of_space))?;
    if again != *facts {
        return Err("the file changed while it was read".to_owned());
    }
    staging.finish().map_err(|error| failed(&error))?;
    Ok(())
}
