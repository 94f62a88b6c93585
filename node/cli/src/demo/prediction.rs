//! Compares the planner's predictions with the measured latencies.

use std::fmt::Write;
use std::time::Duration;

use tabled::{builder::Builder, settings::Style};

use super::measure::RegionLatency;
use super::plan::DemoPlan;
use super::report::{SystemMeasurement, cell, milliseconds};

/// A measurement matches its prediction if it differs by at most this much, or by at most 5 %.
const PREDICTION_TOLERANCE: Duration = Duration::from_millis(1);

/// The latency of the same nodes without network delay, which is the time spent on CPU and disk.
#[derive(Copy, Clone, Debug)]
pub(super) struct LocalOverhead {
    /// The write and read overhead at the leader.
    leader: [Duration; 2],
    /// The write and read overhead at any other node.
    others: [Duration; 2],
}

impl LocalOverhead {
    /// Computes the overhead from measurements that were taken without network delay.
    pub(super) fn new(samples: &[RegionLatency]) -> Self {
        let of = |leads: bool| {
            let sample = samples.iter().find(|sample| sample.leads == leads);
            sample.map(|sample| [sample.write, sample.read])
        };
        let [leader, others] = [of(true), of(false)];
        Self {
            leader: leader.or(others).unwrap_or_default(),
            others: others.or(leader).unwrap_or_default(),
        }
    }

    /// Returns the predicted write and read latency, including this overhead.
    fn predict(self, sample: &RegionLatency) -> [Duration; 2] {
        let overhead = if sample.leads { self.leader } else { self.others };
        let [write, read] = sample.predicted;
        [write + overhead[0], read + overhead[1]]
    }
}

/// Formats a table with one row per quorum system and one column per client region.
pub(super) fn table(
    plan: &DemoPlan,
    measured: &[SystemMeasurement],
    overheads: &[LocalOverhead],
    samples: usize,
) -> String {
    let mut table = Builder::default();
    let clients = plan.regions.iter().map(|region| format!("clients in\n{region}"));
    table.push_record(
        ["quorum system", "leader in", "without\ndelay"]
            .map(str::to_owned)
            .into_iter()
            .chain(clients),
    );
    let mut off = Vec::new();
    let mut medians = 0;
    for (one, overhead) in measured.iter().zip(overheads) {
        let [write, read] = overhead.leader.map(milliseconds);
        let mut row = vec![
            one.system.clone(),
            one.leader.region.clone(),
            format!("{write}, {read}"),
        ];
        for (region, sample) in plan.regions.iter().zip(&one.samples) {
            let predicted = overhead.predict(sample);
            let pairs = [
                ("write", sample.write, predicted[0]),
                ("read", sample.read, predicted[1]),
            ];
            row.push(pairs.map(|(_, median, predicted)| cell(median, predicted)).join(", "));
            for (kind, median, predicted) in pairs {
                medians += 1;
                if !is_close(median, predicted) {
                    off.push(format!(
                        "a {kind} from {region} under {}, led from {}",
                        one.system, one.leader.region
                    ));
                }
            }
        }
        table.push_record(row);
    }
    let mut text = format!("{}\n", table.build().with(Style::sharp()));
    // Writing to a `String` cannot fail.
    let _ = writeln!(
        text,
        "Write and read latency in ms. The prediction in brackets is the network delay plus the latency of the same nodes without delay \
         (shown: at the leader). Medians of {samples} requests or more, one at a time, through the etcd API."
    );
    let _ = match off.len() {
        0 => writeln!(text, "All {medians} medians are within 5 % or 1 ms of the prediction."),
        beyond => writeln!(
            text,
            "{beyond} of {medians} medians are off by more than 5 % and 1 ms: {}.",
            off.join("; ")
        ),
    };
    text
}

fn is_close(measured: Duration, predicted: Duration) -> bool {
    measured.abs_diff(predicted) <= PREDICTION_TOLERANCE.max(predicted / 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_is_a_millisecond_or_a_twentieth() {
        let micros = Duration::from_micros;
        for (measured, predicted, close) in [
            (1_300, 300, true),
            (1_301, 300, false),
            (105_000, 100_000, true),
            (94_900, 100_000, false),
        ] {
            assert_eq!(
                is_close(micros(measured), micros(predicted)),
                close,
                "{measured} for {predicted}"
            );
        }
    }
    #[test]
    fn overhead_is_that_of_the_node_that_gets_the_request() {
        let ms = Duration::from_millis;
        let sample = |leads, write, read, predicted| RegionLatency {
            leads,
            write: ms(write),
            read: ms(read),
            predicted: [ms(predicted); 2],
        };
        let overhead = LocalOverhead::new(&[sample(true, 2, 1, 0), sample(false, 4, 3, 0)]);
        assert_eq!(overhead.predict(&sample(true, 0, 0, 70)), [ms(72), ms(71)]);
        assert_eq!(overhead.predict(&sample(false, 0, 0, 140)), [ms(144), ms(143)]);
        let alone = LocalOverhead::new(&[sample(true, 2, 1, 0)]);
        assert_eq!(alone.predict(&sample(false, 0, 0, 70)), [ms(72), ms(71)]);
    }
}
