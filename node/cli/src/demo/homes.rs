//! `synod demo --homes`: compares one keyspace per home region with a single shared log.

use std::time::{Duration, Instant};

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Result, anyhow, bail};
use client::admin_http::{AdminCredentials, get, post};
use serde_json::{Value, json};
use status::KeyspaceStatus;
use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Style};

use super::measure::{RegionLatency, measure_node};
use super::plan::{DemoPlan, PlannedNode, PlannedSystem};
use super::report::{milliseconds, to_millis};

/// Timeout for a keyspace to elect a leader in its home region.
const HOME_LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// How often to check for that leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// The latency of clients that write and read in their home region.
pub(super) struct HomeLatency {
    region: String,
    keyspace: String,
    write: Duration,
    read: Duration,
}

impl HomeLatency {
    pub(super) fn to_json(&self) -> Value {
        let (write, read) = (to_millis(self.write), to_millis(self.read));
        json!({ "region": self.region, "keyspace": self.keyspace, "write_ms": write, "read_ms": read })
    }
}

/// Returns the name of a region's keyspace, using only characters that are valid in host names.
pub(super) fn keyspace_name(region: &str) -> String {
    let letter = |letter: char| {
        if letter.is_ascii_alphanumeric() {
            letter.to_ascii_lowercase()
        } else {
            '-'
        }
    };
    region
        .chars()
        .map(letter)
        .collect::<String>()
        .trim_matches('-')
        .to_owned()
}

/// Creates a keyspace for each region, and measures each keyspace's latency for clients in its home region.
pub(super) async fn measure_regions(
    plan: &DemoPlan,
    system: &PlannedSystem,
    samples: usize,
) -> Result<Vec<HomeLatency>> {
    let mut found = Vec::new();
    for region in &plan.regions {
        let name = keyspace_name(region);
        let request = KeyspaceRequest::Create {
            placement: None,
            name: name.clone(),
            home: region.clone(),
            configuration: system.configuration.proposal().clone(),
            for_restore: false,
            no_auth: false,
        };
        let leader = create(plan, &name, region, &request).await?;
        // Clients reach the keyspace at its dedicated port.
        let there = PlannedNode {
            clients: leader.home,
            ..leader
        };
        let (write, read) = measure_node(&there, samples, || {}).await?;
        found.push(HomeLatency {
            region: region.clone(),
            keyspace: name,
            write,
            read,
        });
    }
    Ok(found)
}

/// Creates a keyspace, waits for a leader in `region`, and returns that node.
async fn create(plan: &DemoPlan, name: &str, region: &str, request: &KeyspaceRequest) -> Result<PlannedNode> {
    let json = serde_json::to_string(request)?;
    let started_at = Instant::now();
    let mut reason = "it has no leader yet".to_owned();
    let mut there = false;
    let endpoint = format!("127.0.0.1:{}", plan.nodes[0].http);
    while started_at.elapsed() < HOME_LEADER_TIMEOUT {
        let (endpoint, json) = (endpoint.clone(), json.clone());
        let asked = tokio::task::spawn_blocking(move || {
            if !there {
                let (code, response) = post(
                    &endpoint,
                    "/v1/keyspaces",
                    &json,
                    &AdminCredentials::default(),
                    REQUEST_TIMEOUT,
                )?;
                if code != 200 {
                    bail!(response);
                }
            }
            let shown = get(&endpoint, "/v1/keyspaces", REQUEST_TIMEOUT)?;
            serde_json::from_str::<Vec<KeyspaceStatus>>(&shown).map_err(anyhow::Error::from)
        });
        match asked.await? {
            Ok(all) => {
                there = true;
                let shown = all.into_iter().find(|shown| shown.name == name);
                let leader = shown.and_then(|shown| shown.leader);
                let leader = plan.nodes.iter().find(|node| Some(node.node) == leader);
                if let Some(leader) = leader.filter(|leader| leader.region == region) {
                    return Ok(leader.clone());
                }
            }
            Err(error) => reason = format!("{error:#}"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(anyhow!(
        "the keyspace {name} has no leader in {region} after {HOME_LEADER_TIMEOUT:?}: {reason}"
    ))
}

/// Formats the results side by side, followed by commands to try next.
pub(super) fn report(plan: &DemoPlan, shared: &[RegionLatency], homes: &[HomeLatency], samples: usize) -> String {
    let mut table = Builder::default();
    table.push_record([
        "clients in",
        "one shared log\nwrite, ms",
        "keyspace at home\nwrite, ms",
        "keyspace at home\nread, ms",
    ]);
    for (home, shared) in homes.iter().zip(shared) {
        table.push_record([
            home.region.clone(),
            milliseconds(shared.write),
            milliseconds(home.write),
            milliseconds(home.read),
        ]);
    }
    let mut table = table.build();
    table.with(Style::sharp()).modify(Columns::new(1..), Alignment::right());
    let mut text = format!(
        "{table}\nMedians of {samples} requests or more, one at a time, through the etcd API.\n\nEach region has a port for its keyspace:\n"
    );
    for home in homes {
        if let Some(node) = plan.nodes.iter().find(|node| node.region == home.region) {
            text += &format!(
                "  etcdctl --endpoints 127.0.0.1:{} put greeting hello    # keyspace {}\n",
                node.home, home.keyspace
            );
        }
    }
    text
}
