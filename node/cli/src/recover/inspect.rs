//! `synod recover --inspect`: exports the data that a recovery has fenced.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use backup::recover::{LostCluster, export_changes, export_fenced};
use base::shell::quote_path;
use control::recovery::{KeyspaceVerdict, LostNode, RecoveryRecord};
use serde_json::{Value, json};
use settings::keyspace::{DEFAULT, KeyspaceRecord};
use settings::{Settings, SettingsLayers, permissions};
use storage::files::optional;
use storage::{DirectoryStatus, Store};

use crate::backup_summary::summary_json;
use crate::environment::environment;
use crate::output::{fail, print_result};

/// The fenced replicas of one keyspace.
struct FencedLog {
    settings: Settings,
    directories: Vec<PathBuf>,
    /// The fenced directories that contain them.
    disks: Vec<PathBuf>,
}

impl FencedLog {
    fn name(&self) -> &str {
        self.settings.keyspace_name().unwrap_or(DEFAULT)
    }
}

pub(super) fn run(directories: &[PathBuf], settings: &Path, keyspace: Option<&str>, to: &Path) -> ExitCode {
    inspect(directories, settings, keyspace, to).unwrap_or_else(|error| fail("recover", error))
}

/// Exports every keyspace that it can, so that a damaged one does not hide the others.
fn inspect(directories: &[PathBuf], settings: &Path, keyspace: Option<&str>, to: &Path) -> Result<ExitCode> {
    let (disks, record) = find_disks(directories)?;
    let layers = SettingsLayers::new()
        .with_file(settings)?
        .with_environment(environment());
    let mut settings = Settings::resolve(&layers)?;
    settings.load_initial_configuration(&disks[0])?;
    ensure!(
        settings.cluster_id().0 == record.cluster_id,
        "the settings are for another cluster than the fenced data"
    );
    let mut errors = Vec::new();
    let mut logs = find_logs(&disks, settings, &mut errors)?;
    if let Some(wanted) = keyspace {
        let names = Vec::from_iter(logs.iter().map(FencedLog::name)).join(", ");
        logs.retain(|log| log.name() == wanted);
        ensure!(
            !logs.is_empty(),
            "the fenced data has no keyspace \"{wanted}\", only {names}"
        );
    }
    permissions::restrict_new_files(to);
    fs::create_dir_all(to).with_context(|| to.display().to_string())?;
    let (mut text, mut keyspaces) = (format!("Data fenced by recovery {}:", record.name()), Vec::new());
    for log in &logs {
        let (name, id) = (log.name(), log.settings.cluster_id().0);
        // A disk that was offline may still have a purged keyspace whose name was used again.
        let is_unique = logs.iter().filter(|other| other.name() == name).count() == 1;
        let stem = if is_unique {
            name.to_owned()
        } else {
            format!("{name}.{id:016x}")
        };
        match export(log, record.logs.get(&id).map(|known| known.verdict), &to.join(stem)) {
            Ok((lines, json)) => {
                text += &format!("\n{name}: {}", lines.join("\n  "));
                keyspaces.push(json);
            }
            Err(error) => errors.push(format!("cannot export {name}: {error:#}")),
        }
    }
    let disks = Vec::from_iter(disks.iter().map(|disk| disk.to_string_lossy()));
    print_result(
        text,
        json!({ "id": record.name(), "directories": disks, "keyspaces": keyspaces, "errors": errors }),
    );
    for error in &errors {
        eprintln!("synod recover: {error}");
    }
    Ok(if errors.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns the fenced directories, of which there is at least one, and the newest of their records.
fn find_disks(directories: &[PathBuf]) -> Result<(Vec<PathBuf>, RecoveryRecord)> {
    let found: Vec<_> = directories.iter().map(|dir| find_fenced(dir)).collect::<Result<_>>()?;
    let newest = found.iter().max_by_key(|(_, record)| record.generation.len());
    let (newest_dir, newest) = newest.cloned().context("no directory was given")?;
    for (dir, record) in &found {
        // Repeated attempts have different IDs, but exclude the same disks. A revoked node's record has no names.
        let is_excluded = |lost: &LostNode| {
            let mut disks = newest.lost.iter().map(|disk| (disk.node, disk.incarnation));
            disks.any(|disk| disk == (lost.node, lost.incarnation))
        };
        ensure!(
            newest.descends_from(Some(record)) && record.lost.iter().all(is_excluded),
            "{} and {} were fenced by different recoveries: inspect them separately",
            dir.display(),
            newest_dir.display()
        );
    }
    Ok((found.into_iter().map(|(dir, _)| dir).collect(), newest))
}

/// Returns `dir` if it is a fenced directory, and otherwise the newest one in it.
fn find_fenced(dir: &Path) -> Result<(PathBuf, RecoveryRecord)> {
    let named = || dir.display().to_string();
    let mut candidates = vec![fs::canonicalize(dir).with_context(named)?];
    for entry in optional(fs::read_dir(dir.join("fenced")))
        .with_context(named)?
        .into_iter()
        .flatten()
    {
        candidates.push(entry.with_context(named)?.path());
    }
    let mut found = Vec::new();
    for candidate in candidates.into_iter().filter(|candidate| !candidate.is_file()) {
        let file = candidate.join(RecoveryRecord::FILE_NAME);
        let named = || file.display().to_string();
        if let Some(bytes) = optional(fs::read(&file)).with_context(named)? {
            let record: RecoveryRecord = serde_json::from_slice(&bytes).with_context(named)?;
            // A data directory that is in use has a record, too.
            let name = candidate.file_name().unwrap_or_default();
            if name.to_string_lossy().starts_with(&record.name()) {
                found.push((candidate, record));
            }
        }
    }
    // A node that one recovery fences again appends a suffix to the name.
    found.sort_by_key(|(path, record)| (record.generation.len(), path.as_os_str().len()));
    let newest = found.pop();
    for (earlier, _) in &found {
        eprintln!(
            "warning: the data of an earlier recovery is not exported. To export it, use --inspect {}",
            quote_path(earlier)
        );
    }
    newest.with_context(|| {
        format!(
            "{} has no fenced data. A lost node moves its data to fenced/ID when it reaches a survivor, and a copy of that \
             directory must keep the ID as its name. `synod recover --unsafe` reads other disks",
            dir.display()
        )
    })
}

/// Returns the logs of which the disks have replicas, beginning with `default`. Adds unreadable records to `errors`.
fn find_logs(disks: &[PathBuf], node: Settings, errors: &mut Vec<String>) -> Result<Vec<FencedLog>> {
    let mut logs = BTreeMap::new();
    for disk in disks {
        for record in KeyspaceRecord::load_all(disk) {
            let Ok(record) = record.map_err(|error| errors.push(error.to_string())) else {
                continue;
            };
            let dir = KeyspaceRecord::dir(disk, record.number());
            if Store::try_directory_status(&dir)? == DirectoryStatus::Something {
                let (settings, directories, disks) = (node.for_keyspace(&record)?, Vec::new(), Vec::new());
                let log = logs.entry((record.name().to_owned(), settings.cluster_id().0));
                let log = log.or_insert(FencedLog {
                    settings,
                    directories,
                    disks,
                });
                log.directories.push(dir);
                log.disks.push(disk.clone());
            }
        }
    }
    let default = FencedLog {
        settings: node,
        directories: disks.to_vec(),
        disks: disks.to_vec(),
    };
    Ok([default].into_iter().chain(logs.into_values()).collect())
}

/// Writes the files of one keyspace, and returns their summary as lines of text and as JSON.
fn export(log: &FencedLog, verdict: Option<KeyspaceVerdict>, stem: &Path) -> Result<(Vec<String>, Value)> {
    let lost = LostCluster {
        cluster: &log.settings.cluster,
        cluster_id: log.settings.cluster_id().0,
        genesis: &log.settings.genesis,
        directories: &log.directories,
        node_directories: &log.disks,
        keyspace: log.settings.keyspace_name(),
    };
    let snapshot = stem.with_added_extension("snap");
    let exported = export_fenced(&lost, &snapshot)?;
    let (finding, mut json) = match verdict {
        Some(verdict) => (verdict.to_string(), json!(verdict)),
        None => (
            "the survivors did not know this keyspace".to_owned(),
            json!({ "verdict": "unknown" }),
        ),
    };
    let facts = &exported.facts;
    let mut lines = vec![
        finding,
        format!(
            "{}: revision {}, {} keys",
            snapshot.display(),
            facts.revision,
            facts.keys
        ),
    ];
    json["name"] = json!(log.name());
    json["file"] = json!(snapshot.to_string_lossy());
    json["snapshot"] = json!(summary_json(facts));
    if let Some(KeyspaceVerdict::PossibleLoss { after_revision }) = verdict {
        let file = stem.with_added_extension("changes.jsonl");
        let changes = export_changes(&snapshot, after_revision, &file)?;
        lines.push(format!(
            "{}: {} puts, {} deletes",
            file.display(),
            changes.puts,
            changes.deletes
        ));
        if let Some(compacted) = changes.compacted_revision {
            lines.push(format!(
                "warning: a compaction hides the deletes up to revision {compacted}, and the values that were replaced by then"
            ));
        }
        json["changes"] = json!(changes);
        json["changes"]["file"] = json!(file.to_string_lossy());
    }
    if verdict.is_none_or(|verdict| verdict.risk().is_some())
        && let Some(revision) = exported.report.possible_loss_after
    {
        lines.push(format!(
            "warning: other disks may have writes after revision {revision}: repeat --inspect for each fenced node"
        ));
        json["incomplete_after_revision"] = json!(revision);
    }
    Ok((lines, json))
}
