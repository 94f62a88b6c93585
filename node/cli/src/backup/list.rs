//! `synod backup list`.

use anyhow::Result;
use backup::{ArchiveReader, History, HistoryId, Point, Timeline, Window};
use base::space::ByteSize;
use clap::Args;
use client::survey::cluster_status::Endpoints;
use serde_json::{Value, json};
use storage::machine::PlacementBackup;
use tabled::builder::Builder;
use tabled::settings::Style;

use super::live::{LiveCluster, backup_choice, is_same_archive};
use super::node_backup::{NodeBackup, hex};
use super::source::SourceArgs;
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
struct ListedHistory {
    id: HistoryId,
    url: String,
    timeline: Timeline,
    live: Option<NodeBackup>,
    /// Whether a placement has ended this history.
    is_superseded: bool,
    /// What the reader must know about the keyspace's placement.
    note: Option<String>,
}

impl ListArgs {
    pub(super) fn run(&self, output: PrintFormat) -> Result<()> {
        // Only a running cluster knows the lag and the own URLs, and the list must work without one.
        let cluster = LiveCluster::fetch(&self.nodes);
        let mut listed = Vec::new();
        let outcome = self
            .source
            .for_each_archive(&cluster, self.name.as_deref(), |reader, histories| {
                let pairs = histories.iter().zip(reader.timelines(histories)?);
                listed.extend(pairs.map(|(history, timeline)| ListedHistory::new(&cluster, reader, history, timeline)));
                Ok(())
            });
        let absent = self.absent_keyspaces(&cluster, &listed);
        match output {
            PrintFormat::Json if outcome.is_err() && listed.is_empty() && absent.is_empty() => {}
            PrintFormat::Json => {
                let absent = absent.iter().map(|(name, url)| {
                    json!({ "keyspace": name, "url": url, "windows": [], "note": describe_absent(name, url.as_deref()) })
                });
                let entries = listed.iter().map(ListedHistory::json).chain(absent);
                println!("{:#}", entries.collect::<Value>());
            }
            PrintFormat::Table => {
                let tables = listed.chunk_by(|a, b| (&a.url, a.id.cluster_id) == (&b.url, b.id.cluster_id));
                tables.for_each(print_cluster);
                for (name, url) in absent {
                    println!("{}", describe_absent(name, url.as_deref()));
                }
            }
        }
        outcome
    }

    /// Returns the placed keyspaces that are not archived, or whose own URL is not in the list, each with that URL.
    fn absent_keyspaces<'c>(
        &self,
        cluster: &'c LiveCluster<'_>,
        listed: &[ListedHistory],
    ) -> Vec<(&'c str, Option<String>)> {
        let is_listed = |name: &str| listed.iter().any(|one| one.id.keyspace == name && !one.is_superseded);
        let placed = cluster.placements.iter();
        let wanted = placed.filter(|(name, _)| self.name.as_ref().is_none_or(|wanted| wanted == *name));
        let absent = wanted.filter_map(|(name, placement)| match backup_choice(placement) {
            PlacementBackup::Cluster => None,
            PlacementBackup::None => Some((name.as_str(), None)),
            PlacementBackup::Url(url) => (!is_listed(name)).then_some((name.as_str(), Some(url))),
        });
        absent.collect()
    }
}

fn describe_absent(name: &str, url: Option<&str>) -> String {
    match url {
        Some(url) => format!("{name} has the backup URL {url}, and is not listed here"),
        None => format!("{name} IS NOT ARCHIVED: `synod keyspace place {name}` with --backup-url gives it a URL"),
    }
}

/// Returns the JSON fields that identify a history.
pub(super) fn identity_json(id: &HistoryId) -> Value {
    json!({ "cluster": id.cluster, "cluster_id": hex(id.cluster_id), "keyspace": id.keyspace, "id": hex(id.id) })
}

impl ListedHistory {
    fn new(cluster: &LiveCluster<'_>, reader: &ArchiveReader, history: &History, timeline: Timeline) -> ListedHistory {
        let (id, url) = (history.id(), reader.bucket().url());
        let (name, successor) = (&id.keyspace, cluster.successor(url, id));
        let is_cluster_bucket = cluster.cluster_url().is_some_and(|own| is_same_archive(own, url));
        let regions = cluster
            .placements
            .get(name)
            .map(|placement| placement.regions.join(", "));
        let note = match (
            &successor,
            regions.filter(|regions| is_cluster_bucket && !regions.is_empty()),
        ) {
            (Some(successor), _) => Some(format!(
                "{name} {successor}. Its earlier archive stays until you delete {}",
                reader.bucket().url_of(&id.to_string())
            )),
            (None, Some(regions)) => Some(format!(
                "{name} is placed in {regions}, but archived to the cluster's bucket"
            )),
            (None, None) => None,
        };
        ListedHistory {
            id: id.clone(),
            url: url.to_string(),
            timeline,
            live: successor.is_none().then(|| cluster.status(id)).flatten(),
            is_superseded: successor.is_some(),
            note,
        }
    }

    fn json(&self) -> Value {
        let point = |point: Point| json!({ "time": point.time, "revision": point.revision, "slot": point.slot.0 });
        let window = |window: &Window| json!({ "from": point(window.from), "to": point(window.to) });
        let mut fields = identity_json(&self.id);
        fields["url"] = json!(self.url);
        fields["superseded"] = json!(self.is_superseded);
        fields["note"] = json!(self.note);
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

fn print_cluster(keyspaces: &[ListedHistory]) {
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
    let ListedHistory { id, url, .. } = &keyspaces[0];
    println!("cluster {} ({}) at {url}", id.cluster, hex(id.cluster_id));
    println!("{}", table.build().with(Style::sharp()));
    for listed in keyspaces {
        if let Some(error) = listed.live.as_ref().and_then(|live| live.error.as_ref()) {
            println!("uploads of {} are failing: {error}", listed.id.keyspace);
        }
        if let Some(note) = &listed.note {
            println!("{note}");
        }
    }
}
