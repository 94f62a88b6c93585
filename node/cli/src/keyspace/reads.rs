//! `synod keyspace reads`. Other commands reuse its write options and its latency table.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use client::survey::reads::{trade_offs, writes_per_second};
use quorum::local_reads::{LocalReadModel, MeanLatency, ReadModeComparison};
use server::http::keyspaces::KeyspaceRequest;
use settings::parse_duration;
use status::{NoReadLeaseReason, NodeStatus};
use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Style};

use super::AdminTarget;
use super::admin_client::KeyspaceClient;
use crate::output::print_step;
use crate::quorum::comparison::format_millis;

/// The number of writes per second to assume if no rate was measured.
pub(crate) const DEFAULT_WRITE_RATE: f64 = 1.0;

/// How long the command waits for the leader to apply a change of the read mode.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How often the command checks whether the change has been applied.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(after_help = "\
Without --local or --at-leader, the command compares both read modes and changes nothing. Reads are linearizable in \
both modes.

Examples:
  synod keyspace reads default
  synod keyspace reads flags --local
  synod keyspace reads services --local --max-write-delay 1s --dry-run
  synod keyspace reads flags --at-leader")]
pub(super) struct ReadsArgs {
    /// The keyspace; may be `default`
    name: String,
    /// Lets every node serve reads locally; each write then waits about one round trip to the farthest node
    #[arg(long = "local", alias = "everywhere")]
    everywhere: bool,
    /// Lets every node confirm reads with the leader, which is the default for a new keyspace
    #[arg(long, conflicts_with = "everywhere")]
    at_leader: bool,
    #[command(flatten)]
    writes: WriteOptions,
    /// Shows the effect on read and write latency, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminTarget,
}

/// The write options of a keyspace with local reads.
#[derive(Debug, Args)]
pub(crate) struct WriteOptions {
    /// Lets a write wait up to this long, so that writes become visible in batches and reads wait less often
    #[arg(long = "max-write-delay", alias = "write-within", value_name = "TIME", value_parser = parse_duration, requires = "everywhere")]
    pub(crate) write_within: Option<Duration>,
    /// The total write rate to assume in the prediction [default: the rate of the last minute; 1 for a new keyspace]
    #[arg(long, value_name = "N", value_parser = rate, requires = "everywhere")]
    pub(crate) writes_per_second: Option<f64>,
}

fn rate(text: &str) -> Result<f64> {
    let rate = text.parse().ok().filter(|rate| (0.0..=1e6).contains(rate));
    rate.context("expected a number from 0 to a million, such as 0.5")
}

impl ReadsArgs {
    pub(super) fn run(&self) -> Result<()> {
        let (name, nodes) = (self.name.as_str(), self.admin.nodes());
        let write_within = self.everywhere.then(|| self.writes.write_within.unwrap_or_default());
        let changes = self.everywhere || self.at_leader;
        if changes {
            // Validate first, so that a rejection is reported with the node's own message.
            nodes.send(&request(name, write_within, true))?;
        }
        let live = nodes.live(name)?;
        let status = live.most_current();
        let counted = || writes_per_second(&live, nodes.admin.timeout);
        let rate = self
            .writes
            .writes_per_second
            .or_else(counted)
            .unwrap_or(DEFAULT_WRITE_RATE);
        let planned = status.reads.planned(rate, write_within);
        if let Some(trades) = trade_offs(status, &planned, &live.round_trips()) {
            print_step("info", &table(&trades, &planned));
        }
        if changes && !self.dry_run {
            return set_read_mode(&nodes, name, write_within);
        }
        print_step("done", &describe_read_mode(name, status));
        Ok(())
    }
}

pub(crate) fn request(name: &str, write_within: Option<Duration>, dry_run: bool) -> KeyspaceRequest {
    KeyspaceRequest::Reads {
        name: name.to_owned(),
        everywhere: write_within.is_some(),
        write_within_ms: write_within.map_or(0, |wait| u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)),
        dry_run,
    }
}

/// Enables local reads if `write_within` is set, and otherwise reads at the leader. Waits until the leader has applied
/// the change, and prints the resulting read mode.
pub(super) fn set_read_mode(nodes: &KeyspaceClient<'_>, name: &str, write_within: Option<Duration>) -> Result<()> {
    nodes.send(&request(name, write_within, false))?;
    let is_settled = |status: &NodeStatus| {
        let reads = &status.reads;
        let current = reads.everywhere.then_some(u128::from(reads.write_within_ms));
        current == write_within.map(|wait| wait.as_millis())
            && reads.asking.values().all(|why| *why != NoReadLeaseReason::NoLease)
    };
    let started_at = Instant::now();
    loop {
        let live = nodes.live(name)?;
        let status = live.most_current();
        if is_settled(status) || started_at.elapsed() > APPLY_TIMEOUT {
            print_step("done", &describe_read_mode(name, status));
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn describe_read_mode(name: &str, status: &NodeStatus) -> String {
    let mode = status.reads_everywhere();
    format!("{name} is read {}", mode.as_deref().unwrap_or("at its leader"))
}

/// Formats the latencies of both read modes side by side.
pub(crate) fn table(trades: &[ReadModeComparison], planned: &LocalReadModel) -> String {
    let mut table = Builder::default();
    table.push_record([
        "clients in",
        "read\nat the leader",
        "read\nlocally",
        "write, if read\nat the leader",
        "write, if read\nlocally",
    ]);
    for trade in trades {
        let both = |wait: fn(MeanLatency) -> u64| {
            [trade.at_leader, trade.everywhere]
                .map(|waits| waits.map_or("not known".to_owned(), |waits| format_millis(wait(waits))))
        };
        let cells = [both(|waits| waits.read), both(|waits| waits.write)];
        table.push_record([trade.region.clone()].into_iter().chain(cells.concat()));
    }
    let mut table = table.build();
    table.with(Style::sharp()).modify(Columns::new(1..), Alignment::right());
    let rate = planned
        .write_every
        .map_or(0.0, |every| (1e8 / every as f64).round() / 100.0);
    format!("{table}\nMean network latency, with writes at {rate}/s (--writes-per-second).")
}
