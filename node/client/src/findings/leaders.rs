//! The leaders that are outside the region that their quorum system favours.

use super::{Finding, Survey};
use crate::survey::leadership::describe;

pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let keyspaces = survey.verdict.iter().flat_map(|verdict| &verdict.keyspaces);
    let keyspaces = keyspaces.filter(|it| survey.selected().is_none_or(|name| name == it.name));
    let lines = keyspaces.filter_map(|it| Some(describe(&it.name, it.misplaced_leader.as_ref()?)));
    Vec::from_iter(lines.map(|text| Finding::note("A leader is outside the favoured region.", format!("note: {text}"))))
}
