//! Reductions, which remove parts from the run of a seed.
//!
//! A reduction has a text form, for example
//! `nodes=3 clients=1 without=flap+bit-rot omit=2+5 fair steady plain events=800`, so that a shrunk run can be
//! reproduced from the command line.

use std::collections::BTreeSet;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use crate::plan::fault_scheduler::FaultKind;
use crate::plan::swarm::Plan;
use crate::world::network::NetworkProfile;
use crate::world::workload::WorkloadKind;

/// The parts to remove from a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reduction {
    /// The number of nodes to keep.
    pub(crate) nodes: Option<usize>,
    /// The number of clients to keep.
    pub(crate) clients: Option<usize>,
    /// The number of events to keep in the fault phase.
    pub(crate) events: Option<u64>,
    /// The kinds of faults that are disabled.
    pub(crate) without: BTreeSet<FaultKind>,
    /// The individual faults to omit, by sequence number.
    pub(crate) omitted: BTreeSet<u64>,
    /// Disables random loss, duplication, long delays and corruption of messages.
    pub(crate) fair: bool,
    /// Makes all clocks run at the same rate.
    pub(crate) steady: bool,
    /// Limits clients to puts and gets, which they neither retry nor abandon.
    pub(crate) plain: bool,
}

impl Reduction {
    /// Returns the reduced plan.
    pub(crate) fn apply(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        if let Some(nodes) = self.nodes {
            plan.keep_nodes(nodes);
        }
        if let Some(clients) = self.clients {
            plan.load.clients = clients;
        }
        if let Some(events) = self.events {
            plan.events = events;
        }
        for kind in &self.without {
            plan.faults.every.remove(kind);
        }
        plan.omitted = self.omitted.clone();
        if self.fair {
            plan.network = NetworkProfile {
                jitter: plan.network.jitter,
                ..NetworkProfile::default()
            };
        }
        if self.steady {
            plan.drift = 0;
        }
        if self.plain {
            plan.load.mix.kind = WorkloadKind::Puts;
            (plan.load.mix.oversized, plan.load.retries, plan.load.abandons) = (0, 0, 0);
        }
        plan
    }
}

fn fault_name(kind: FaultKind) -> String {
    kind.name().replace(' ', "-")
}

impl fmt::Display for Reduction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words = Vec::new();
        let number = |name: &str, number: Option<u64>| number.map(|number| format!("{name}={number}"));
        words.extend(number("nodes", self.nodes.map(|nodes| nodes as u64)));
        words.extend(number("clients", self.clients.map(|clients| clients as u64)));
        words.extend(number("events", self.events));
        if !self.without.is_empty() {
            let names: Vec<_> = self.without.iter().map(|kind| fault_name(*kind)).collect();
            words.push(format!("without={}", names.join("+")));
        }
        if !self.omitted.is_empty() {
            words.push(format!("omit={}", format_ranges(&self.omitted)));
        }
        for (is, name) in [(self.fair, "fair"), (self.steady, "steady"), (self.plain, "plain")] {
            words.extend(is.then(|| name.to_owned()));
        }
        f.write_str(&words.join(" "))
    }
}

/// Formats numbers as ranges, for example `1-4+7`.
fn format_ranges(numbers: &BTreeSet<u64>) -> String {
    let mut runs: Vec<(u64, u64)> = Vec::new();
    for number in numbers {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => runs.push((*number, *number)),
        }
    }
    let texts: Vec<_> = runs
        .into_iter()
        .map(|(first, last)| {
            if first == last {
                first.to_string()
            } else {
                format!("{first}-{last}")
            }
        })
        .collect();
    texts.join("+")
}

/// An error from parsing a [`Reduction`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseReductionError {
    /// A part of the list is not a known reduction.
    #[error("unknown reduction {0:?}; use nodes=, clients=, events=, without=, omit=, fair, steady or plain")]
    UnknownPart(String),
    /// `without=` names a fault kind that does not exist.
    #[error("unknown fault kind {0:?}")]
    UnknownFaultKind(String),
    /// A value is not a number.
    #[error("{0:?} is not a number: {1}")]
    InvalidNumber(String, ParseIntError),
}

impl FromStr for Reduction {
    type Err = ParseReductionError;

    fn from_str(text: &str) -> Result<Reduction, ParseReductionError> {
        let mut reduction = Reduction::default();
        for part in text.split_whitespace() {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            match name {
                "nodes" => reduction.nodes = Some(number(value)? as usize),
                "clients" => reduction.clients = Some(number(value)? as usize),
                "events" => reduction.events = Some(number(value)?),
                "without" => {
                    for name in value.split('+') {
                        let known = FaultKind::ALL.iter().find(|kind| fault_name(**kind) == name);
                        reduction
                            .without
                            .insert(*known.ok_or_else(|| ParseReductionError::UnknownFaultKind(name.to_owned()))?);
                    }
                }
                "omit" => {
                    for run in value.split('+') {
                        let (first, last) = run.split_once('-').unwrap_or((run, run));
                        reduction.omitted.extend(number(first)?..=number(last)?);
                    }
                }
                "fair" => reduction.fair = true,
                "steady" => reduction.steady = true,
                "plain" => reduction.plain = true,
                _ => return Err(ParseReductionError::UnknownPart(part.to_owned())),
            }
        }
        Ok(reduction)
    }
}

fn number(text: &str) -> Result<u64, ParseReductionError> {
    text.parse()
        .map_err(|error| ParseReductionError::InvalidNumber(text.to_owned(), error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reduction_round_trips_through_its_text() {
        let reduction = Reduction {
            nodes: Some(3),
            clients: Some(1),
            events: Some(800),
            without: [FaultKind::Flap, FaultKind::BitRot].into(),
            omitted: [1, 2, 3, 7].into(),
            fair: true,
            steady: false,
            plain: true,
        };
        let words = reduction.to_string();
        assert_eq!(
            words,
            "nodes=3 clients=1 events=800 without=flap+bit-rot omit=1-3+7 fair plain"
        );
        assert_eq!(words.parse(), Ok(reduction));
        assert_eq!("".parse(), Ok(Reduction::default()));
        for wrong in ["nodes=x", "without=rain", "omit=3-", "bold"] {
            assert!(wrong.parse::<Reduction>().is_err(), "{wrong}");
        }
    }
}
