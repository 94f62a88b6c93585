//! The reads whose results the tests compare between a store and the reference.

use std::task::{Context, Poll, Waker};

use paxos::ClusterId;
use quorum::Epoch;

use super::Fallible;
use super::history::{KEYS, LEASE, key};
use crate::machine::watch::{EventFilter, MailboxItem, WatchLimits, WatchPayload, WatchSpec};
use crate::machine::{Range, RangeReply, SortOrder, SortTarget, StateMachine};
use crate::snapshot::{SnapshotOrigin, SnapshotSource};
use crate::tables::Tables;

fn all_keys() -> Range {
    Range {
        key: key(0),
        range_end: key(KEYS),
        ..Range::default()
    }
}

pub(super) fn list(machine: &StateMachine<impl Tables>) -> Fallible<RangeReply> {
    Ok(machine.reader().range(&all_keys())?.0)
}

/// Reads single keys, pages, a past revision and a sorted range.
pub(super) fn ranges(machine: &StateMachine<impl Tables>) -> Fallible<Vec<RangeReply>> {
    let single = [0, 10, 77, 110, KEYS].map(|number| Range {
        key: key(number),
        ..Range::default()
    });
    let ranges = [
        Range {
            key: key(140),
            limit: 15,
            ..all_keys()
        },
        Range {
            key: key(70),
            revision: machine.progress().compacted,
            ..all_keys()
        },
        Range {
            sort_order: SortOrder::Descend,
            sort_target: SortTarget::Value,
            limit: 10,
            ..all_keys()
        },
    ];
    single
        .iter()
        .chain(&ranges)
        .map(|range| Ok(machine.reader().range(range)?.0))
        .collect()
}

/// Fills the key count index. Returns the numbers of keys, of leases, and of keys with a lease.
pub(super) fn counts(machine: &StateMachine<impl Tables>) -> Fallible<(i64, u64, usize)> {
    let mut counter = machine.garbage_collector()?.key_counter();
    while counter.step(&|| true)? {}
    let reader = machine.reader();
    let (keys, _) = reader.range(&Range {
        count_only: true,
        ..all_keys()
    })?;
    Ok((keys.count, reader.count_leases()?, reader.lease_keys(LEASE)?.len()))
}

/// Describes the events since the compacted revision, with their previous values.
pub(super) fn watch(machine: &StateMachine<impl Tables>) -> Fallible<Vec<String>> {
    let mut hub = machine.hub(WatchLimits::default());
    let (stream, mailbox) = hub.open(false);
    let spec = WatchSpec {
        key: key(0),
        range_end: key(KEYS),
        start: machine.progress().compacted + 1,
        watch: 0,
        wants: EventFilter {
            previous: true,
            ..EventFilter::CHANGES
        },
        progress: false,
        fragment: false,
    };
    hub.watch(stream, spec);
    hub.process_changes()?;
    let mut described = Vec::new();
    loop {
        while hub.catch_up()? {}
        if let Some(mut scan) = hub.next_scan() {
            scan.step(1000)?;
            hub.return_scan(scan);
            continue;
        }
        match mailbox.poll_item(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => return Ok(described),
            Poll::Ready(Ok((MailboxItem::Message(message), _))) => {
                if let WatchPayload::Events { events, .. } = message.told {
                    described.extend(events.list.iter().map(|event| format!("{event:?}")));
                }
                hub.on_mailbox_space(stream);
            }
            Poll::Ready(_) => panic!("the stream is closed, or a small revision is deferred"),
        }
    }
}

/// Returns the chunks of a snapshot or backup, which contain all replicated rows and the digest.
pub(super) fn snapshot(machine: &StateMachine<impl Tables>) -> Fallible<Vec<Vec<u8>>> {
    let origin = SnapshotOrigin {
        cluster: "test".to_owned(),
        cluster_id: ClusterId(1),
        epoch: Epoch(1),
    };
    let mut source = SnapshotSource::new(machine.tables().freeze(), origin, 0, 64 << 10)?;
    let mut chunks = Vec::new();
    while let Some(chunk) = source.chunk(chunks.len() as u64)? {
        chunks.push(chunk.payload.to_vec());
    }
    Ok(chunks)
}
