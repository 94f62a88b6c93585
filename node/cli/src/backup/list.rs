//! `synod backup list`.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use archive::{History, HistoryId, LineageState, Point, Timeline, Window};
use base::space::ByteSize;
use clap::Args;
use client::survey::cluster_status::Endpoints;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;
use storage::machine::Keyspaces;
use tabled::builder::Builder;
use tabled::settings::Style;

use super::catalogue;
use super::inventory::{AbsentKeyspace, Archive, Inventory, KeyspaceSelection};
use super::live::{LiveCluster, is_same_archive};
use super::node_backup::{NodeBackup, hex};
use super::source::SourceArgs;
use crate::output::{is_json, print_json};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    selection: KeyspaceSelection,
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
    /// What can be restored.
    windows: Vec<Window>,
    live: Option<NodeBackup>,
    /// Whether a placement has ended this history.
    is_superseded: bool,
    /// What has become of its cluster ID, if a recovery has begun or replaced that.
    lineage: Option<LineageState>,
    /// The URL of its objects, if that is the directory of a replaced cluster ID (H16).
    continued_at: Option<String>,
    /// What the reader must know about the keyspace's placement.
    note: Option<String>,
}

impl ListArgs {
    pub(super) fn run(&self) -> Result<()> {
        // Only a running cluster knows the lag, and the list must work without one.
        let cluster = LiveCluster::fetch(&self.nodes);
        let (mut listed, mut has_catalogue) = (Vec::new(), cluster.default.is_ok());
        let inventory = Inventory::take(&self.source, &cluster, &self.selection, |inventory, archive| {
            let Archive { reader, selected, .. } = archive;
            let catalogues = self.read_catalogues(inventory, archive);
            has_catalogue |= !catalogues.is_empty();
            for (history, timeline) in selected.iter().zip(reader.timelines(selected)?) {
                inventory.record_found(reader.bucket().url(), history.id(), &timeline);
                let archived = catalogues.get(&history.id().cluster_id).map(Arc::as_ref);
                let mut one = ListedHistory::new(&cluster, archived, archive, history, timeline);
                if !one.windows.is_empty()
                    && let Err(error) = reader.check_descriptor(history)
                {
                    one.windows.clear();
                    inventory.fail(format!("{} CANNOT BE RESTORED: {error}", one.id.keyspace));
                }
                listed.push(one);
            }
            Ok(())
        })?;
        if is_json() {
            let absent = inventory.absent.iter().map(|AbsentKeyspace { name, url, reason }| {
                    json!({ "keyspace": name, "url": url, "windows": [], "note": format!("{name} {reason}") })
                });
            let entries = listed.iter().map(ListedHistory::json).chain(absent);
            print_json(entries.collect::<Value>());
        } else {
            let tables = listed.chunk_by(|a, b| (&a.url, a.id.cluster_id) == (&b.url, b.id.cluster_id));
            tables.for_each(print_cluster);
            inventory.print_exempt();
        }
        if !has_catalogue {
            eprintln!(
                "warning: without a node or the archive of default, this list may lack keyspaces or their newer archives"
            );
        }
        inventory.finish()
    }

    /// Expects the keyspaces of the clusters that are not running, and returns their catalogues by cluster ID.
    fn read_catalogues(&self, inventory: &mut Inventory<'_>, archive: &Archive) -> BTreeMap<u64, Arc<Keyspaces>> {
        let mut catalogues = BTreeMap::new();
        for history in &archive.all {
            let id = history.id();
            if id.keyspace == DEFAULT && self.source.matches(id) && inventory.needs_catalogue(id) {
                match catalogue::read_for_listing(&archive.reader, history) {
                    Ok(keyspaces) => {
                        inventory.expect_catalogue(archive.reader.bucket().url(), id, &keyspaces);
                        catalogues.insert(id.cluster_id, keyspaces);
                    }
                    Err(reason) => eprintln!("warning: cannot read the keyspaces and their URLs from {id}: {reason:#}"),
                }
            }
        }
        catalogues
    }
}

/// Returns the JSON fields that identify a history.
pub(super) fn identity_json(id: &HistoryId) -> Value {
    json!({ "cluster": id.cluster, "cluster_id": hex(id.cluster_id), "keyspace": id.keyspace, "id": hex(id.id) })
}

impl ListedHistory {
    fn new(
        cluster: &LiveCluster<'_>,
        archived: Option<&Keyspaces>,
        archive: &Archive,
        history: &History,
        timeline: Timeline,
    ) -> ListedHistory {
        let reader = &archive.reader;
        let (id, url) = (history.id(), reader.bucket().url());
        let (name, successor) = (&id.keyspace, cluster.successor(url, id));
        let successor = successor.or_else(|| catalogue::find_successor(archived?, url, id));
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
                reader.bucket().url_of(&history.directory().to_string())
            )),
            (None, Some(regions)) => Some(format!(
                "{name} is placed in {regions}, but archived to the cluster's bucket"
            )),
            (None, None) => None,
        };
        ListedHistory {
            id: id.clone(),
            url: url.to_string(),
            windows: timeline.windows(),
            timeline,
            live: successor.is_none().then(|| cluster.status(id)).flatten(),
            is_superseded: successor.is_some(),
            lineage: archive.lineage.get(&id.cluster_id).copied(),
            continued_at: (history.directory() != id).then(|| reader.bucket().url_of(&history.directory().to_string())),
            note,
        }
    }

    fn json(&self) -> Value {
        let point = |point: Point| json!({ "time": point.time, "revision": point.revision, "slot": point.slot.0 });
        let window = |window: &Window| json!({ "from": point(window.from), "to": point(window.to) });
        let mut fields = identity_json(&self.id);
        fields["url"] = json!(self.url);
        fields["superseded"] = json!(self.is_superseded);
        fields["lineage"] = json!(self.lineage);
        fields["continued_at"] = json!(self.continued_at);
        fields["note"] = json!(self.note);
        fields["windows"] = self.windows.iter().map(window).collect();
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
        for Window { from, to, .. } in &self.windows {
            lines.extend((!lines.is_empty()).then(|| note("(gap)")));
            let revisions = format!("{} to {}", from.revision, to.revision);
            lines.push([from.time.to_string(), to.time.to_string(), revisions]);
        }
        if lines.is_empty() {
            lines.push(note("(nothing)"));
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
    let ListedHistory { id, url, lineage, .. } = &keyspaces[0];
    println!("history {} of cluster {} at {url}", hex(id.cluster_id), id.cluster);
    println!("{}", table.build().with(Style::sharp()));
    match lineage {
        Some(LineageState::Abandoned) => println!(
            "This is the history of an abandoned recovery. Move it out of the archive: {}/{}-{}",
            url.trim_end_matches('/'),
            id.cluster,
            hex(id.cluster_id)
        ),
        Some(LineageState::Replaced) => println!("A recovery has replaced this history."),
        Some(LineageState::Undecided) => {
            println!("It is unknown whether this side of a recovery was kept, so a restore needs --cluster.");
        }
        Some(LineageState::Continued) | None => {}
    }
    for listed in keyspaces {
        if let Some(error) = listed.live.as_ref().and_then(|live| live.error.as_ref()) {
            println!("uploads of {} are failing: {error}", listed.id.keyspace);
        }
        if let Some(directory) = &listed.continued_at {
            let name = &listed.id.keyspace;
            println!("{name} has lost nothing in the recovery, and its objects stay in {directory}");
        }
        if let Some(note) = &listed.note {
            println!("{note}");
        }
    }
}
