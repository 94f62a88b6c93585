//! Formats measured and predicted latencies.

use std::{fmt::Write, time::Duration};

use serde_json::{Value, json};
use tabled::{
    builder::Builder,
    settings::{Alignment, Style, object::Columns},
};

use super::{
    measure::RegionLatency,
    plan::{DemoPlan, PlannedNode},
    trade_off::given_up,
};

/// The length of the longest quorum system that is written in the header of a column.
const MAX_HEADER_CHARS: usize = 32;
/// The name for a longer one.
const CUSTOM: &str = "custom";

/// The measurements for one quorum system.
#[derive(Debug)]
pub(super) struct SystemMeasurement {
    pub(super) system: String,
    pub(super) leader: PlannedNode,
    pub(super) samples: Vec<RegionLatency>,
}

impl SystemMeasurement {
    /// Returns the system without its list of weights, or a placeholder if it is too long for a column.
    fn short_name(&self) -> &str {
        match self.system.split_once(" of ") {
            Some((name, _)) if name.starts_with("weighted") => name,
            _ if self.system.chars().count() > MAX_HEADER_CHARS => CUSTOM,
            _ => &self.system,
        }
    }
}

/// Returns the measurements for programs.
pub(super) fn to_json(plan: &DemoPlan, measured: &[SystemMeasurement]) -> Value {
    let systems = measured.iter().map(|one| {
        let regions = plan.regions.iter().zip(&one.samples).map(|(region, sample)| {
            json!({
                "region": region,
                "write_ms": to_millis(sample.write),
                "read_ms": to_millis(sample.read),
                "predicted_write_ms": to_millis(sample.predicted[0]),
                "predicted_read_ms": to_millis(sample.predicted[1]),
            })
        });
        json!({ "system": one.system, "leader": one.leader.name, "regions": Vec::from_iter(regions) })
    });
    json!({ "systems": Vec::from_iter(systems) })
}

pub(super) fn node_to_json(node: &PlannedNode) -> Value {
    json!({
        "name": node.name,
        "region": node.region,
        "client_endpoint": format!("127.0.0.1:{}", node.clients),
        "admin_endpoint": format!("127.0.0.1:{}", node.http),
    })
}

pub(super) fn to_millis(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1000.0
}

/// Formats a table of all quorum systems side by side, followed by a summary.
pub(super) fn report(plan: &DemoPlan, measured: &[SystemMeasurement], samples: usize) -> String {
    let mut builder = Builder::default();
    let mut header = vec!["clients in".to_owned()];
    for one in measured {
        for what in ["write", "read"] {
            header.push(format!("{}\n{what}, ms", one.short_name()));
        }
    }
    builder.push_record(header);
    for (at, region) in plan.regions.iter().enumerate() {
        let mut row = vec![region.clone()];
        if measured.iter().any(|one| one.samples[at].leads) {
            row[0].push_str(" (leader)");
        }
        for sample in measured.iter().map(|one| &one.samples[at]) {
            let [write, read] = sample.predicted;
            row.extend([cell(sample.write, write), cell(sample.read, read)]);
        }
        builder.push_record(row);
    }
    let mut table = builder.build();
    table.with(Style::sharp()).modify(Columns::new(1..), Alignment::right());

    let mut text = format!("{table}\n");
    let network = if plan.table.is_some() {
        "round trips between regions"
    } else {
        "no delay between regions"
    };
    writeln!(
        text,
        "Medians of {samples} requests or more, one at a time, through the etcd API; {network}."
    )
    .expect("writing to a String cannot fail");
    text.push_str(
        "Predictions in brackets count network delay only. A write travels to the leader, on to a phase 2 quorum, and from there to \
         the client's node; a read takes the same route in reverse.\n",
    );
    for one in measured {
        if one.short_name() == CUSTOM {
            writeln!(text, "The {CUSTOM} system is '{}'.", one.system).expect("writing to a String cannot fail");
        } else if one.short_name() != one.system {
            writeln!(
                text,
                "The whole system is '{}': the votes needed to elect/commit, then each node, as NODE=VOTES if it has several.",
                one.system
            )
            .expect("writing to a String cannot fail");
        }
        if one.leader.region != plan.regions[0] {
            writeln!(
                text,
                "Under {} the leader is node {} in {}.",
                one.system, one.leader.node, one.leader.region
            )
            .expect("writing to a String cannot fail");
        }
    }
    if let [before, after] = measured {
        let (slow, fast) = (leader_write_latency(before), leader_write_latency(after));
        if let Some((slow, fast)) = slow.zip(fast)
            && fast < slow
        {
            writeln!(
                text,
                "Writes in the leader's region: {} ms under {}, {} ms under {}: {:.0} times as fast.",
                milliseconds(slow),
                before.short_name(),
                milliseconds(fast),
                after.short_name(),
                slow.as_secs_f64() / fast.as_secs_f64(),
            )
            .expect("writing to a String cannot fail");
        }
    }
    text + &trade_off(plan, measured)
}

/// Lists what the second of two quorum systems gives up. The text is empty if there is nothing to list.
fn trade_off(plan: &DemoPlan, measured: &[SystemMeasurement]) -> String {
    let ([first, second], [before, after]) = (&plan.systems[..], measured) else {
        return String::new();
    };
    let sentences = given_up(&first.configuration, &second.configuration, &after.leader.region);
    if sentences.is_empty() {
        return String::new();
    }
    let (before, after) = (before.short_name(), after.short_name());
    format!(
        "Compared with {before}, {after} gives up:\n  - {}\n",
        sentences.join("\n  - ")
    )
}

/// Returns the write latency in the leader's region.
fn leader_write_latency(measured: &SystemMeasurement) -> Option<Duration> {
    measured
        .samples
        .iter()
        .find(|sample| sample.leads)
        .map(|sample| sample.write)
}

/// Formats a median, followed by its prediction in brackets.
pub(super) fn cell(median: Duration, predicted: Duration) -> String {
    format!("{} ({})", milliseconds(median), milliseconds(predicted))
}

pub(super) fn milliseconds(time: Duration) -> String {
    format!("{:.1}", time.as_secs_f64() * 1e3)
}

/// Returns commands that the user can try against the running cluster.
pub(super) fn usage_hints(plan: &DemoPlan, leader: &PlannedNode) -> String {
    let mut text = String::from("The cluster stays up until Ctrl-C. Try, from the point of view of each region:\n");
    for region in &plan.regions {
        let node = plan.nearest(region, leader);
        writeln!(
            text,
            "  etcdctl --endpoints 127.0.0.1:{} put greeting hello    # {region}",
            node.clients
        )
        .expect("writing to a String cannot fail");
    }
    let endpoints: Vec<String> = plan
        .nodes
        .iter()
        .map(|node| format!("127.0.0.1:{}", node.http))
        .collect();
    writeln!(text, "  synod status --endpoints {}", endpoints.join(",")).expect("writing to a String cannot fail");
    writeln!(text, "or open http://127.0.0.1:{}/ in a browser.", leader.http).expect("writing to a String cannot fail");
    text
}
