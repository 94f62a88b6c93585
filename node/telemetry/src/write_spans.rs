//! The spans below a write's request: its stages, and the path through each voter.
//!
//! All times are offsets from the start of the request, so the clocks of other nodes do not matter.

use std::time::{Duration, SystemTime};

use control::write_path::{ExplainedWrite, Stage, VoterPath};
use opentelemetry::KeyValue;

/// A span without its IDs.
pub(crate) struct SpanTree {
    pub(crate) name: String,
    pub(crate) start: SystemTime,
    pub(crate) end: SystemTime,
    pub(crate) attributes: Vec<KeyValue>,
    pub(crate) children: Vec<SpanTree>,
}

/// Returns the children of the request's span.
pub(crate) fn describe(write: &ExplainedWrite) -> Vec<SpanTree> {
    let explanation = &write.explanation;
    let mut attributes = vec![KeyValue::new("synod.expected_us", number(explanation.expected_us))];
    attributes.extend(explanation.slot.map(|slot| KeyValue::new("synod.slot", number(slot))));
    attributes.extend(
        explanation
            .leader
            .clone()
            .map(|name| KeyValue::new("synod.leader", name)),
    );
    attributes.extend((explanation.cause.as_ref()).map(|cause| KeyValue::new("synod.cause", cause.to_string())));
    let whole = SpanTree {
        attributes,
        children: describe_stages(write, &explanation.stages),
        ..span(write, "write".to_owned(), 0, explanation.took_us)
    };
    let voters = explanation.voters.iter().map(|voter| describe_voter(write, voter));
    std::iter::once(whole).chain(voters).collect()
}

fn describe_voter(write: &ExplainedWrite, voter: &VoterPath) -> SpanTree {
    let (name, duration) = (format!("voter {}", voter.node), voter.duration_us.unwrap_or(0));
    SpanTree {
        attributes: vec![
            KeyValue::new("synod.node", voter.node.clone()),
            KeyValue::new("synod.voter.voted", voter.duration_us.is_some()),
            KeyValue::new("synod.voter.expected", voter.is_expected),
            KeyValue::new("synod.voter.completed_quorum", voter.completed_quorum),
        ],
        children: describe_stages(write, &voter.stages),
        ..span(write, name, voter.offset_us, duration)
    }
}

fn describe_stages(write: &ExplainedWrite, stages: &[Stage]) -> Vec<SpanTree> {
    let describe = |stage: &Stage| {
        let mut attributes = vec![KeyValue::new("synod.node", stage.node.clone())];
        attributes.extend(stage.to.clone().map(|name| KeyValue::new("synod.to", name)));
        SpanTree {
            attributes,
            ..span(write, stage.kind.name().to_owned(), stage.offset_us, stage.duration_us)
        }
    };
    stages.iter().map(describe).collect()
}

fn span(write: &ExplainedWrite, name: String, offset_us: u64, duration_us: u64) -> SpanTree {
    let start_us = write.started_unix_us.saturating_add(offset_us);
    let time = |micros: u64| SystemTime::UNIX_EPOCH + Duration::from_micros(micros);
    SpanTree {
        name,
        start: time(start_us),
        end: time(start_us.saturating_add(duration_us)),
        attributes: Vec::new(),
        children: Vec::new(),
    }
}

fn number(value: u64) -> i64 {
    value.try_into().unwrap_or(i64::MAX)
}
