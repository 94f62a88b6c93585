//! Reads chosen entries from the journal, and uploads them as segments.

use std::sync::Arc;

use archive::{History, Mark, SegmentBuilder, SegmentName};
use bytes::Bytes;
use paxos::{Slot, Value};
use storage::journal::LoadError;
use storage::machine::{Command, HASH_COMMAND};

use super::chain::Chain;
use super::clock_check::ClockCheck;
use super::destination::{Destination, with_timeout};
use super::error::ArchiverError;
use super::source::LogSource;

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
        Value::Commands(batch) => batch.iter().all(|command| match Command::decode(&command.payload) {
            Ok(Command::Txn(txn)) => txn.is_read_only(),
            Ok(Command::LeaseTerm(_)) => true,
            _ => command.payload == HASH_COMMAND,
        }),
    }
}

/// A segment that is in the bucket.
pub(super) struct UploadedSegment {
    pub(super) name: SegmentName,
    /// The size of its entries before compression.
    pub(super) raw_bytes: u64,
}

/// Uploads one segment that starts after `after`, and ends at the last of the `marks` unless it is full earlier.
pub(super) async fn upload(
    source: &LogSource,
    destination: &Destination,
    history: &History,
    chain: &Chain,
    clock: &ClockCheck,
    after: Slot,
    marks: Arc<[Mark]>,
) -> Result<UploadedSegment, ArchiverError> {
    let _permit = destination.limits.segments.acquire().await;
    let to = marks.last().map_or(Slot::ZERO, |mark| mark.point.slot);
    let builder = SegmentBuilder::new(history.id(), after.next());
    let (segment, bytes) = source
        .run_blocking(move |source| build(source, builder, &marks, to))
        .await?;
    let size = bytes.len();
    destination.throttle(size).await;
    chain.extend(source, history, to).await?;
    clock
        .check(source, history, segment.name.first..=segment.name.last)
        .await?;
    with_timeout(size, history.put_segment(segment.name, bytes)).await?;
    source.count_upload("segment", size as u64);
    Ok(segment)
}

fn build(
    source: &LogSource,
    mut builder: SegmentBuilder,
    marks: &[Mark],
    to: Slot,
) -> Result<(UploadedSegment, Bytes), ArchiverError> {
    while builder.next_slot() <= to && !builder.is_full() {
        for value in source.replica.load(builder.next_slot(), to)? {
            builder.push(&value);
        }
    }
    marks.iter().for_each(|mark| builder.mark(*mark));
    let raw_bytes = builder.raw_bytes() as u64;
    let (name, bytes) = builder.finish().ok_or(ArchiverError::Interrupted)?;
    Ok((UploadedSegment { name, raw_bytes }, bytes))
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
