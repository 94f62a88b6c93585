//! Measures client latency in each region, through the etcd API of a node in that region.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};

use super::plan::{DemoPlan, PlannedNode, PlannedSystem};

/// The duration of the warm-up, which lets connections, caches and a newly elected leader settle.
const WARM_UP_DURATION: Duration = Duration::from_secs(1);
/// Fast requests are repeated for at least this long, so that noise does not distort the median.
const MIN_MEASUREMENT_DURATION: Duration = Duration::from_secs(1);
const VALUE_BYTES: usize = 256;

/// The latency of one region's clients.
#[derive(Clone, Debug)]
pub(super) struct RegionLatency {
    /// Whether the node that the clients connect to is the leader.
    pub(super) leads: bool,
    /// Median of the measured writes.
    pub(super) write: Duration,
    /// Median of the measured linearizable reads.
    pub(super) read: Duration,
    /// The predicted write and read latency, computed from the quorum system and the round-trip times.
    pub(super) predicted: [Duration; 2],
}

/// Measures the latency in all regions, concurrently or one after the other. `done` reports progress: it is called
/// after each of the first `samples` writes and reads in a region.
pub(super) async fn measure(
    plan: &DemoPlan,
    system: &PlannedSystem,
    leader: &PlannedNode,
    samples: usize,
    done: impl Fn() + Clone + Send + 'static,
) -> Result<Vec<RegionLatency>> {
    let at_once = if plan.sequential { 1 } else { plan.regions.len() };
    let turns = Arc::new(Semaphore::new(at_once));
    let mut running = JoinSet::new();
    for (position, region) in plan.regions.iter().cloned().enumerate() {
        let node = plan.nearest(&region, leader).clone();
        let predicted = [plan.request_cost(system, leader, &node); 2];
        let (leads, done, turns) = (node.node == leader.node, done.clone(), turns.clone());
        running.spawn(async move {
            let _turn = turns.acquire().await;
            let measured = measure_node(&node, samples, done).await;
            let (write, read) = measured.with_context(|| format!("node {} ({region})", node.node))?;
            anyhow::Ok((
                position,
                RegionLatency {
                    leads,
                    write,
                    read,
                    predicted,
                },
            ))
        });
    }
    let mut found = Vec::new();
    while let Some(result) = running.join_next().await {
        found.push(result.context("a measurement failed")??);
    }
    found.sort_by_key(|(position, _)| *position);
    Ok(found.into_iter().map(|(_, sample)| sample).collect())
}

/// Returns how many times `measure` calls its progress callback for one region.
pub(super) fn requests_per_region(samples: usize) -> usize {
    2 * samples
}

/// Returns the median write and read latency at `node`.
pub(super) async fn measure_node(node: &PlannedNode, samples: usize, done: impl Fn()) -> Result<(Duration, Duration)> {
    let (mut client, key) = (connect(node).await?, demo_key(node));
    let started_at = Instant::now();
    while started_at.elapsed() < WARM_UP_DURATION {
        write(&mut client, &key).await?;
        read(&mut client, &key).await?;
    }
    let mut writes = LatencySamples::new(samples);
    while writes.needs_more() {
        if writes.record(write(&mut client, &key).await?) {
            done();
        }
    }
    let mut reads = LatencySamples::new(samples);
    while reads.needs_more() {
        if reads.record(read(&mut client, &key).await?) {
            done();
        }
    }
    Ok((median(&mut writes.list), median(&mut reads.list)))
}

pub(super) async fn connect(node: &PlannedNode) -> Result<KvClient<Channel>> {
    let endpoint = format!("http://127.0.0.1:{}", node.clients);
    let channel = Endpoint::from_shared(endpoint.clone())?.connect().await;
    Ok(KvClient::new(
        channel.with_context(|| format!("cannot connect to {endpoint}"))?,
    ))
}

/// Returns the key that the clients of `node` read and write.
pub(super) fn demo_key(node: &PlannedNode) -> String {
    format!("demo/{}", node.region)
}

/// Collects request latencies until there are enough.
struct LatencySamples {
    list: Vec<Duration>,
    wanted: usize,
    started_at: Instant,
}

impl LatencySamples {
    fn new(wanted: usize) -> LatencySamples {
        LatencySamples {
            list: Vec::new(),
            wanted,
            started_at: Instant::now(),
        }
    }

    /// Records a latency. Returns false for an extra sample, which is taken only to reach the minimum measurement
    /// duration.
    fn record(&mut self, time: Duration) -> bool {
        self.list.push(time);
        self.list.len() <= self.wanted
    }

    fn needs_more(&self) -> bool {
        self.list.len() < self.wanted || self.started_at.elapsed() < MIN_MEASUREMENT_DURATION
    }
}

pub(super) async fn write(client: &mut KvClient<Channel>, key: &str) -> Result<Duration> {
    let put = PutRequest {
        key: key.to_owned().into(),
        value: vec![b'x'; VALUE_BYTES].into(),
        ..PutRequest::default()
    };
    let start = Instant::now();
    let response = client.put(put).await;
    let took = start.elapsed();
    response.map_err(|status| anyhow!("a write failed: {}", status.message()))?;
    Ok(took)
}

pub(super) async fn read(client: &mut KvClient<Channel>, key: &str) -> Result<Duration> {
    let range = RangeRequest {
        key: key.to_owned().into(),
        ..RangeRequest::default()
    };
    let start = Instant::now();
    let response = client.range(range).await;
    let took = start.elapsed();
    let response = response.map_err(|status| anyhow!("a read failed: {}", status.message()))?;
    match response.get_ref().kvs.first() {
        Some(kv) if kv.value.len() == VALUE_BYTES => Ok(took),
        _ => Err(anyhow!("a read did not see the value written to {key}")),
    }
}

pub(super) fn median(times: &mut [Duration]) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle() {
        let ms = Duration::from_millis;
        assert_eq!(median(&mut [ms(9), ms(1), ms(5)]), ms(5));
        assert_eq!(median(&mut []), Duration::ZERO);
    }
}
