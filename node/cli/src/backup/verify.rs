//! `synod backup verify`.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use backup::{BucketUrl, HistoryId, Verification};
use base::space::ByteSize;
use clap::Args;
use client::survey::cluster_status::Endpoints;
use serde_json::{Value, json};

use super::list::identity_json;
use super::live::LiveCluster;
use super::progress::ProgressDisplay;
use super::source::SourceArgs;
use super::work_directory;
use crate::PrintFormat;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// Verifies only this keyspace
    name: Option<String>,
    /// The directory for the replayed state, with space for the largest keyspace [default: TMPDIR]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    nodes: Endpoints,
}

impl VerifyArgs {
    pub(super) fn run(&self, output: PrintFormat) -> Result<()> {
        let cluster = LiveCluster::fetch(&self.nodes);
        let dir = work_directory(self.work_dir.as_deref())?;
        let (mut results, mut failed) = (Vec::new(), Vec::new());
        let outcome = self
            .source
            .for_each_archive(&cluster, self.name.as_deref(), |reader, histories| {
                if output == PrintFormat::Table && !histories.is_empty() && !cluster.placements.is_empty() {
                    println!("archive {}", reader.bucket().url());
                }
                for history in histories {
                    let id = history.id();
                    let mut display = ProgressDisplay::new(&id.keyspace);
                    let verified = reader.verify(history, dir.path(), &mut |progress| display.show(progress));
                    drop(display);
                    let verified = verified.with_context(|| format!("cannot verify {id}"))?;
                    if !verified.problems.is_empty() {
                        failed.push(id.keyspace.clone());
                    }
                    match output {
                        PrintFormat::Table => print_result(id, &verified),
                        PrintFormat::Json => results.push(result_json(reader.bucket().url(), id, &verified)),
                    }
                }
                Ok(())
            });
        if output == PrintFormat::Json && (outcome.is_ok() || !results.is_empty()) {
            println!("{:#}", json!(results));
        }
        outcome?;
        if !failed.is_empty() {
            bail!(
                "the archive of {} has problems. Points that need the objects above cannot be restored",
                failed.join(", ")
            );
        }
        Ok(())
    }
}

fn print_result(id: &HistoryId, verified: &Verification) {
    let timeline = &verified.timeline;
    let verdict = if verified.problems.is_empty() { "ok" } else { "FAILED" };
    let (bases, segments, size) = (
        timeline.bases.len(),
        timeline.segments.len(),
        ByteSize(timeline.bytes()),
    );
    let replayed = verified
        .replayed_revision
        .map(|revision| format!(", replayed to revision {revision}"));
    let replayed = replayed.unwrap_or_default();
    println!("{id}: {verdict}; bases: {bases}, segments: {segments}, {size}{replayed}");
    for pair in timeline.windows().windows(2) {
        println!("  gap between {} and {}", pair[0].to.time, pair[1].from.time);
    }
    for problem in &verified.problems {
        println!("  {problem}");
    }
}

fn result_json(url: &BucketUrl, id: &HistoryId, verified: &Verification) -> Value {
    let mut fields = identity_json(id);
    fields["url"] = json!(url.to_string());
    fields["ok"] = json!(verified.problems.is_empty());
    fields["bases"] = json!(verified.timeline.bases.len());
    fields["segments"] = json!(verified.timeline.segments.len());
    fields["bytes"] = json!(verified.timeline.bytes());
    fields["gaps"] = json!(verified.timeline.windows().len().saturating_sub(1));
    fields["replayed_revision"] = json!(verified.replayed_revision);
    fields["problems"] = verified.problems.iter().map(ToString::to_string).collect();
    fields
}
