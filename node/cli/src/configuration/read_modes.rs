//! Compares local reads with reads at the leader, for `synod quorum plan` and `synod keyspace`.

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use quorum::local_reads::{LocalReadModel, MeanLatency, ReadModeComparison};
use serde_json::json;
use settings::parse_duration;
use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Style};

use super::describe::format_millis;
use crate::output::print_report;

/// The number of writes per second to assume if no rate was measured.
pub(crate) const DEFAULT_WRITE_RATE: f64 = 1.0;

/// The write options of a keyspace with local reads.
#[derive(Debug, Args)]
pub(crate) struct WriteOptions {
    /// Lets a write wait up to this long, so that writes become visible in batches and reads wait less often
    #[arg(long = "max-write-delay", value_name = "TIME", value_parser = parse_duration, requires = "everywhere")]
    pub(crate) write_within: Option<Duration>,
    /// The total write rate to assume in the prediction [default: the rate of the last minute; 1 for a new keyspace]
    #[arg(long, value_name = "N", value_parser = rate, requires = "everywhere")]
    pub(crate) writes_per_second: Option<f64>,
}

fn rate(text: &str) -> Result<f64> {
    let rate = text.parse().ok().filter(|rate| (0.0..=1e6).contains(rate));
    rate.context("expected a number from 0 to a million, such as 0.5")
}

/// Prints the latencies of both read modes as a step.
pub(crate) fn print(trades: &[ReadModeComparison], planned: &LocalReadModel) {
    let to_json = |latency: Option<MeanLatency>| {
        latency.map(|it| json!({ "read_ms": it.read as f64 / 1000.0, "write_ms": it.write as f64 / 1000.0 }))
    };
    let regions = trades.iter().map(|trade| {
        let (at_leader, local_reads) = (to_json(trade.at_leader), to_json(trade.everywhere));
        json!({ "region": trade.region, "at_leader": at_leader, "local_reads": local_reads })
    });
    let fields = json!({ "read_modes": Vec::from_iter(regions), "writes_per_second": write_rate(planned) });
    let summary = "the mean network latency of both read modes";
    print_report("info", &table(trades, planned), summary, fields);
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
    let rate = write_rate(planned);
    format!("{table}\nMean network latency, with writes at {rate}/s (--writes-per-second).")
}

fn write_rate(planned: &LocalReadModel) -> f64 {
    let rate = |every| (1e8 / every as f64).round() / 100.0;
    planned.write_every.map_or(0.0, rate)
}
