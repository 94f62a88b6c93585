//! Reads chosen entries from the journal, and uploads them as segments.

use std::sync::Arc;

use archive::{History, Mark, SegmentBuilder, SegmentName};
use bytes::Bytes;
use paxos::{Slot, Value};
use storage::journal::LoadError;
use storage::machine::{Command, LogCommand};

use super::destination::exists;
use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::source::LogSource;
use super::task::Archiver;

/// Returns the last slot up to `to` before which nothing has changed since `after`. A slot that is no longer in the
/// journal counts as a change. Blocks.
pub(super) fn last_idle_slot(source: &LogSource, after: Slot, to: Slot) -> Result<Slot, ArchiverError> {
    let mut idle = after;
    while idle < to {
        let values = match source.replica.load(idle.next(), to) {
            Err(ArchiverError::Journal(LoadError::Missing { .. })) => break,
            loaded => loaded?,
        };
        let count = values.iter().take_while(|value| is_idle(value)).count();
        idle = Slot(idle.0 + count as u64);
        if count < values.len() {
            break;
        }
    }
    Ok(idle)
}

/// Returns whether an entry changes nothing that a restore returns. An idle log has such entries: the canary, and what
/// a new leader proposes. They are uploaded only together with a later change.
fn is_idle(value: &Value) -> bool {
    match value {
        Value::Noop => true,
        Value::Reconfigure(_) => false,
        Value::Commands(batch) => batch.iter().all(|command| match LogCommand::decode(&command.payload) {
            Ok(LogCommand::Store(Command::Txn(txn))) => txn.is_read_only(),
            Ok(LogCommand::Store(Command::LeaseTerm(_)) | LogCommand::Hash) => true,
            _ => false,
        }),
    }
}

/// A segment that is in the bucket.
pub(super) struct UploadedSegment {
    pub(super) name: SegmentName,
    /// The size of its entries before compression.
    pub(super) raw_bytes: u64,
    /// `false` if the bucket has a damaged or unreadable object with this name instead, which it does not replace.
    pub(super) is_usable: bool,
}

impl Archiver {
    /// Uploads one segment that starts after `after`, and ends at `to` at the latest.
    pub(super) async fn upload_segment(
        &self,
        history: &History,
        after: Slot,
        to: Slot,
        marks: Arc<[Mark]>,
    ) -> Result<UploadedSegment, ArchiverError> {
        let Archiver {
            source,
            destination,
            chain,
            clock,
            ..
        } = self;
        let _permit = destination.limits.segments.acquire().await;
        let mut builder = SegmentBuilder::new(history.directory(), after.next());
        let has_reliable_times = Box::pin(add_relayed_entries(source, &mut builder, &marks, to)).await;
        // The journal may not continue those entries.
        let end = if builder.is_empty() {
            to
        } else {
            Slot(builder.next_slot().0 - 1)
        };
        let (name, raw_bytes, bytes) = source
            .run_blocking(move |source| build(source, builder, &marks, end))
            .await?;
        let size = bytes.len();
        destination.throttle(size).await;
        chain.extend(source, history, to).await?;
        clock.check(source, history, name.first..=name.last).await?;
        if !has_reliable_times {
            history.record_clock_skew(name.first..=name.last).await?;
        }
        if mutated(ArchiverMutant::UploadNotRepeatable) && exists(history.bucket(), &history.segment_key(name)).await? {
            return Err(ArchiverError::Interrupted);
        }
        let is_usable = history.put_segment(name, bytes).await?;
        source.count_upload("segment", size as u64);
        Ok(UploadedSegment {
            name,
            raw_bytes,
            is_usable,
        })
    }
}

/// H14: adds entries from other replicas while this node lacks them or their times. Returns whether those times are
/// reliable.
async fn add_relayed_entries(source: &LogSource, builder: &mut SegmentBuilder, own: &[Mark], to: Slot) -> bool {
    let is_lacking = |slot: Slot| {
        let mark = own.iter().find(|mark| mark.point.slot >= slot);
        slot <= to && (slot.0 <= source.replica.status().trimmed || mark.is_some_and(|mark| mark.late))
    };
    let mut has_reliable_times = true;
    while !builder.is_full()
        && is_lacking(builder.next_slot())
        && let Some(page) = source.fetch_page(Slot(builder.next_slot().0 - 1), to).await
    {
        builder.append(page.segment);
        has_reliable_times &= page.has_reliable_times;
    }
    has_reliable_times
}

/// Returns the name of a segment, the size of its entries, and its content.
fn build(
    source: &LogSource,
    mut builder: SegmentBuilder,
    marks: &[Mark],
    to: Slot,
) -> Result<(SegmentName, u64, Bytes), ArchiverError> {
    while builder.next_slot() <= to && !builder.is_full() {
        for value in source.replica.load(builder.next_slot(), to)? {
            builder.push(&value);
        }
    }
    marks.iter().for_each(|mark| builder.mark(*mark));
    let raw_bytes = builder.raw_bytes() as u64;
    let (name, bytes) = builder.finish().ok_or(ArchiverError::Interrupted)?;
    Ok((name, raw_bytes, bytes))
}

#[cfg(test)]
mod tests {
    use paxos::{Batch, CommandId};
    use quorum::NodeId;
    use storage::machine::auth::AuthChange;
    use storage::machine::{KeyspaceChange, LeaseGrant, LeaseTerm, Op, Put, Txn};

    use super::*;

    fn entry(payloads: &[Bytes]) -> Value {
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: 1,
        };
        let commands = payloads.iter().cloned().map(|payload| paxos::Command { id, payload });
        Value::Commands(Batch::pack(&commands.collect::<Vec<_>>()))
    }

    #[test]
    fn only_entries_that_change_nothing_are_idle() {
        let canary = Command::Txn(Txn::default()).encode();
        let term = Command::LeaseTerm(LeaseTerm::default()).encode();
        assert!(is_idle(&Value::Noop));
        assert!(is_idle(&entry(&[canary.clone(), term])));
        let txn = Txn {
            failure: vec![Op::Put(Put::default())],
            ..Txn::default()
        };
        for change in [
            Command::Txn(txn).encode(),
            Command::LeaseGrant(LeaseGrant::default()).encode(),
            Command::Auth(AuthChange::Disable).encode(),
            Command::Keyspace(KeyspaceChange::Limit(None)).encode(),
            Bytes::from_static(b"\xffa command of a newer build"),
        ] {
            assert!(!is_idle(&entry(&[canary.clone(), change.clone()])), "{change:?}");
        }
    }
}
