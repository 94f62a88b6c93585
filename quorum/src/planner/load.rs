//! Computes the load on the busiest node of a quorum system, if requests are distributed optimally over the quorums.
//!
//! This is a linear program with one variable per quorum. Listing all quorums is too expensive: a grid of six by six
//! has 46 656 of one kind. So the solver uses column generation: in each step it adds only the quorum that is cheapest
//! at the current dual prices of the nodes.

use super::simplex::{Column, maximize};
use crate::minimal::{TooManySetsError, minimal_quorums};
use crate::rule::total_weight;
use crate::{NodeSet, Phase, QuorumSystem, Rule};
use alloc::vec;
use alloc::vec::Vec;

/// A member's capacity, in requests a second.
#[derive(Copy, Clone, PartialEq, Debug)]
pub struct NodeCapacity {
    /// The requests per second that the member can handle in phase 1 quorums.
    pub phase1: f64,
    /// The requests per second that the member can handle in phase 2 quorums.
    pub phase2: f64,
}

/// Returns the maximum number of requests per second that the system can handle. The inverse of the result is the load
/// on the busiest member at one request per second. `phase1` is the share of requests that use phase 1 quorums (0 to
/// 1), and the rest use phase 2 quorums. `capacity[i]` is the capacity of member `i`.
///
/// # Errors
/// [`TooManySetsError`] if members repeat in a rule and its quorums cannot be listed.
///
/// # Panics
/// If a member of the system has no capacity.
pub fn capacity(system: &dyn QuorumSystem, capacity: &[NodeCapacity], phase1: f64) -> Result<f64, TooManySetsError> {
    let members = system.universe();
    let rows = members.iter().map(usize::from).max().map_or(0, |last| last + 1);
    assert!(
        capacity.len() >= rows,
        "{} capacities for {rows} members",
        capacity.len()
    );
    let rules = Phase::BOTH.map(|phase| system.rule(phase));
    let quorums = [QuorumFinder::new(&rules[0])?, QuorumFinder::new(&rules[1])?];
    let share = [phase1, 1.0 - phase1];
    // The program has one constraint per member for its capacity, and one per phase, which says that each request uses
    // one quorum.
    let mut limits = vec![1.0; rows];
    limits.extend([0.0; 2]);
    let work = |index: usize, phase: usize| {
        let capacity = capacity[index];
        1.0 / if phase == 0 { capacity.phase1 } else { capacity.phase2 }
    };
    let mut offer = |prices: &[f64]| {
        let mut requests = vec![0.0; rows + 2];
        requests[rows..].copy_from_slice(&share);
        let mut columns = vec![Column {
            gain: 1.0,
            coefficients: requests,
        }];
        for phase in (0..2).filter(|phase| share[*phase] > 0.0) {
            let cost: Vec<f64> = (0..rows)
                .map(|index| prices[index].max(0.0) * work(index, phase))
                .collect();
            let quorum = quorums[phase].cheapest(&cost);
            let mut takes = vec![0.0; rows + 2];
            for index in quorum.iter().map(usize::from) {
                takes[index] = work(index, phase);
            }
            takes[rows + phase] = -1.0;
            columns.push(Column {
                gain: 0.0,
                coefficients: takes,
            });
        }
        let worth = |column: &Column| {
            let cost: f64 = column
                .coefficients
                .iter()
                .zip(prices)
                .map(|(takes, price)| takes * price)
                .sum();
            column.gain - cost
        };
        columns.into_iter().max_by(|a, b| worth(a).total_cmp(&worth(b)))
    };
    maximize(&limits, &mut offer).ok_or(TooManySetsError { count: u64::MAX })
}

/// Finds the cheapest quorum of a rule.
enum QuorumFinder<'a> {
    /// A rule whose children share no member, so the cheapest children form the cheapest quorum.
    ReadOnce(&'a Rule),
    Listed(Vec<NodeSet>),
}

impl QuorumFinder<'_> {
    fn new(rule: &Rule) -> Result<QuorumFinder<'_>, TooManySetsError> {
        if rule.is_read_once() {
            return Ok(QuorumFinder::ReadOnce(rule));
        }
        Ok(QuorumFinder::Listed(minimal_quorums(rule, 1 << 16)?))
    }

    fn cheapest(&self, cost: &[f64]) -> NodeSet {
        match self {
            QuorumFinder::ReadOnce(rule) => cheapest(rule, cost).1,
            QuorumFinder::Listed(quorums) => {
                let sum = |quorum: &NodeSet| quorum.iter().map(|member| cost[usize::from(member)]).sum::<f64>();
                let best = quorums.iter().min_by(|a, b| sum(a).total_cmp(&sum(b)));
                best.copied().unwrap_or_default()
            }
        }
    }
}

fn cheapest(rule: &Rule, cost: &[f64]) -> (f64, NodeSet) {
    let (k, of) = match rule {
        Rule::Node(index) => return (cost[usize::from(*index)], NodeSet::single(*index)),
        Rule::Threshold { k, of } => (*k as usize, of),
    };
    let children = of
        .iter()
        .map(|(weight, child)| (*weight as usize, cheapest(child, cost)));
    let join = |a: (f64, NodeSet), b: (f64, NodeSet)| (a.0 + b.0, a.1 | b.1);
    let nothing = (0.0, NodeSet::EMPTY);
    if total_weight(of) == of.len() as u64 {
        let mut children: Vec<_> = children.map(|(_, best)| best).collect();
        children.sort_by(|a, b| a.0.total_cmp(&b.0));
        return children.into_iter().take(k).fold(nothing, join);
    }
    // `best[s]` is the cheapest selection of the children seen so far whose weights add up to `s`. The last entry
    // covers all sums of `k` or more.
    let mut best: Vec<Option<(f64, NodeSet)>> = vec![None; k + 1];
    best[0] = Some(nothing);
    for (weight, child) in children {
        for sum in (0..k).rev() {
            let Some(so_far) = best[sum] else { continue };
            let union = join(so_far, child);
            let reached = &mut best[k.min(sum + weight)];
            if reached.is_none_or(|known| union.0 < known.0) {
                *reached = Some(union);
            }
        }
    }
    best[k].unwrap_or((f64::INFINITY, NodeSet::EMPTY))
}
