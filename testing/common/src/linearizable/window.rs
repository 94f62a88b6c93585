//! Finds the smallest part of a history that has no valid order, for the report of a failed run.
//!
//! That part is called the window. It begins at the last point at which no operation was in progress, and lists the
//! states that the key could have had then. It ends with the first reply that no valid order can explain, and omits
//! irrelevant reads. None of these reductions can turn a valid history into an invalid one, because a valid order of
//! the whole history would also give a valid order of the window.

use std::collections::BTreeSet;
use std::fmt;

use crate::linearizable::history::Operation;
use crate::linearizable::model::Model;
use crate::linearizable::search::{EndState, Search, SearchOutcome};

/// A group of operations on one key that has no valid order, formatted as text.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct ViolationWindow {
    /// The possible contents of the key at the start of the window.
    pub before: Vec<String>,
    /// The operations in the order of their calls. The reply that arrived last is the one that no valid order can
    /// explain.
    pub lines: Vec<String>,
}

impl fmt::Display for ViolationWindow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "before: {}", self.before.join(", or "))?;
        self.lines.iter().try_for_each(|line| write!(f, "\n  {line}"))
    }
}

/// Returns the window of `operations` on one key, which must have no valid order. Each search may take `limit` steps.
/// If that is not enough, the window is larger than necessary.
pub(super) fn narrow<M: Model>(operations: &[&Operation<M>], limit: u64) -> ViolationWindow {
    let (starts, chunk) = first_invalid_segment(operations, limit);
    let cannot = |chunk: &[Operation<M>]| {
        starts.iter().all(|start| {
            let all: Vec<_> = start.left.iter().copied().chain(chunk).collect();
            Search::new(start.state.clone(), &all).find(&mut limit.clone()) == SearchOutcome::Impossible
        })
    };
    let mut answers: Vec<u64> = chunk
        .iter()
        .filter(|op| op.answered.is_some())
        .map(|op| op.returned())
        .collect();
    answers.sort_unstable();
    let first = answers.partition_point(|end| !cannot(&until(&chunk, *end)));
    let mut rest = until(&chunk, answers.get(first).copied().unwrap_or(u64::MAX));
    let reads: Vec<_> = rest.extract_if(.., |op| M::is_read(&op.op)).collect();
    let mut kept = Vec::new();
    minimize_reads(&reads, &mut kept, &|reads| {
        let all: Vec<_> = rest.iter().chain(reads).cloned().collect();
        cannot(&all)
    });
    rest.extend(kept);
    // Include earlier operations that may still take effect.
    let left = starts.iter().flat_map(|start| &start.left).map(|op| (*op).clone());
    rest.extend(left);
    rest.sort_by_key(|op| (op.called, op.client));
    let mut lines: Vec<_> = rest.iter().map(line).collect();
    lines.dedup();
    let before: BTreeSet<_> = starts.iter().map(|start| start.state.to_string()).collect();
    ViolationWindow {
        before: before.into_iter().collect(),
        lines,
    }
}

fn initial_state<'a, M: Model>() -> EndState<'a, M> {
    EndState {
        state: M::State::default(),
        left: Vec::new(),
    }
}

/// Splits the history at the points where no operation is in progress. Returns the first segment that has no valid
/// order, and the states that are possible before it. Returns the whole history if the search exceeds the limit.
fn first_invalid_segment<'a, M: Model>(
    operations: &[&'a Operation<M>],
    limit: u64,
) -> (Vec<EndState<'a, M>>, Vec<Operation<M>>) {
    let mut starts = vec![initial_state()];
    for chunk in split_at_quiescence(operations) {
        let mut ends: Vec<EndState<M>> = Vec::new();
        let mut steps = limit;
        for start in &starts {
            let all: Vec<_> = start.left.iter().chain(&chunk).copied().collect();
            let Some(found) = Search::new(start.state.clone(), &all).end_states(&mut steps) else {
                return (
                    vec![initial_state()],
                    operations.iter().map(|op| (*op).clone()).collect(),
                );
            };
            for EndState { state, left } in found {
                let known = |end: &EndState<M>| {
                    let same = |(a, b): (&&Operation<M>, &&Operation<M>)| std::ptr::eq(*a, *b);
                    end.state == state && end.left.len() == left.len() && end.left.iter().zip(&left).all(same)
                };
                if !ends.iter().any(known) {
                    ends.push(EndState { state, left });
                }
            }
        }
        if ends.is_empty() {
            return (starts, chunk.into_iter().cloned().collect());
        }
        starts = ends;
    }
    unreachable!("a history without a valid order has a segment without one")
}

/// Splits the operations at the points where no operation is in progress. Unanswered operations are ignored for this.
fn split_at_quiescence<'a, M: Model>(operations: &[&'a Operation<M>]) -> Vec<Vec<&'a Operation<M>>> {
    let mut sorted = operations.to_vec();
    sorted.sort_by_key(|op| op.called);
    let mut chunks: Vec<Vec<&Operation<M>>> = Vec::new();
    let mut busy_until = None;
    for op in sorted {
        if busy_until.is_none_or(|until| until < op.called) {
            chunks.push(Vec::new());
        }
        if op.answered.is_some() {
            busy_until = busy_until.max(Some(op.returned()));
        }
        chunks.last_mut().expect("the first operation opens a piece").push(op);
    }
    chunks
}

/// Returns the history as of time `end`: later calls are omitted, and later replies become unknown outcomes.
fn until<M: Model>(chunk: &[Operation<M>], end: u64) -> Vec<Operation<M>> {
    let called = chunk.iter().filter(|op| op.called <= end).cloned();
    let seen = called.map(|mut op| {
        op.answered = op.answered.filter(|(at, _)| *at <= end);
        op
    });
    seen.filter(|op| op.answered.is_some() || !M::is_read(&op.op)).collect()
}

/// Adds to `kept` the reads from `reads` that are needed to show the violation. First tries to omit all reads, and
/// otherwise minimizes each half recursively.
fn minimize_reads<M: Model>(
    reads: &[Operation<M>],
    kept: &mut Vec<Operation<M>>,
    cannot: &impl Fn(&[Operation<M>]) -> bool,
) {
    // On entry, `kept` contains the reads that earlier calls found necessary. While the first half of a split is being
    // minimized, `kept` also temporarily contains the whole second half.
    if reads.is_empty() || cannot(kept) {
        return;
    }
    if reads.len() == 1 {
        kept.extend_from_slice(reads);
        return;
    }
    let (first, second) = reads.split_at(reads.len() / 2);
    let before = kept.len();
    kept.extend_from_slice(second);
    minimize_reads(first, kept, cannot);
    kept.drain(before..before + second.len());
    minimize_reads(second, kept, cannot);
}

/// Formats an operation as one line, with its times, client, request and reply.
fn line<M: Model>(operation: &Operation<M>) -> String {
    let Operation { client, op, called, .. } = operation;
    match &operation.answered {
        Some((at, reply)) => format!("{called:>8} .. {at:<8} client {client}: {op} -> {reply}"),
        None => format!("{called:>8} ..          client {client}: {op} -> (unknown)"),
    }
}
