//! Gives the check of S6 access to a keyspace's placement.

use std::sync::Arc;

use control::assessment::find_outsider;
use engine::current_state::StateHandle;
use engine::requests::ChangeFilter;

use crate::group::GroupHandles;

/// Returns the filter for the log of the keyspace with this number. `state` is the state of that log.
pub(super) fn for_keyspace(number: u64, state: Arc<StateHandle>, default: &GroupHandles) -> ChangeFilter {
    let catalogue = default.current_state.clone();
    ChangeFilter::new(move |newest, next| {
        let known = catalogue.keyspaces().unwrap_or_default();
        let row = known.catalogue.values().find(|row| row.number == number);
        find_outsider(row, state.placement().as_deref(), newest, next)
    })
}
