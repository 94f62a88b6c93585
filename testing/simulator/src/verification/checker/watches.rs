//! W1 to W4: a watch receives every change to its keys once and in order, with all changes of a revision together. The
//! only exception is a watch whose next change has been compacted, which must be notified of that. Events are compared
//! with a reference store that executes the chosen log.

use storage::machine::KeyValue;
use storage::machine::watch::{EventBatch, WatchEvent, WatchSpec};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::reference::{KeyChange, ReferenceStore};

/// Checks the events sent to a client that has received everything before `request.start`.
pub(crate) fn on_events(
    host: NodeIndex,
    request: &WatchSpec,
    events: &EventBatch,
    reference: &ReferenceStore,
) -> CheckResult {
    let last = events.list.last().map_or(0, |event| event.revision());
    let mut expected = reference.changes(&request.key, &request.range_end, request.start, last);
    let in_order = events.list.is_sorted_by_key(|event| event.revision());
    // The changes of a revision may come in any order.
    let mut told: Vec<&WatchEvent> = events.list.iter().map(|event| &**event).collect();
    told.sort_by_key(|event| (event.revision(), event.kv.key.clone()));
    expected.sort_by_key(|happened| (happened.revision, happened.key));
    let same = told.len() == expected.len()
        && told
            .iter()
            .zip(&expected)
            .all(|(told, happened)| matches_change(told, happened));
    ensure!(
        in_order && same,
        Watches,
        "{host} sends the watch of {:?} from revision {} on {told:?}, but the log gives {expected:?}",
        request.key,
        request.start
    );
    let compacted = reference.compacted();
    for (told, happened) in told.iter().zip(&expected).filter(|_| request.wants.previous) {
        let known = told.previous() == happened.previous;
        ensure!(
            known || (told.previous().is_none() && told.revision() <= compacted),
            Watches,
            "{host} says that before {:?} there was {:?}, but the log gives {:?}",
            told.kv,
            told.previous(),
            happened.previous
        );
    }
    Ok(())
}

fn matches_change(told: &WatchEvent, happened: &KeyChange<'_>) -> bool {
    let kv = match happened.kv {
        Some(kv) => kv.clone(),
        None => KeyValue {
            key: happened.key.clone(),
            mod_revision: happened.revision,
            ..KeyValue::default()
        },
    };
    told.deleted == happened.kv.is_none() && told.kv == kv
}

/// Checks a notification that a watch cannot start before `revision` because of compaction.
pub(crate) fn on_compacted(
    host: NodeIndex,
    request: &WatchSpec,
    revision: i64,
    reference: &ReferenceStore,
) -> CheckResult {
    let compacted = reference.compacted();
    ensure!(
        request.start < revision && revision <= compacted + 1,
        Watches,
        "{host} rejects a watch from revision {} and reports {revision} as the oldest, but the store is compacted at {compacted}",
        request.start
    );
    Ok(())
}

/// W3: checks a progress notification, which asserts that all events up to `revision` were sent.
pub(crate) fn on_progress(
    host: NodeIndex,
    request: &WatchSpec,
    revision: i64,
    reference: &ReferenceStore,
) -> CheckResult {
    let missed = reference.changes(&request.key, &request.range_end, request.start, revision);
    ensure!(
        missed.is_empty(),
        Watches,
        "{host} reports progress up to {revision} to the watch of {:?}, and has not sent {missed:?}",
        request.key
    );
    Ok(())
}

/// Checks at the end of a run that the watch has received all its events.
pub(crate) fn on_end(host: NodeIndex, request: &WatchSpec, reference: &ReferenceStore) -> CheckResult {
    let missed = reference.changes(&request.key, &request.range_end, request.start, i64::MAX);
    ensure!(
        missed.is_empty(),
        Watches,
        "{host} has not sent {missed:?} to the watch of {:?}",
        request.key
    );
    Ok(())
}
