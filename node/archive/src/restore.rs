//! Restores a file to the data folder of a member of a new cluster.

use std::path::Path;

use paxos::{ClusterId, Slot};
use quorum::Epoch;
use settings::restored;
use storage::journal::Identity;
use storage::machine::Founding;
use storage::snapshot::{RocksSink, RocksSinkOptions, Staging};
use storage::tables::StateSettings;
use storage::{Content, Store};

use super::file::Facts;
use super::saved::Saved;
use super::seal;

/// The highest revision after a restore; higher ones are reserved for writes.
const HIGHEST: i64 = i64::MAX / 2;

/// Creates the data folder `dir` of a node with the state in the file, a snapshot or an etcd backup: that state is applied, nothing is promised,
/// and the journal begins after it. With `bump`, the revision is raised by it, and the store is compacted there.
///
/// All nodes of the new cluster must be restored in the same way. `identity` names the node, with an epoch of the cluster's first
/// configuration that follows from file and `bump`: so nodes that were restored differently refuse each other.
///
/// The cluster must be a new one: nodes of the old one may still run, and know of more than the file does.
///
/// # Errors
/// A sentence; no node can start on `dir` then, unless one could before.
pub fn restore(file: &Path, dir: &Path, bump: u64, identity: impl Fn(Epoch) -> Identity) -> Result<Facts, String> {
    if Store::found(dir) == Content::Something {
        return Err(format!(
            "{} is not empty: it holds a node's data already, and a state is restored only into an empty folder",
            dir.display()
        ));
    }
    // The whole file is checked before anything is written.
    let saved = Saved::open(file, dir)?;
    let facts = saved.read(&mut |_| Ok(()))?;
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
    // Within the data folder, which may be a mount point. No start accepts the remains of an interrupted restore, and the
    // next restore replaces them.
    let made = Store::create_with(dir, &identity, |making| {
        stage(&saved, making, &identity, &facts, bump)?;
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

/// Stages the state in the folder `making`, as if a peer had sent it.
fn stage(saved: &Saved, making: &Path, identity: &Identity, facts: &Facts, bump: i64) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    let options = RocksSinkOptions::new(StateSettings::default());
    let sink = RocksSink::begin(making, identity, &options).map_err(|error| failed(&error))?;
    let sink = sink.founding(Founding { bump, seal });
    let mut staging = Staging::new(ClusterId(facts.cluster_id), Slot(facts.slot), sink);
    let again = saved.read(&mut |piece| staging.take(piece).map(|_| ()))?;
    if again != *facts {
        return Err("the file changed while it was read".to_owned());
    }
    staging.finish().map_err(|error| failed(&error))?;
    Ok(())
}
