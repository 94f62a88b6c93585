//! `synod backup list`.

use anyhow::Result;
use backup::{HistoryId, Point, Timeline, Window};
use base::space::ByteSize;
use clap::Args;
use client::survey::cluster_status::Endpoints;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;
use tabled::builder::Builder;
use tabled::settings::Style;

use super::source::{NodeBackup, SourceArgs, hex};
use crate::PrintFormat;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Shows only this keyspace
    name: Option<String>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    nodes: Endpoints,
}

/// One history, with its status in the running cluster if it has one.
struct ListedHistory<'l> {
    id: &'l HistoryId,
    timeline: &'l Timeline,
    live: Option<NodeBackup>,
}

impl ListArgs {
    pub(super) fn run(&self, output: PrintFormat) -> Result<()> {
        let reader = self.source.open(&self.nodes)?;
        let histories = self.source.select(&reader, self.name.as_deref())?;
        let timelines = reader.timelines(&histories)?;
        // Only a running cluster knows the lag, and the list must work without one.
        let cluster = NodeBackup::fetch(&self.nodes, DEFAULT).unwrap_or_default().0;
        let live = |id: &HistoryId| {
            let fetched = cluster.owns(id).then(|| NodeBackup::fetch(&self.nodes, &id.keyspace));
            let (status, log) = fetched?.ok()?;
            (log == id.id).then_some(status)
        };
        let listed = histories
            .iter()
            .zip(&timelines)
            .map(|(history, timeline)| ListedHistory {
                id: history.id(),
                timeline,
                live: live(history.id()),
            });
        let listed: Vec<ListedHistory<'_>> = listed.collect();
        match output {
            PrintFormat::Json => println!("{:#}", listed.iter().map(ListedHistory::json).collect::<Value>()),
            PrintFormat::Table => listed
                .chunk_by(|a, b| a.id.cluster_id == b.id.cluster_id)
                .for_each(print_cluster),
        }
        Ok(())
    }
}

/// Returns the JSON fields that identify a history.
pub(super) fn identity_json(id: &HistoryId) -> Value {
    json!({ "cluster": id.cluster, "cluster_id": hex(id.cluster_id), "keyspace": id.keyspace, "id": hex(id.id) })
}

impl ListedHistory<'_> {
    fn json(&self) -> Value {
        let point = |point: Point| json!({ "time": point.time, "revision": point.revision, "slot": point.slot.0 });
        let window = |window: &Window| json!({ "from": point(window.from), "to": point(window.to) });
        let mut fields = identity_json(self.id);
        fields["windows"] = self.timeline.windows().iter().map(window).collect();
        fields["ends_in_gap"] = json!(self.timeline.first_detached().is_some());
        fields["bases"] = json!(self.timeline.bases.len());
        fields["segments"] = json!(self.timeline.segments.len());
        fields["bytes"] = json!(self.timeline.bytes());
        fields["lag_seconds"] = json!(self.live.as_ref().map(|live| live.lag_seconds));
        fields["error"] = json!(self.live.as_ref().and_then(|live| live.error.as_ref()));
        fields
    }

    /// Returns the columns from, to and revisions, with one line for each window and each gap.
    fn window_columns(&self) -> [String; 3] {
        let note = |text: &str| [text.to_owned(), String::new(), String::new()];
        let mut lines = Vec::new();
        for Window { from, to, .. } in self.timeline.windows() {
            lines.extend((!lines.is_empty()).then(|| note("(gap)")));
            let revisions = format!("{} to {}", from.revision, to.revision);
            lines.push([from.time.to_string(), to.time.to_string(), revisions]);
        }
        if lines.is_empty() {
            lines.push(note("(no base snapshot)"));
        } else if self.timeline.first_detached().is_some() {
            lines.push(note("(gap)"));
        }
        [0, 1, 2].map(|column| lines.iter().map(|line| &*line[column]).collect::<Vec<_>>().join("\n"))
    }
}

fn print_cluster(keyspaces: &[ListedHistory<'_>]) {
    let mut table = Builder::default();
    table.push_record(["keyspace", "id", "restorable from", "to", "revisions", "size", "lag"]);
    for listed in keyspaces {
        let [from, to, revisions] = listed.window_columns();
        let lag = listed.live.as_ref().map(|live| format!("{:.0} s", live.lag_seconds));
        let size = ByteSize(listed.timeline.bytes()).to_string();
        let (name, id) = (listed.id.keyspace.clone(), hex(listed.id.id));
        table.push_record([
            name,
            id,
            from,
            to,
            revisions,
            size,
            lag.unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    let id = keyspaces[0].id;
    println!("cluster {} ({})", id.cluster, hex(id.cluster_id));
    println!("{}", table.build().with(Style::sharp()));
    for listed in keyspaces {
        if let Some(error) = listed.live.as_ref().and_then(|live| live.error.as_ref()) {
            println!("uploads of {} are failing: {error}", listed.id.keyspace);
        }
    }
}
