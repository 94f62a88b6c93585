//! Checks the keyspaces in a data directory. Each has its own journal, state and result.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base::shell::quote_path;
use quorum::NodeId;
use serde_json::{Value, json};
use server::keyspaces::KeyspaceRoster;
use settings::keyspace::{KEYSPACES_DIR, KeyspaceRecord};
use storage::{DiskHealth, InspectError, Inspection, InspectionProgress};

use super::{faults, verdict_name};

/// The result of checking one keyspace.
pub(super) struct KeyspaceReport {
    number: u64,
    /// The name from the keyspace's record, if the record is readable.
    name: Option<String>,
    dir: PathBuf,
    pub(super) verdict: DiskHealth,
    pub(super) faults: Vec<String>,
}

/// Checks every keyspace that has a directory or a record in `data_dir`, or that the node's roster lists.
/// Replicas that the node has left are skipped, because they may be partly erased.
pub(super) fn check(
    data_dir: &Path,
    node: Option<NodeId>,
    looked: &mut dyn FnMut(InspectionProgress),
) -> Result<Vec<KeyspaceReport>, InspectError> {
    let mut all = Vec::new();
    let unreadable = |error: std::io::Error| InspectError::Unreadable {
        path: data_dir.to_owned(),
        reason: error.to_string(),
    };
    let enrolled = KeyspaceRoster::numbers_in(data_dir).map_err(unreadable)?;
    let stored = &keyspace_numbers(data_dir)? - &KeyspaceRoster::left_in(data_dir).map_err(unreadable)?;
    for number in &stored | &enrolled {
        let (record, dir) = (
            KeyspaceRecord::find(data_dir, number),
            KeyspaceRecord::dir(data_dir, number),
        );
        let (verdict, faults) = match Inspection::of(&dir, looked) {
            // A missing record is not an error: the node recreates it from an intact directory.
            Ok(inspection) => evaluate(&inspection, node),
            Err(InspectError::Missing { .. } | InspectError::HalfMade { .. }) => {
                if !enrolled.contains(&number) && !dir.with_extension("toml").try_exists().map_err(unreadable)? {
                    // The node never started this keyspace.
                    continue;
                }
                let fault = format!("its directory {} is missing, or empty", dir.display());
                (DiskHealth::MustNotVote, vec![fault])
            }
            Err(error) => return Err(error),
        };
        all.push(KeyspaceReport {
            number,
            name: record.map(|record| record.name().to_owned()),
            dir,
            verdict,
            faults,
        });
    }
    Ok(all)
}

fn evaluate(inspection: &Inspection, node: Option<NodeId>) -> (DiskHealth, Vec<String>) {
    let owner = inspection.journal.identity.as_ref().map(|identity| identity.node);
    match owner.zip(node) {
        Some((owner, node)) if owner != node => (
            DiskHealth::MustNotVote,
            vec![format!("journal: belongs to node {owner}")],
        ),
        _ => (inspection.verdict, faults(inspection)),
    }
}

/// Returns the keyspace numbers that appear in the names of directories and records.
fn keyspace_numbers(data_dir: &Path) -> Result<BTreeSet<u64>, InspectError> {
    let path = data_dir.join(KEYSPACES_DIR);
    match std::fs::read_dir(&path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(entries) => {
            let names = entries.iter().filter_map(|entry| entry.file_name().into_string().ok());
            let keyspace_numbers = names.filter_map(|name| name.trim_end_matches(".toml").parse().ok());
            Ok(keyspace_numbers.collect())
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(InspectError::Unreadable {
            path,
            reason: error.to_string(),
        }),
    }
}

impl KeyspaceReport {
    /// Returns the keyspace's name, or its number if the name is unknown.
    pub(super) fn title(&self) -> String {
        self.name.clone().unwrap_or_else(|| format!("number {}", self.number))
    }

    /// Returns a one-line summary of the result.
    pub(super) fn summary(&self) -> String {
        let verdict = match self.verdict {
            DiskHealth::Healthy => "healthy",
            DiskHealth::FetchState => "its state must be fetched again",
            DiskHealth::MustNotVote => "the node must not vote in it",
            DiskHealth::NewerBuild => "a newer build wrote it",
        };
        format!("{} ({KEYSPACES_DIR}/{}): {verdict}", self.title(), self.number)
    }

    /// Returns the recommended action, or `None` if the keyspace is healthy.
    pub(super) fn next_step(&self, node: Option<NodeId>) -> Option<String> {
        let (title, dir) = (self.title(), quote_path(&self.dir));
        match self.verdict {
            DiskHealth::Healthy => None,
            DiskHealth::FetchState => Some(format!(
                "For {title}, before the start: mv {dir}/state {dir}/state.damaged; the node fetches the state from a peer."
            )),
            DiskHealth::MustNotVote => Some(format!(
                "For {title}: mount its volume if that is missing. Otherwise replace the node in this keyspace: `synod \
                 member replace {} --keyspace {}`.",
                node.map_or_else(|| "NODE".to_owned(), |node| node.to_string()),
                self.name.as_deref().unwrap_or("NAME")
            )),
            DiskHealth::NewerBuild => Some(format!("Check {title} with the newer build.")),
        }
    }

    pub(super) fn json(&self, node: Option<NodeId>) -> Value {
        json!({
            "number": self.number,
            "name": self.name,
            "dir": self.dir.display().to_string(),
            "verdict": verdict_name(self.verdict),
            "faults": self.faults,
            "next": self.next_step(node),
        })
    }
}
