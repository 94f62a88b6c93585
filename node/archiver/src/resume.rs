//! Finds the place at which a new uploader continues an archive.

use archive::{Content, History, Segment, SegmentName, StoredObject, Timeline};
use paxos::{CommandId, Slot, Value};
use tokio::time::Instant;
use tracing::warn;

use super::chain::Chain;
use super::destination::{Destination, STALL_TIMEOUT};
use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::position::Position;
use super::source::LogSource;

/// What a node can do with an archive.
pub(super) enum Resumption {
    /// It uploads from this position on.
    Continue(Position),
    /// It has nothing to add, because another node has uploaded more than this follower has applied.
    Behind(Position),
    /// It cannot continue at this end of the archive. Only the leader can leave a gap, because that needs a base.
    Blocked { position: Position, obstacle: Obstacle },
}

/// The reason why a node cannot continue an archive.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The archive has no base, its last segment is damaged, or a leader has already left a gap after its end.
    NeedsBase,
    /// The journal lacks the next entry.
    EntryMissing,
    /// This node cannot tell whether the archive belongs to its log.
    Unproven,
    /// The same, and two clusters have used the archive.
    Forked,
}

impl Obstacle {
    /// Returns whether another member may be able to continue.
    pub(super) fn is_local(self) -> bool {
        self != Obstacle::NeedsBase
    }
}

/// The result of comparing the last segment with the journal.
#[derive(PartialEq, Eq)]
enum LastSegment {
    /// It ends with a command of this log.
    Own,
    Unknown,
    Damaged,
}

/// Finds the end of the archive in a recent `timeline`.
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
    let last = timeline.segments.iter().find(|segment| segment.name.last == end);
    let compared = match last {
        Some(last) => check_last_segment(source, destination, history, last).await?,
        None => LastSegment::Unknown,
    };
    // H1: no window joins this log to objects that may belong to another history.
    let obstacle = if chain.unproven_until().is_some() && history.is_forked().await? {
        Obstacle::Forked
    } else if position.window.is_none() || compared == LastSegment::Damaged || history.is_unproven_end(end).await? {
        Obstacle::NeedsBase
    } else if chain.unproven_until() >= Some(end) && compared != LastSegment::Own {
        Obstacle::Unproven
    } else if end < applied && source.load_one(end.next()).await?.is_none() {
        Obstacle::EntryMissing
    } else {
        if last.is_none()
            && let Some(slot) = end_before_newest_base(history, timeline).await?
            && source.load_one(slot.next()).await?.is_some()
            && !history.is_unproven_end(slot).await?
        {
            position.rewind_to(slot);
        }
        return Ok(Resumption::Continue(position));
    };
    Ok(Resumption::Blocked { position, obstacle })
}

/// Returns the position from which a blocked leader continues, with a new base.
pub(super) async fn leave_gap(
    source: &LogSource,
    history: &History,
    mut position: Position,
    obstacle: Obstacle,
) -> Result<Position, ArchiverError> {
    let (end, applied) = (position.archived(), source.replica.applied());
    match obstacle {
        // In time, a cluster that was refused trims its journal, too.
        Obstacle::Forked => return Err(ArchiverError::Diverged(end)),
        Obstacle::Unproven => history.record_unproven_end(end).await?,
        Obstacle::NeedsBase | Obstacle::EntryMissing => {}
    }
    if position.window.is_some() {
        warn!(archived = %end, %applied, "cannot continue the archive from the journal, leaving a gap and uploading a new base");
        if end == applied {
            source.append_empty_command().await?;
        }
    }
    position.skip_to(source.replica.applied());
    Ok(position)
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
/// of builds that write no links.
async fn check_last_segment(
    source: &LogSource,
    destination: &Destination,
    history: &History,
    last: &StoredObject<SegmentName>,
) -> Result<LastSegment, ArchiverError> {
    let _permit = destination.limits.segments.acquire().await;
    let Some(own) = source.load_one(last.name.last).await? else {
        return Ok(LastSegment::Unknown);
    };
    let begun = Instant::now();
    let Content::Readable(bytes) = history.read_content(&history.segment_key(last.name), None).await? else {
        return Ok(LastSegment::Unknown);
    };
    if mutated(ArchiverMutant::FixedTimeout) && begun.elapsed() > STALL_TIMEOUT {
        return Err(ArchiverError::Interrupted);
    }
    if backup::encryption::is_encrypted(&bytes) {
        // Nodes have no private key, and every build that encrypts also writes links.
        return Ok(LastSegment::Unknown);
    }
    let (id, name) = (history.directory().clone(), last.name);
    let decoded = source
        .run_blocking(move |_| Ok(Segment::decode(&id, name, &bytes)))
        .await?;
    match decoded {
        Ok(segment) if segment.entries.last().map(|entry| command_ids(&entry.value)) != Some(command_ids(&own)) => {
            Err(ArchiverError::Diverged(name.last))
        }
        Ok(_) if command_ids(&own).is_empty() => Ok(LastSegment::Unknown),
        Ok(_) => Ok(LastSegment::Own),
        Err(error) => {
            warn!(object = history.segment_key(name), %error, "cannot decode the last segment of the archive");
            Ok(LastSegment::Damaged)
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
