//! `synod disk check`: verifies a stopped node's data directory, and reports whether the node may vote.

mod keyspaces;

use std::fmt::Write;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::anyhow;
use base::shell::quote_path;
use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use quorum::NodeId;
use serde_json::{Value, json};
use settings::FOUNDED;
use settings::join::FILE_NAME;
use settings::keyspace::KEYSPACES_DIR;
use storage::{DiskHealth, ExtraEntry, InspectError, Inspection, InspectionProgress};

use crate::output::{invalid_usage, print_result};
use keyspaces::KeyspaceReport;

/// Checks data directories of stopped nodes
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Reads a stopped node's whole data directory and reports whether the node may start and vote
    Check(CheckArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
The command reads every journal entry and every row of the state, in all keyspaces, and verifies every checksum. It \
opens no file for writing. A running node locks its directory, so stop the node first.

Examples:
  synod disk check /var/lib/synod/node
  synod disk check /var/lib/synod/node -o json | jq .verdict

Exit codes: 0 healthy; 1 damaged (the output says what to do); 2 the directory could not be checked.")]
struct CheckArgs {
    /// The node's data directory (data_dir)
    dir: PathBuf,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let Command::Check(check) = &arguments.command;
    let progress_bar = std::io::stderr().is_terminal().then(progress_bar);
    let dir = crate::dev::find_data_dir(&check.dir).unwrap_or_else(|| check.dir.clone());
    let inspected = DiskReport::inspect(&dir, &mut |looked| {
        if let Some(progress_bar) = &progress_bar {
            update_progress(progress_bar, looked);
        }
    });
    if let Some(progress_bar) = progress_bar {
        progress_bar.finish_and_clear();
    }
    let findings = match inspected {
        Ok(findings) => findings,
        Err(error) => return invalid_usage("disk check", anyhow!("{error}")),
    };
    print_result(describe(&findings), to_json(&findings));
    if findings.default_keyspace.verdict == DiskHealth::Healthy && findings.damaged().is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// The results of checking a whole data directory.
struct DiskReport {
    /// The journal and state of the keyspace `default`.
    default_keyspace: Inspection,
    keyspaces: Vec<KeyspaceReport>,
}

impl DiskReport {
    fn inspect(dir: &Path, looked: &mut dyn FnMut(InspectionProgress)) -> Result<DiskReport, InspectError> {
        let mut findings = DiskReport {
            default_keyspace: Inspection::of(dir, looked)?,
            keyspaces: Vec::new(),
        };
        findings.keyspaces = keyspaces::check(dir, findings.node(), looked)?;
        Ok(findings)
    }

    fn node(&self) -> Option<NodeId> {
        self.default_keyspace
            .journal
            .identity
            .as_ref()
            .map(|identity| identity.node)
    }

    fn damaged(&self) -> Vec<&KeyspaceReport> {
        let keyspaces = self.keyspaces.iter();
        keyspaces
            .filter(|checked| checked.verdict != DiskHealth::Healthy)
            .collect()
    }

    /// Returns the overall result as the value of the JSON field `verdict`, a description, and the recommended action.
    fn verdict(&self) -> (&'static str, String, String) {
        let (verdict_name, (meaning, next)) = (
            verdict_name(self.default_keyspace.verdict),
            verdict_texts(&self.default_keyspace),
        );
        let damaged = self.damaged();
        // A node that must not vote in `default` has to be replaced in all keyspaces, so advice for single keyspaces is
        // not needed.
        if damaged.is_empty()
            || matches!(
                self.default_keyspace.verdict,
                DiskHealth::MustNotVote | DiskHealth::NewerBuild
            )
        {
            return (verdict_name, meaning.to_owned(), next);
        }
        let names: Vec<String> = damaged.iter().map(|checked| checked.title()).collect();
        let steps = damaged.iter().filter_map(|checked| checked.next_step(self.node()));
        let next = steps.chain([next]).collect::<Vec<_>>().join(" ");
        let names = names.join(", ");
        match self.default_keyspace.verdict {
            DiskHealth::Healthy => (
                "keyspace_damaged",
                format!("default is intact, but these keyspaces are damaged: {names}."),
                next,
            ),
            _ => (
                verdict_name,
                format!("{meaning} These keyspaces are damaged, too: {names}."),
                next,
            ),
        }
    }
}

/// Returns the damage found in the journal and the state.
fn faults(inspection: &Inspection) -> Vec<String> {
    let journal = inspection
        .journal
        .faults
        .iter()
        .map(|fault| format!("journal: {fault}"));
    let state = inspection.state.faults.iter().map(|fault| format!("state: {fault}"));
    journal.chain(state).collect()
}

fn progress_bar() -> ProgressBar {
    let style = ProgressStyle::with_template("{msg:8} {bar:40} {bytes} of about {total_bytes}, {eta} left");
    ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

fn update_progress(progress_bar: &ProgressBar, looked: InspectionProgress) {
    progress_bar.set_message(looked.part);
    progress_bar.set_length(looked.of.max(looked.bytes));
    progress_bar.set_position(looked.bytes);
}

/// Returns the value of the JSON field `verdict`.
fn verdict_name(verdict: DiskHealth) -> &'static str {
    match verdict {
        DiskHealth::Healthy => "healthy",
        DiskHealth::FetchState => "fetch_state",
        DiskHealth::MustNotVote => "must_not_vote",
        DiskHealth::NewerBuild => "newer_build",
    }
}

/// Returns a description of the result, and the recommended action.
fn verdict_texts(inspection: &Inspection) -> (&'static str, String) {
    let dir = quote_path(&inspection.dir);
    match inspection.verdict {
        DiskHealth::Healthy => (
            "healthy: no damage was found.",
            "Start the node as usual: synod start --settings FILE".to_owned(),
        ),
        DiskHealth::NewerBuild => (
            "a newer build wrote this directory, and this build cannot check it.",
            format!("Check it with the newer build: synod disk check {dir}"),
        ),
        DiskHealth::FetchState if inspection.foreign => (
            "the journal is intact, but the state next to it belongs to another node.",
            format!(
                "Find out how it got there. If the journal is this node's, the node may vote: mv {dir}/state {dir}/state.foreign, \
                 then start it as usual; it fetches its state from its peers."
            ),
        ),
        DiskHealth::FetchState => (
            "the node may vote, but its state must be fetched again: the journal is intact, but the state is damaged.",
            format!(
                "Start the node as usual: synod start --settings FILE. It sets {dir}/state aside and fetches it again from a \
                 peer. If it does not notice the damage at its start: stop it, and mv {dir}/state {dir}/state.damaged first. A \
                 cluster of one node has no peer: restore it from a backup."
            ),
        ),
        DiskHealth::MustNotVote => (
            "the node must not vote: its journal is damaged or incomplete, so it may have forgotten promises and votes.",
            format!(
                "Leave the node stopped and keep {dir} as it is. The cluster works without it as long as it has its \
                 quorums; docs/outages/troubleshooting.md, \"A node that must not vote\", explains how to bring it back."
            ),
        ),
    }
}

fn describe(findings: &DiskReport) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: String| {
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "{name:9} {value}");
    };
    describe_default_keyspace(&findings.default_keyspace, &mut line);
    for checked in &findings.keyspaces {
        line("keyspace", checked.summary());
        for fault in &checked.faults {
            line("FAULT", format!("{}: {fault}", checked.title()));
        }
    }
    let (_, verdict, next) = findings.verdict();
    line("verdict", verdict);
    line("next", next);
    text
}

fn describe_default_keyspace(inspection: &Inspection, line: &mut impl FnMut(&str, String)) {
    let (journal, state) = (&inspection.journal, &inspection.state);
    let (bytes, free) = (format_mib(inspection.bytes), format_mib(inspection.free_bytes));
    line(
        "folder",
        format!("{}: {bytes}, {free} free on its disk", inspection.dir.display()),
    );
    line(
        "node",
        match &journal.identity {
            Some(identity) => format!(
                "{} (incarnation {}) of cluster {} ({:016x})",
                identity.node, identity.incarnation, identity.cluster, identity.cluster_id.0
            ),
            None => "unknown: the journal does not name its node".to_owned(),
        },
    );
    if let Some(format) = journal.format {
        line(
            "journal",
            format!(
                "format {format}; promised {}, chosen {}, trimmed {}; {} slots up to {}, {}",
                journal.promised,
                journal.chosen,
                journal.trimmed,
                journal.entries,
                journal.last,
                format_mib(journal.bytes)
            ),
        );
        let synced = journal.synced.map_or("unknown".to_owned(), |number| number.to_string());
        line(
            "",
            format!(
                "last change {}, durable at least up to {synced}; {} log files, {}, {} bytes after the last complete record",
                journal.last_change,
                journal.log_files,
                format_mib(journal.log_bytes),
                journal.torn_bytes
            ),
        );
    }
    for (of, extent) in &journal.heard {
        line(
            "peer",
            format!(
                "the disk of node {} (incarnation {}) last reported promised {} and chosen {}",
                of.node, of.incarnation, extent.promised, extent.chosen
            ),
        );
    }
    if let Some(progress) = &state.progress {
        line(
            "state",
            format!(
                "applied {}, revision {}, digest {:016x}; {} versions of keys, {}",
                progress.applied,
                progress.revision.0,
                progress.digest,
                state.versions,
                format_mib(state.bytes)
            ),
        );
    }
    for leftover in &inspection.leftovers {
        line("file", format!("{}: {}", leftover.name, describe_file(leftover)));
    }
    for note in &journal.notes {
        line("note", note.clone());
    }
    for fault in faults(inspection) {
        line("FAULT", fault);
    }
}

fn format_mib(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

fn to_json(findings: &DiskReport) -> Value {
    let inspection = &findings.default_keyspace;
    let (journal, state) = (&inspection.journal, &inspection.state);
    let (verdict_name, verdict, next) = findings.verdict();
    let identity = journal.identity.as_ref().map(|identity| {
        json!({
            "cluster": identity.cluster,
            "cluster_id": format!("{:016x}", identity.cluster_id.0),
            "node": identity.node.0,
            "incarnation": identity.incarnation.0,
        })
    });
    let heard: Vec<Value> = journal
        .heard
        .iter()
        .map(|(inspect, extent)| {
            json!({
                "node": inspect.node.0,
                "incarnation": inspect.incarnation.0,
                "promised": extent.promised.to_string(),
                "chosen": extent.chosen.0,
            })
        })
        .collect();
    let leftovers: Vec<Value> = inspection
        .leftovers
        .iter()
        .map(|leftover| json!({ "name": leftover.name, "what": describe_file(leftover) }))
        .collect();
    json!({
        "dir": inspection.dir.display().to_string(),
        "bytes": inspection.bytes,
        "free_bytes": inspection.free_bytes,
        "identity": identity,
        "journal": {
            "format": journal.format,
            "promised": journal.promised.to_string(),
            "chosen": journal.chosen.0,
            "trimmed": journal.trimmed.0,
            "heard": heard,
            "last": journal.last.0,
            "entries": journal.entries,
            "bytes": journal.bytes,
            "log_files": journal.log_files,
            "log_bytes": journal.log_bytes,
            "torn_bytes": journal.torn_bytes,
            "last_change": journal.last_change,
            "synced": journal.synced,
            "faults": journal.faults,
            "notes": journal.notes,
        },
        "state": {
            "applied": state.progress.map(|progress| progress.applied.0),
            "revision": state.progress.map(|progress| progress.revision.0),
            "digest": state.progress.map(|progress| format!("{:016x}", progress.digest)),
            "installed": inspection.installed.0,
            "versions": state.versions,
            "bytes": state.bytes,
            "faults": state.faults,
        },
        "leftovers": leftovers,
        "keyspaces": Vec::from_iter(findings.keyspaces.iter().map(|checked| checked.json(findings.node()))),
        "verdict": verdict_name,
        "verdict_text": verdict,
        "next": next,
    })
}

/// Describes an additional file in the data directory. The journal and the state are not described here, because the
/// store checks them.
fn describe_file(leftover: &ExtraEntry) -> &'static str {
    match leftover.name.as_str() {
        FILE_NAME => "the join document; the node needs it at every start",
        FOUNDED => "members and quorum system of the first start; the node needs them at every start",
        KEYSPACES_DIR => "the other keyspaces",
        _ => leftover.what,
    }
}
