//! `synod demo --homes`: measures the keyspace `default` with local reads, first without writes and then with one write
//! per second in each region.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use base::random::{Random, random_u64};
use client::admin_http::{AdminCredentials, get, post};
use quorum::local_reads::{DEFAULT_MAX_ROUND_TRIP, LocalReadModel};
use serde_json::{Value, json};
use status::NodeStatus;
use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Style};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

use super::measure::{connect, demo_key, median, read, write};
use super::plan::{DemoPlan, PlannedNode, PlannedSystem};
use super::report::{SystemMeasurement, cell, to_millis};
use crate::keyspace::reads::request;

/// Timeout for the leader to grant read leases to all nodes.
const READ_MODE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval at which reads start, even if the previous read is still running. If each read waited for the previous
/// one, slow reads would be underrepresented.
const READ_INTERVAL: Duration = Duration::from_millis(20);
/// The duration of the read-only phase, in seconds.
const READ_ONLY_SECONDS: usize = 2;

/// The latencies of one region's clients, each as `[measured, predicted]`.
pub(super) struct LocalReadLatencies {
    /// The median read latency without concurrent writes.
    quiet_read: [Duration; 2],
    /// The mean latencies while all regions write.
    read: [Duration; 2],
    write: [Duration; 2],
}

/// Returns the measured latencies for programs.
pub(super) fn to_json(plan: &DemoPlan, everywhere: &[LocalReadLatencies]) -> Value {
    let regions = plan.regions.iter().zip(everywhere).map(|(region, one)| {
        let [quiet, read, write] = [one.quiet_read, one.read, one.write].map(|[measured, _]| to_millis(measured));
        json!({ "region": region, "quiet_read_ms": quiet, "read_ms": read, "write_ms": write })
    });
    json!({ "regions": Vec::from_iter(regions) })
}

/// Turns local reads on or off for `default`, and waits until the change has taken effect.
pub(super) async fn set_local_reads(leader: &PlannedNode, everywhere: bool) -> Result<()> {
    let endpoint = format!("127.0.0.1:{}", leader.http);
    let request = request("default", everywhere.then_some(Duration::ZERO), false);
    let json = serde_json::to_string(&request)?;
    let started_at = Instant::now();
    loop {
        let (endpoint, json) = (endpoint.clone(), json.clone());
        let asked = spawn_blocking(move || {
            let text = get(&endpoint, "/v1/status", READ_MODE_TIMEOUT)?;
            let status: NodeStatus = serde_json::from_str(&text)?;
            if status.reads.everywhere != everywhere {
                let (_, response) = post(
                    &endpoint,
                    "/v1/keyspaces",
                    &json,
                    &AdminCredentials::default(),
                    READ_MODE_TIMEOUT,
                )?;
                bail!(response);
            }
            let waiting = status.reads_everywhere().filter(|_| status.reads.lent_ms.is_none());
            waiting.map_or(Ok(()), |state| Err(anyhow!(state)))
        });
        match asked.await? {
            Err(reason) if started_at.elapsed() > READ_MODE_TIMEOUT => {
                bail!("cannot change the read mode of default: {reason:#}");
            }
            Err(_) => sleep(POLL_INTERVAL).await,
            Ok(()) => return Ok(()),
        }
    }
}

/// Measures all regions at once, with `writes` writes in each.
pub(super) async fn measure_regions(
    plan: &DemoPlan,
    system: &PlannedSystem,
    leader: &PlannedNode,
    writes: usize,
) -> Result<Vec<LocalReadLatencies>> {
    let nodes: Vec<&PlannedNode> = plan.regions.iter().map(|region| plan.nearest(region, leader)).collect();
    let quiet = load_all(&nodes, READ_ONLY_SECONDS, 0).await?;
    let busy = load_all(&nodes, writes, writes).await?;
    let micros = |span: Duration| span.as_micros() as u64;
    let way = |node: &PlannedNode| micros(plan.round_trip(leader, node));
    let commit = micros(plan.commit_cost(system, leader));
    let predict = |node, writes_per_second: usize| {
        let planned = LocalReadModel::new(writes_per_second as f64, Duration::ZERO, DEFAULT_MAX_ROUND_TRIP);
        planned.latency(way(node), commit, plan.nodes.iter().map(way))
    };
    let figures = nodes.iter().zip(quiet).zip(busy).map(|((node, mut quiet), busy)| {
        let predicted = predict(node, nodes.len());
        LocalReadLatencies {
            quiet_read: [median(&mut quiet.reads), Duration::from_micros(predict(node, 0).read)],
            read: [mean(&busy.reads), Duration::from_micros(predicted.read)],
            write: [mean(&busy.writes), Duration::from_micros(predicted.write)],
        }
    });
    Ok(figures.collect())
}

/// The measured request latencies at one node.
struct RequestLatencies {
    reads: Vec<Duration>,
    writes: Vec<Duration>,
}

async fn load_all(nodes: &[&PlannedNode], seconds: usize, writes: usize) -> Result<Vec<RequestLatencies>> {
    let length = Duration::from_secs(seconds as u64);
    let loads = nodes
        .iter()
        .map(|node| tokio::spawn(load((*node).clone(), length, writes)));
    let mut all = Vec::new();
    for load in loads.collect::<Vec<_>>() {
        all.push(load.await.context("a measurement failed")??);
    }
    Ok(all)
}

/// Reads continuously for `length`, and writes at random times.
async fn load(node: PlannedNode, length: Duration, writes: usize) -> Result<RequestLatencies> {
    let (client, key) = (connect(&node).await?, demo_key(&node));
    let (started_at, mut random) = (Instant::now(), Random::new(random_u64()));
    let mut writing = JoinSet::new();
    for _ in 0..writes {
        let moment = started_at + length.mul_f64(random.fraction());
        let (mut client, key) = (client.clone(), key.clone());
        writing.spawn(async move {
            sleep_until(moment).await;
            write(&mut client, &key).await
        });
    }
    let mut reading = JoinSet::new();
    let mut moment = started_at;
    while moment < started_at + length {
        let (mut client, key) = (client.clone(), key.clone());
        reading.spawn(async move { read(&mut client, &key).await });
        moment += READ_INTERVAL;
        sleep_until(moment).await;
    }
    Ok(RequestLatencies {
        reads: reading.join_all().await.into_iter().collect::<Result<_, _>>()?,
        writes: writing.join_all().await.into_iter().collect::<Result<_, _>>()?,
    })
}

fn mean(times: &[Duration]) -> Duration {
    times.iter().sum::<Duration>().div_f64(times.len().max(1) as f64)
}

/// Formats the table that compares reads at the leader with local reads.
pub(super) fn report(plan: &DemoPlan, at_leader: &SystemMeasurement, everywhere: &[LocalReadLatencies]) -> String {
    let mut table = Builder::default();
    table.push_record(
        ["one shared log, ms".to_owned()]
            .into_iter()
            .chain(plan.regions.clone()),
    );
    let mut row = |name: &str, times: Vec<[Duration; 2]>| {
        let cells = times.into_iter().map(|[measured, predicted]| cell(measured, predicted));
        table.push_record([name.to_owned()].into_iter().chain(cells));
    };
    let asking = at_leader.samples.iter();
    let of = |times: fn(&LocalReadLatencies) -> [Duration; 2]| everywhere.iter().map(times).collect();
    row(
        "read, at the leader",
        asking.clone().map(|one| [one.read, one.predicted[1]]).collect(),
    );
    row("read, local", of(|figures| figures.quiet_read));
    row("read, local, during writes", of(|figures| figures.read));
    row(
        "write, with reads at the leader",
        asking.map(|one| [one.write, one.predicted[0]]).collect(),
    );
    row("write, with local reads", of(|figures| figures.write));
    let mut table = table.build();
    table.with(Style::sharp()).modify(Columns::new(1..), Alignment::right());
    format!(
        "{table}\nPredictions are in brackets. During writes, each region writes once per second at random times; that row and the last \
         are means.\nTo enable local reads: synod keyspace reads default --local-reads --endpoints 127.0.0.1:{}\n",
        at_leader.leader.http
    )
}
