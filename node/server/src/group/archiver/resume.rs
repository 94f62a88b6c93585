//! Finds the place at which a new uploader continues an archive.

use archive::{History, Segment, SegmentName, StoredObject, Timeline};
use paxos::{CommandId, Slot, Value};
use tracing::warn;

use super::chain::Chain;
use super::destination::{Destination, with_timeout};
use super::error::ArchiverError;
use super::position::Position;
use super::source::LogSource;

/// What a node can do with an archive.
pub(super) enum Resumption {
    /// It uploads from this position on.
    Continue(Position),
    /// It has nothing to add, because another node has uploaded more than this follower has applied.
    Behind(Position),
    /// The archive needs a base, which only the leader uploads.
    NeedsLeader,
}

/// Finds the end of the archive in a recent `timeline`. If the journal does not have the next slot, the leader leaves a gap.
pub(super) async fn find_position(
    source: &LogSource,
    destination: &Destination,
    history: &History,
    chain: &Chain,
    timeline: &Timeline,
    known: Option<&Position>,
    is_leader: bool,
) -> Result<Resumption, ArchiverError> {
    let mut position = Position::at_end_of(history.id().cluster_id, timeline, known);
    let end = position.archived();
    if is_leader {
        source.replica.catch_up().await?;
    }
    let applied = source.replica.applied();
    if end > applied {
        return if is_leader {
            Err(ArchiverError::Diverged(end))
        } else {
            Ok(Resumption::Behind(position))
        };
    }
    // H1: no window joins this log to objects that may belong to another history.
    let is_unproven = chain.unproven_until() >= Some(end);
    let mut is_intact = position.window.is_some() && !is_unproven;
    if let Some(last) = timeline.segments.iter().find(|segment| segment.name.last == end) {
        is_intact &= check_last_segment(source, destination, history, last).await?;
    } else if let Some(slot) = end_before_newest_base(history, timeline).await?
        && source.load_one(slot.next()).await?.is_some()
    {
        position.rewind_to(slot);
    }
    if is_intact && (end == applied || source.load_one(end.next()).await?.is_some()) {
        return Ok(Resumption::Continue(position));
    }
    if !is_leader {
        return Ok(Resumption::NeedsLeader);
    }
    if position.window.is_some() {
        warn!(archived = %end, %applied, "cannot continue the archive from the journal, leaving a gap and uploading a new base");
    }
    if is_unproven && end == applied {
        source.append_empty_command().await?;
    }
    position.skip_to(source.replica.applied());
    Ok(Resumption::Continue(position))
}

/// Returns the end of the segments if they do not reach the newest base. That happens if an uploader stops right after
/// a base.
async fn end_before_newest_base(history: &History, recent: &Timeline) -> Result<Option<Slot>, ArchiverError> {
    let [.., previous, newest] = &recent.bases[..] else {
        return Ok(None);
    };
    let segments = history.segments_after(previous.name.slot).await?;
    let window = Timeline::new(vec![*previous], segments).windows().pop();
    Ok(window
        .map(|window| window.last_slot)
        .filter(|end| *end < newest.name.slot))
}

/// Compares the archive's last entry with the journal's, if the journal still has it. They differ if the disks of all
/// nodes were copied or rolled back, which also copies the history ID. The chain does not show that for the segments
/// of builds that write no links. Returns `false` if the segment is damaged.
async fn check_last_segment(
    source: &LogSource,
    destination: &Destination,
    history: &History,
    last: &StoredObject<SegmentName>,
) -> Result<bool, ArchiverError> {
    let _permit = destination.limits.segments.acquire().await;
    let Some(own) = source.load_one(last.name.last).await? else {
        return Ok(true);
    };
    let size = usize::try_from(last.bytes).unwrap_or(usize::MAX);
    let bytes = with_timeout(size, history.bucket().get(&history.segment_key(last.name))).await?;
    if backup::encryption::is_encrypted(&bytes) {
        // Nodes have no private key, and every build that encrypts also writes links.
        return Ok(true);
    }
    let (id, name) = (history.id().clone(), last.name);
    let decoded = source
        .run_blocking(move |_| Ok(Segment::decode(&id, name, &bytes)))
        .await?;
    match decoded {
        Ok(segment) if segment.entries.last().map(|entry| command_ids(&entry.value)) != Some(command_ids(&own)) => {
            Err(ArchiverError::Diverged(name.last))
        }
        Ok(_) => Ok(true),
        Err(error) => {
            warn!(object = history.segment_key(name), %error, "cannot decode the last segment of the archive");
            Ok(false)
        }
    }
}

/// Returns the IDs of an entry's commands, which no other process uses. The payloads cannot be compared, because a
/// segment has no signing secret.
fn command_ids(value: &Value) -> Vec<CommandId> {
    match value {
        Value::Commands(batch) => batch.iter().map(|command| command.id).collect(),
        Value::Noop | Value::Reconfigure(_) => Vec::new(),
    }
}
