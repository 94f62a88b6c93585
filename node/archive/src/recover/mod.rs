//! A new cluster from the remaining disks of a lost one: the last resort, when a quorum of disks is destroyed.
//!
//! Without a phase-1 quorum of disks, some chosen values may be unknown, because a value may have been chosen on lost
//! disks. So this is not part of the protocol, and no running node takes part. All remaining disks are read, none is
//! changed, and the result has three parts:
//!
//! * the most advanced state, with all known chosen values applied, and then the remaining votes (`decide`), as in phase 1;
//! * a file with that state in the format of `synod snapshot save`, from which `synod snapshot restore` makes a new cluster
//!   with another name and number, so that nodes of the old one are refused;
//! * a report of certain, guessed and lost slots ([`Report`]).
//!
//! | module | content |
//! |---|---|
//! | `governing` | the configuration of each slot |
//! | `decide` | the value of one slot |
//! | `rebuild` | copies the best state, applies the slots, writes the file |
//! | `report` | the report as text |

mod decide;
mod governing;
mod rebuild;
mod report;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use paxos::Slot;
use quorum::{Configuration, NodeId, Phase};
use storage::journal::Identity;
use storage::{InspectError, Looked, Survivor, SurvivorError};

use crate::Facts;
use governing::Governing;
pub use report::Report;

/// How long a node may take to close the folder of a deleted keyspace, and the interval of looks at it.
const CLOSING: Duration = Duration::from_secs(15);
const NAP: Duration = Duration::from_millis(100);

/// The lost cluster, and its remaining disks.
pub struct Wreck<'w> {
    /// Its name.
    pub cluster: &'w str,
    /// Its number.
    pub cluster_id: u64,
    /// Its founding members and quorum system. Later changes are read from the disks.
    pub genesis: &'w Configuration,
    /// The remaining data folders.
    pub folders: &'w [PathBuf],
    /// The keyspace that has those folders, unless it is `default`.
    pub keyspace: Option<&'w str>,
}

/// The outcome.
pub struct Recovered {
    /// The content of the file.
    pub facts: Facts,
    /// Certain, guessed and lost slots.
    pub report: Report,
}

/// Writes the recovered state to the file `to`, which must not exist; meanwhile it uses `to.recovering` beside it.
///
/// # Errors
/// A sentence. No data folder is changed in any case, and there is no file `to` then.
pub fn recover(wreck: &Wreck<'_>, to: &Path, looked: &mut dyn FnMut(&Path, Looked)) -> Result<Recovered, String> {
    if to.exists() {
        return Err(format!("{} exists already", to.display()));
    }
    let survivors = open_all(wreck, looked)?;
    let mut governing = Governing::founded(wreck.genesis);
    for survivor in &survivors {
        let known = survivor.configurations().map_err(|error| error.to_string())?;
        known.iter().for_each(|known| governing.learn(known));
    }
    let chosen = survivors.iter().map(Survivor::chosen).max().unwrap_or_default();
    let whole = survivors.iter().filter(|survivor| survivor.is_whole());
    let hold = |governing: &Governing, phase| governing.have_quorum(phase, chosen.next(), whole.clone());
    if hold(&governing, Phase::One) && hold(&governing, Phase::Two) {
        return Err(
            "these disks hold a phase-1 quorum and a phase-2 quorum, and their journals are whole: nothing is lost. \
             Start their nodes; the cluster continues by itself. A deleted keyspace comes back with synod keyspace undelete"
                .to_owned(),
        );
    }
    let mut report = Report::begin(wreck, &survivors, &governing, chosen);
    let facts = rebuild::rebuild(wreck, &survivors, &mut governing, to, &mut report)?;
    // A change of the configuration among the votes counts too, because it may have been chosen.
    report.end(&facts, hold(&governing, Phase::One), to);
    Ok(Recovered { facts, report })
}

fn open_all(wreck: &Wreck<'_>, looked: &mut dyn FnMut(&Path, Looked)) -> Result<Vec<Survivor>, String> {
    let mut survivors: Vec<Survivor> = Vec::new();
    for folder in wreck.folders {
        let survivor = open(folder, wreck.keyspace, &mut |so_far| looked(folder, so_far))?;
        let identity = survivor.identity();
        belongs(wreck, identity).map_err(|what| format!("{} is of no use here: {what}", folder.display()))?;
        let whose = (identity.node, identity.incarnation);
        let same = |other: &Survivor| (other.identity().node, other.identity().incarnation) == whose;
        if survivors.iter().any(same) {
            return Err(format!(
                "{} is a second disk of node {} (incarnation {}): name the one that ran last",
                folder.display(),
                identity.node,
                identity.incarnation
            ));
        }
        survivors.push(survivor);
    }
    Ok(survivors)
}

/// Waits for the folder of another `keyspace` than `default`: a node closes it a moment after the deletion.
fn open(folder: &Path, keyspace: Option<&str>, looked: &mut dyn FnMut(Looked)) -> Result<Survivor, String> {
    let begun = Instant::now();
    loop {
        match (Survivor::open(folder, looked), keyspace) {
            (Err(SurvivorError::Inspect(InspectError::InUse { .. })), Some(_)) if begun.elapsed() < CLOSING => {
                std::thread::sleep(NAP)
            }
            (Err(SurvivorError::Inspect(InspectError::InUse { .. })), Some(name)) => {
                return Err(format!(
                    "a node still has {} open. It closes the folder when it hears of `synod keyspace delete {name} --accept-risk \
                     lost-writes`, or when it stops. Do not purge {name} before this command has succeeded",
                    folder.display()
                ));
            }
            (opened, _) => return opened.map_err(|error| error.to_string()),
        }
    }
}

/// Whether a disk belongs to the cluster.
fn belongs(wreck: &Wreck<'_>, identity: &Identity) -> Result<(), String> {
    if (identity.cluster.as_str(), identity.cluster_id.0) != (wreck.cluster, wreck.cluster_id) {
        return Err(format!(
            "it belongs to cluster \"{}\" ({:016x}), and the settings are of \"{}\" ({:016x})",
            identity.cluster, identity.cluster_id.0, wreck.cluster, wreck.cluster_id
        ));
    }
    Ok(())
}

/// The index of a disk's owner among the members. A former or future member has none, but its chosen slots are used as well.
fn place(configuration: &Configuration, identity: &Identity) -> Option<u8> {
    configuration.index_of(identity.node, identity.incarnation)
}

/// The entries of a slot on each disk.
fn witnesses(configuration: Option<&Configuration>, survivors: &[Survivor], slot: Slot) -> Vec<decide::Witness> {
    let say = |survivor: &Survivor| decide::Witness {
        node: survivor.identity().node,
        index: configuration.and_then(|configuration| place(configuration, survivor.identity())),
        knows_chosen: slot <= survivor.chosen(),
        logged: survivor.entry(slot),
    };
    survivors.iter().map(say).collect()
}

/// Names of nodes as text.
fn names(nodes: impl IntoIterator<Item = NodeId>) -> String {
    let names: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    }
}
