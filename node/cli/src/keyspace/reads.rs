//! `synod keyspace reads`. Other commands reuse its write options and its latency table.

use std::time::{Duration, Instant};

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::Result;
use clap::Args;
use client::survey::reads::{trade_offs, writes_per_second};
use status::{NoReadLeaseReason, NodeStatus};

use crate::configuration::read_modes::{self, DEFAULT_WRITE_RATE, WriteOptions};
use crate::keyspace_client::{AdminTarget, KeyspaceClient};
use crate::output::print_step;

/// How long the command waits for the leader to apply a change of the read mode.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How often the command checks whether the change has been applied.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(after_help = "\
Without --local-reads or --at-leader, the command compares both read modes and changes nothing. Reads are \
linearizable in both modes.

Examples:
  synod keyspace reads default
  synod keyspace reads flags --local-reads
  synod keyspace reads services --local-reads --max-write-delay 1s --dry-run
  synod keyspace reads flags --at-leader")]
pub(super) struct ReadsArgs {
    /// The keyspace; may be `default`
    name: String,
    /// Lets every node serve reads locally; each write then waits about one round trip to the farthest node
    #[arg(long = "local-reads")]
    everywhere: bool,
    /// Lets every node confirm reads with the leader, which is the default for a new keyspace
    #[arg(long, conflicts_with_all = ["everywhere", "write_within", "writes_per_second"])]
    at_leader: bool,
    #[command(flatten)]
    writes: WriteOptions,
    /// Shows the effect on read and write latency, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminTarget,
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
            read_modes::print(&trades, &planned);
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
