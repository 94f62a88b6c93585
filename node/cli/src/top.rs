//! `synod top`: the traffic of a keyspace by client and by prefix, and the causes of slow writes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use admin_api::usage::{ClientRow, MAX_DURATION_MS, Row, Traffic, TrafficQuery, TrafficReport};
use anyhow::{Result, ensure};
use base::format::pluralize;
use clap::{Args, ValueEnum};
use client::admin::AdminClient;
use client::admin_http::{AdminCredentials, keyspace_of};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use serde::Serialize;
use settings::keyspace::DEFAULT;
use status::slow_writes::{DEFAULT_AGE_SECONDS, MAX_AGE_SECONDS, SlowWritesReport};

use crate::output::{exit_code, is_json, print_result};
use crate::prefix_table::{PrefixOptions, format_bytes, format_table, prefix_label};
use crate::slow_writes;

/// The duration of a sample without `--duration`.
const DEFAULT_DURATION: Duration = Duration::from_secs(3);

/// Moves the cursor to the top left corner, and clears the terminal.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Shows the requests, bytes, errors and watches of a keyspace, by client and by prefix
///
/// All replicas count their traffic while the command runs. In a terminal, the tables are refreshed every three seconds
/// until Ctrl-C. Otherwise, and with --duration, the command prints one sample. It needs the same access as a
/// snapshot of the keyspace: the role `backup`.
///
/// A last table groups the keyspace's recent slow writes by cause. --slow explains them, and needs no role.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod top
  synod top --keyspace orders --duration 10s -o json
  synod top --prefix /registry/pods/ --sort requests
  synod top --slow --since 1m

Exit codes: 0 at least one node has reported; 1 none has; 2 invalid usage.")]
pub(super) struct Arguments {
    /// Takes one sample of this duration, and exits
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    duration: Option<Duration>,
    /// The column by which rows are sorted
    #[arg(long, value_enum, default_value = "bytes")]
    sort: SortColumn,
    /// Shows only the recent slow writes by cause, with the stages of a typical one, and exits. It covers all keyspaces
    /// unless one is named
    #[arg(long, conflicts_with_all = ["duration", "sort", "prefix", "depth", "limit"])]
    slow: bool,
    /// How far back slow writes are included, at most 1h [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = parse_since)]
    since: Option<Duration>,
    #[command(flatten)]
    options: PrefixOptions,
    #[command(flatten)]
    nodes: KeyspaceEndpoints,
    #[command(flatten)]
    credentials: AdminCredentials,
}

#[derive(Copy, Clone, Debug, ValueEnum)]
enum SortColumn {
    Bytes,
    Requests,
    Errors,
    Watches,
}

/// The sum of the nodes' samples.
#[derive(Serialize)]
struct TopOutput {
    keyspace: String,
    /// Whether only the requests within `--prefix` are counted.
    #[serde(skip)]
    is_filtered: bool,
    seconds: f64,
    /// The names of the nodes that were sampled.
    nodes: Vec<String>,
    missing: Vec<MissingNode>,
    #[serde(flatten)]
    report: TrafficReport,
    /// `None` if no node reports them.
    slow_writes: Option<SlowWritesReport>,
}

#[derive(Serialize)]
struct MissingNode {
    node: String,
    reason: String,
}

fn parse_duration(text: &str) -> Result<Duration> {
    let duration = settings::parse_duration(text)?;
    let is_valid = (1..=u128::from(MAX_DURATION_MS)).contains(&duration.as_millis());
    ensure!(is_valid, "it must be between 1ms and 1h");
    Ok(duration)
}

fn parse_since(text: &str) -> Result<Duration> {
    let duration = settings::parse_duration(text)?;
    let is_valid = (Duration::from_secs(1)..=Duration::from_secs(MAX_AGE_SECONDS)).contains(&duration);
    ensure!(is_valid, "it must be between 1s and 1h");
    Ok(duration)
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    exit_code("top", arguments.run())
}

impl Arguments {
    fn run(&self) -> Result<()> {
        if self.slow {
            let keyspace = self.nodes.named_keyspace();
            if keyspace.is_some() {
                // This fails if there is no such keyspace, which would have no slow writes either.
                ClusterStatus::fetch(&self.nodes)?;
            }
            let report = slow_writes::fetch_report(&self.nodes, keyspace, self.since())?;
            print_result(slow_writes::format_details(&report), &report);
            return Ok(());
        }
        if self.duration.is_some() || is_json() || !std::io::stdout().is_terminal() {
            let output = self.sample()?;
            print_result(output.format(), &output);
            return Ok(());
        }
        println!("sampling for {DEFAULT_DURATION:?}");
        loop {
            let text = self.sample()?.format();
            base::output::write_stdout_unescaped(CLEAR_SCREEN);
            print!("{text}");
        }
    }

    fn since(&self) -> Duration {
        self.since.unwrap_or(Duration::from_secs(DEFAULT_AGE_SECONDS))
    }

    /// Returns the slow writes of the sampled keyspace. The traffic is shown even without them.
    fn slow_writes(&self, live: &ClusterStatus, keyspace: &str) -> Option<SlowWritesReport> {
        let mut responding = Endpoints::clone(&self.nodes);
        responding.endpoints = live.nodes.iter().map(|(endpoint, _)| endpoint.clone()).collect();
        slow_writes::fetch_report(&responding, Some(keyspace), self.since()).ok()
    }

    /// Samples all replicas at the same time.
    fn sample(&self) -> Result<TopOutput> {
        let live = ClusterStatus::fetch_all(&self.nodes)?;
        // Two endpoints may lead to the same node, which must count once.
        let replicas = live.nodes.iter().map(|(at, status)| (status.node, (at, &status.name)));
        let replicas = BTreeMap::from_iter(replicas);
        let duration = self.duration.unwrap_or(DEFAULT_DURATION);
        let query = TrafficQuery {
            prefix: self.options.prefix.clone(),
            depth: self.options.depth,
            duration_ms: duration.as_millis() as u64,
        };
        let client = AdminClient::new(&self.nodes, &self.credentials);
        let keyspace = keyspace_of(&live.nodes[0].0).unwrap_or(DEFAULT);
        let (slow_writes, results) = std::thread::scope(|scope| {
            let threads = replicas.values().map(|(endpoint, _)| {
                let (client, query) = (&client, &query);
                scope.spawn(move || client.sample_traffic(endpoint, query))
            });
            let threads = Vec::from_iter(threads).into_iter();
            let results = threads.map(|thread| thread.join().expect("a request does not panic"));
            (self.slow_writes(&live, keyspace), Vec::from_iter(results))
        });
        let (mut nodes, mut missing, mut reports) = (Vec::new(), Vec::new(), Vec::new());
        for ((_, name), result) in replicas.into_values().zip(results) {
            match result {
                Ok(report) => {
                    nodes.push(name.clone());
                    reports.push(report);
                }
                Err(error) => missing.push(MissingNode {
                    node: name.clone(),
                    reason: error.to_string(),
                }),
            }
        }
        let reasons = Vec::from_iter(missing.iter().map(|missing| missing.reason.as_str()));
        ensure!(!nodes.is_empty(), "no node could be sampled: {}", reasons.join("; "));
        missing.extend(live.missing_members().iter().map(|member| MissingNode {
            node: member.name.clone(),
            reason: "it does not respond, or its admin port is not among --endpoints".to_owned(),
        }));
        Ok(TopOutput {
            is_filtered: !query.prefix.is_empty(),
            keyspace: keyspace.to_owned(),
            seconds: duration.as_secs_f64(),
            nodes,
            missing,
            report: self.merge(reports),
            slow_writes,
        })
    }

    fn merge(&self, reports: Vec<TrafficReport>) -> TrafficReport {
        let mut sum = TrafficReport::default();
        let (mut clients, mut prefixes) = (BTreeMap::new(), BTreeMap::new());
        for report in reports {
            sum.total += report.total;
            sum.truncated |= report.truncated;
            for row in report.clients {
                *clients.entry((row.name, row.address)).or_default() += row.counts;
            }
            for row in report.prefixes {
                *prefixes.entry(row.name).or_default() += row.counts;
            }
        }
        let (clients, prefixes) = (self.busiest(clients), self.busiest(prefixes));
        sum.clients = Vec::from_iter(clients.map(|((name, address), counts)| ClientRow { name, address, counts }));
        sum.prefixes = Vec::from_iter(prefixes.map(|(name, counts)| Row { name, counts }));
        sum
    }

    fn busiest<K>(&self, rows: BTreeMap<K, Traffic>) -> impl Iterator<Item = (K, Traffic)> {
        let mut rows = Vec::from_iter(rows);
        rows.sort_by_key(|(_, row)| {
            let first = match self.sort {
                SortColumn::Bytes => row.bytes(),
                SortColumn::Requests => row.requests,
                SortColumn::Errors => row.errors,
                SortColumn::Watches => row.watches,
            };
            Reverse((first, row.bytes(), row.requests, row.watches))
        });
        rows.into_iter().take(self.options.limit.into())
    }
}

impl TopOutput {
    fn format(&self) -> String {
        let report = &self.report;
        let [requests, errors, received, sent, watches, _] = self.cells(&report.total, "");
        let mut text = format!(
            "{}, {} s on {}: {requests} requests/s, {errors} errors/s, {received}/s in, {sent}/s out, \
             {watches} watches\n",
            self.keyspace,
            self.seconds,
            pluralize(self.nodes.len() as u64, "node"),
        );
        for MissingNode { node, reason } in &self.missing {
            text += &format!("WARNING: {node} is not included: {reason}\n");
        }
        if report.truncated {
            text += "WARNING: there are too many clients or prefixes to count each, so the rows are lower bounds\n";
        }
        if self.is_filtered {
            text += "Ranges and watches that begin before the prefix are not counted, even if they cover it.\n";
        }
        let header = |name| ["requests/s", "errors/s", "in/s", "out/s", "watches", name];
        let clients = report.clients.iter().map(|row| {
            let (name, address) = (row.name.as_deref(), row.address.as_deref());
            let label = format!(
                "{} at {}",
                name.unwrap_or("anonymous"),
                address.unwrap_or("the console")
            );
            self.cells(&row.counts, &label)
        });
        let prefixes = report.prefixes.iter();
        let prefixes = prefixes.map(|row| self.cells(&row.counts, prefix_label(&row.name)));
        let (clients, prefixes) = (
            format_table(header("client"), clients),
            format_table(header("prefix"), prefixes),
        );
        let slow_writes = self.slow_writes.as_ref().filter(|report| !report.causes.is_empty());
        let causes = slow_writes.map(|report| format!("\n{}", slow_writes::format_causes(report)));
        format!("{text}\n{clients}\n{prefixes}{}", causes.unwrap_or_default())
    }

    fn cells(&self, traffic: &Traffic, name: &str) -> [String; 6] {
        let rate = |count: u64| count as f64 / self.seconds;
        [
            format!("{:.1}", rate(traffic.requests)),
            format!("{:.1}", rate(traffic.errors)),
            format_bytes(rate(traffic.received_bytes) as u64),
            format_bytes(rate(traffic.sent_bytes) as u64),
            traffic.watches.to_string(),
            name.to_owned(),
        ]
    }
}
