//! Compares the planner's predictions with the measured latencies.

use std::fmt::Write;
use std::time::Duration;

use tabled::{builder::Builder, settings::Style};

use super::measure::Sample;
use super::plan::Plan;
use super::report::{Measured, cell, milliseconds};

/// A measurement matches its prediction if it differs by at most this much, or by at most 5 %.
const CLOSE: Duration = Duration::from_millis(1);

/// The latency of the same nodes without network delay, which is the time spent on CPU and disk.
#[derive(Copy, Clone, Debug)]
pub(super) struct Overhead {
    /// The write and read overhead at the leader.
    leader: [Duration; 2],
    /// The write and read overhead at any other node.
    others: [Duration; 2],
}

impl Overhead {
    /// Computes the overhead from measurements without network delay.
    pub(super) fn new(samples: &[Sample]) -> Self {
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
    fn with_distance(self, sample: &Sample) -> [Duration; 2] {
        let overhead = if sample.leads { self.leader } else { self.others };
        let [write, read] = sample.predicted;
        [write + overhead[0], read + overhead[1]]
    }
}

/// Formats a table with one row per quorum system and one column per client region.
pub(super) fn table(plan: &Plan, measured: &[Measured], overheads: &[Overhead], samples: usize) -> String {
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
            let predicted = overhead.with_distance(sample);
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
    measured.abs_diff(predicted) <= CLOSE.max(predicted / 20)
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
    fn processors_and_disks_are_counted_where_the_request_goes() {
        let ms = Duration::from_millis;
        let sample = |leads, write, read, predicted| Sample {
            leads,
            write: ms(write),
            read: ms(read),
            predicted: [ms(predicted); 2],
        };
        let overhead = Overhead::new(&[sample(true, 2, 1, 0), sample(false, 4, 3, 0)]);
        assert_eq!(overhead.with_distance(&sample(true, 0, 0, 70)), [ms(72), ms(71)]);
        assert_eq!(overhead.with_distance(&sample(false, 0, 0, 140)), [ms(144), ms(143)]);
        let alone = Overhead::new(&[sample(true, 2, 1, 0)]);
        assert_eq!(alone.with_distance(&sample(false, 0, 0, 70)), [ms(72), ms(71)]);
    }
}
