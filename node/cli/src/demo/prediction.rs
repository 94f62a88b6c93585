//! The planner's predictions, beside the latencies of real nodes.

use std::fmt::Write;
use std::time::Duration;

use tabled::{builder::Builder, settings::Style};

use super::measure::Sample;
use super::plan::Plan;
use super::report::{Measured, cell, milliseconds};

/// A difference up to this, or up to 5 %, counts as predicted.
const CLOSE: Duration = Duration::from_millis(1);

/// The latency of the same nodes without delay between them: the part of processors and disks.
#[derive(Copy, Clone, Debug)]
pub(super) struct Overhead {
    /// For a write and a read at the leader.
    leader: [Duration; 2],
    /// For a write and a read at another node.
    others: [Duration; 2],
}

impl Overhead {
    /// From measurements without distance.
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

    /// A write and a read, predicted.
    fn with_distance(self, sample: &Sample) -> [Duration; 2] {
        let overhead = if sample.leads { self.leader } else { self.others };
        let [write, read] = sample.predicted;
        [write + overhead[0], read + overhead[1]]
    }
}

/// A row for each system, a column for the clients of each region.
pub(super) fn table(plan: &Plan, measured: &[Measured], overheads: &[Overhead], samples: usize) -> String {
    let mut table = Builder::default();
    let clients = plan.regions.iter().map(|region| format!("clients in\n{region}"));
    table.push_record(
        ["quorum system", "leader in", "without\ndistance"]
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
    // Writing to a string does not fail.
    let _ = writeln!(
        text,
        "Milliseconds of a write and a read, in brackets the prediction: the distance, and the latency of the same nodes without any \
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
