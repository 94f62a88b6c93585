//! `synod backup verify`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use archive::{BucketUrl, History, HistoryId, Timeline, Verification};
use base::space::ByteSize;
use clap::Args;
use client::survey::cluster_status::Endpoints;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;
use storage::machine::PlacementBackup;

use super::expected::CoverageError;
use super::inventory::{AbsentKeyspace, Archive, Inventory, KeyspaceSelection};
use super::list::identity_json;
use super::live::LiveCluster;
use super::progress::ProgressDisplay;
use super::source::SourceArgs;
use crate::output::{is_json, print_json};
use crate::work_directory::work_directory;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    selection: KeyspaceSelection,
    /// The directory for the replayed state, with space for the largest keyspace [default: TMPDIR]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    nodes: Endpoints,
}

impl VerifyArgs {
    pub(super) fn run(&self) -> Result<()> {
        let cluster = LiveCluster::fetch(&self.nodes);
        let dir = work_directory(self.work_dir.as_deref())?;
        let mut verifier = Verifier {
            args: self,
            cluster: &cluster,
            dir: dir.path(),
            results: Vec::new(),
            has_restorable: false,
        };
        let inventory = Inventory::take(&self.source, &cluster, &self.selection, |inventory, archive| {
            verifier.verify_archive(inventory, archive)
        })?;
        if is_json() {
            let failed = inventory
                .absent
                .iter()
                .filter(|one| self.selection.is_failure(&one.reason));
            verifier.results.extend(failed.map(|AbsentKeyspace { name, url, reason }| {
                    json!({ "keyspace": name, "url": url, "ok": false, "problems": [format!("{name} {reason}")] })
                }));
            print_json(json!(verifier.results));
        } else {
            inventory.print_exempt();
        }
        inventory.finish()?;
        ensure!(verifier.has_restorable, "no matching keyspace has anything to restore");
        Ok(())
    }
}

struct Verifier<'a> {
    args: &'a VerifyArgs,
    cluster: &'a LiveCluster<'a>,
    dir: &'a Path,
    results: Vec<Value>,
    has_restorable: bool,
}

impl Verifier<'_> {
    fn verify_archive(&mut self, inventory: &mut Inventory<'_>, archive: &Archive) -> Result<()> {
        let (reader, url) = (&archive.reader, archive.reader.bucket().url());
        if !is_json() && !archive.selected.is_empty() {
            println!("archive {url}");
        }
        // The catalogues come first, because they say which other histories must exist.
        let is_default = |history: &&History| history.id().keyspace == DEFAULT;
        let defaults: Vec<_> = archive.all.iter().filter(is_default).collect();
        for default in defaults.iter().filter(|one| self.args.source.matches(one.id())) {
            let (id, is_needed) = (default.id(), inventory.needs_catalogue(default.id()));
            let mut settings = None;
            if self.args.selection.contains(DEFAULT) {
                settings = self.verify_history(inventory, archive, default)?.settings;
            } else if is_needed {
                let replayed = reader.latest_settings(default, self.dir);
                settings = replayed.map_err(|error| inventory.fail(format!("{id}: {error}"))).ok();
            }
            match settings {
                _ if !is_needed => {}
                Some(settings) => inventory.expect_catalogue(url, id, &settings.keyspaces),
                None => inventory.fail(format!("the list of keyspaces is in {id}, which cannot be restored")),
            }
        }
        let mut clusters: Vec<_> = defaults.iter().map(|default| default.id().cluster_id).collect();
        for history in archive.selected.iter().filter(|history| !is_default(history)) {
            let (id, verified) = (history.id(), self.verify_history(inventory, archive, history)?);
            // Only a keyspace's own URL has no `default`.
            let is_cluster_bucket = verified.settings.is_some_and(|settings| {
                settings
                    .placement
                    .is_none_or(|adopted| adopted.rule.backup == PlacementBackup::Cluster)
            });
            let is_needed = self.args.selection.contains(DEFAULT) && inventory.needs_catalogue(id);
            if is_cluster_bucket && is_needed && !clusters.contains(&id.cluster_id) {
                clusters.push(id.cluster_id);
                inventory.add_absent(DEFAULT, Some(url.to_string()), CoverageError::Missing(url.to_string()));
            }
        }
        Ok(())
    }

    fn verify_history(
        &mut self,
        inventory: &mut Inventory<'_>,
        archive: &Archive,
        history: &History,
    ) -> Result<Verification> {
        let (id, url) = (history.id(), archive.reader.bucket().url());
        let mut display = ProgressDisplay::new(&id.keyspace);
        let verified = archive
            .reader
            .verify(history, self.dir, &mut |progress| display.show(progress));
        drop(display);
        let verified = verified.with_context(|| format!("cannot verify {id}"))?;
        let mut problems: Vec<_> = verified.problems.iter().map(ToString::to_string).collect();
        if !problems.is_empty() {
            inventory.fail(format!(
                "the archive of {} has problems. Points that need the objects above cannot be restored",
                id.keyspace
            ));
        }
        problems.extend(inventory.record_found(url, id, &verified.timeline));
        self.has_restorable |= verified.replayed_revision.is_some();
        if is_json() {
            self.results.push(result_json(url, id, &verified, &problems));
        } else {
            print_verified(id, &verified, &problems);
        }
        if let Some(successor) = self.cluster.successor(url, id) {
            eprintln!(
                "warning: {url} has only an earlier archive of {}, which {successor}",
                id.keyspace
            );
        }
        Ok(verified)
    }
}

/// Counts the segments before the oldest base. They are no failure, because uploads do not wait for the first base,
/// and retention deletes a base before its segments.
fn count_segments_without_base(timeline: &Timeline) -> usize {
    let ends = timeline.segments.iter().map(|segment| segment.name.last);
    ends.filter(|end| timeline.bases.first().is_none_or(|oldest| *end <= oldest.name.slot))
        .count()
}

fn print_verified(id: &HistoryId, verified: &Verification, problems: &[String]) {
    let timeline = &verified.timeline;
    let verdict = match (problems, verified.replayed_revision) {
        ([], Some(_)) => "ok",
        ([], None) => "nothing to restore",
        _ => "FAILED",
    };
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
    if let (count @ 1.., Some(oldest)) = (count_segments_without_base(timeline), timeline.bases.first()) {
        let time = oldest.name.time;
        println!("  restorable from {time}; earlier segments without a base: {count}");
    }
    for pair in timeline.windows().windows(2) {
        println!("  gap between {} and {}", pair[0].to.time, pair[1].from.time);
    }
    for problem in problems {
        println!("  {problem}");
    }
}

fn result_json(url: &BucketUrl, id: &HistoryId, verified: &Verification, problems: &[String]) -> Value {
    let mut fields = identity_json(id);
    fields["url"] = json!(url.to_string());
    fields["ok"] = json!(problems.is_empty());
    fields["bases"] = json!(verified.timeline.bases.len());
    fields["segments"] = json!(verified.timeline.segments.len());
    fields["bytes"] = json!(verified.timeline.bytes());
    fields["gaps"] = json!(verified.timeline.windows().len().saturating_sub(1));
    fields["segments_without_base"] = json!(count_segments_without_base(&verified.timeline));
    fields["replayed_revision"] = json!(verified.replayed_revision);
    fields["problems"] = json!(problems);
    fields
}
