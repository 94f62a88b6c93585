//! The size limit of a keyspace.

use serde::Deserialize;

use super::{KeyspaceListing, Owner, Spec, Step};
use crate::StatusNote;

/// A size limit in bytes, written like `2Gi`. Zero means that there is no limit.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct SizeLimit(pub u64);

/// This text is not a size limit.
#[derive(Debug, thiserror::Error)]
#[error("sizeLimit is {0:?}: expected a whole number of Mi or Gi, such as 2Gi, or none")]
pub struct SizeLimitError(String);

impl TryFrom<String> for SizeLimit {
    type Error = SizeLimitError;

    fn try_from(text: String) -> Result<SizeLimit, SizeLimitError> {
        let parse = |unit: &str, scale: u64| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(scale);
        let bytes = parse("Mi", 1 << 20)
            .or(parse("Gi", 1 << 30))
            .or((text == "none").then_some(0));
        bytes.map(SizeLimit).ok_or(SizeLimitError(text))
    }
}

/// Plans the change of the limit. A manual change is never undone, unless the resource changes too.
pub(super) fn plan(spec: &Spec, owner: &Owner, listed: &KeyspaceListing) -> Result<Option<Step>, StatusNote> {
    match spec
        .size_limit
        .filter(|wanted| wanted.0 != listed.size_limit.unwrap_or(0))
    {
        Some(SizeLimit(bytes)) if owner.applied_size_limit.is_some() => Err(StatusNote::needs_decision(format!(
            "the size limit was changed manually. Change sizeLimit, or run: \
             synod keyspace limit {} --size-limit {bytes}",
            listed.name
        ))),
        wanted => Ok(wanted.map(Step::LimitSize)),
    }
}
