//! Queues of keys, on which etcd's locks and elections are based: each client creates a key with a common prefix, and holds the lock when
//! no older key is left. Each key is attached to its owner's lease, so a client that is gone leaves the queue.
//!
//! Client libraries make the same queues with transactions and watches, and both kinds of clients wait for each other. The
//! create revision of the key grows from holder to holder, so it distinguishes a late holder from the present one.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use engine::shares::Cost;
use storage::machine::{
    Compare, CompareResult, CompareTarget, DeleteRange, KeyValue, Op, OpResult, Put, Range, Revision, SortOrder,
    SortTarget, Txn,
};
use tonic::Status;

use crate::Api;

/// Time to live in seconds of the lease for clients without one. It is not kept alive.
const OWN_LEASE: i64 = 60;

/// A key in a queue.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// The prefix of all keys of the queue.
    prefix: Bytes,
    pub(crate) key: Bytes,
    /// Its create revision.
    pub(crate) revision: i64,
    pub(crate) lease: i64,
    /// The existing value, if the lease already had a place in this queue.
    pub(crate) found: Option<KeyValue>,
}

/// The prefix of all keys of the queue with this name.
pub(crate) fn prefix(name: &Bytes) -> Bytes {
    let mut prefix = BytesMut::with_capacity(name.len() + 1);
    prefix.put_slice(name);
    prefix.put_u8(b'/');
    prefix.freeze()
}

/// The end of the range of this prefix, whose last byte is a slash.
pub(crate) fn behind(prefix: &Bytes) -> Bytes {
    let mut end = BytesMut::from(&prefix[..]);
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end.freeze()
}

/// The key of a lease in a queue, as etcd's clients build it.
fn place(prefix: &Bytes, lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let mut key = prefix.to_vec();
    key.extend_from_slice(format!("{sign}{:x}", lease.unsigned_abs()).as_bytes());
    key.into()
}

fn get(key: Bytes) -> Range {
    Range {
        key,
        ..Range::default()
    }
}

/// The comparison that the key was created in this revision; 0: that it does not exist.
pub(crate) fn came_to_be(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal,
        target: CompareTarget::Create(revision),
        key: key.clone(),
        range_end: Bytes::new(),
    }
}

impl Api {
    /// Takes a place in the queue with this name, or finds the existing place of the lease.
    pub(crate) async fn enqueue(
        &self,
        name: &Bytes,
        lease: i64,
        value: Bytes,
        deadline: Duration,
    ) -> Result<Place, Status> {
        // Before the grant, so that a refusal leaves no lease behind.
        let turn = self.turn(Cost::Write(name.len() + value.len()), deadline).await?;
        let deadline = turn.left;
        let lease = match lease {
            0 => self.grant(0, OWN_LEASE, deadline).await?.1,
            lease => lease,
        };
        let prefix = prefix(name);
        let key = place(&prefix, lease);
        let put = Put {
            key: key.clone(),
            value,
            lease,
            ..Put::default()
        };
        let txn = Txn {
            compare: vec![came_to_be(&key, 0)],
            success: vec![Op::Put(put)],
            failure: vec![Op::Range(get(key.clone()))],
        };
        let (Revision(now), reply) = self.propose_plain(txn, deadline).await?;
        let found = match reply.responses.into_iter().next().map(|response| response.result) {
            Some(OpResult::Range(found)) => found.kvs.into_iter().next(),
            _ => None,
        };
        Ok(Place {
            prefix,
            key,
            revision: found.as_ref().map_or(now, |found| found.create_revision),
            lease,
            found,
        })
    }

    /// Resolves when no earlier place is left in the queue; returns the store's revision then, or nothing if the place itself is
    /// gone. This node has applied the creation of the place, and so all earlier ones.
    pub(crate) async fn comes_first(&self, place: &Place) -> Result<Option<Revision>, Status> {
        let before = Range {
            range_end: behind(&place.prefix),
            limit: 1,
            sort_order: SortOrder::Descend,
            sort_target: SortTarget::Create,
            keys_only: true,
            max_create_revision: place.revision - 1,
            ..get(place.prefix.clone())
        };
        loop {
            let (predecessor, revision) = self.look(before.clone()).await?;
            let Some(predecessor) = predecessor else { break };
            self.changed(&predecessor.key, &Bytes::new(), revision).await?;
        }
        let (own, revision) = self.look(get(place.key.clone())).await?;
        let stands = own.is_some_and(|own| own.create_revision == place.revision);
        Ok(stands.then_some(revision))
    }

    /// The first place in the queue with this name, in this node's state.
    pub(crate) async fn first_in_queue(&self, name: &Bytes) -> Result<(Option<KeyValue>, Revision), Status> {
        let prefix = prefix(name);
        self.look(Range {
            range_end: behind(&prefix),
            limit: 1,
            sort_order: SortOrder::Ascend,
            sort_target: SortTarget::Create,
            ..get(prefix)
        })
        .await
    }

    /// Leaves the queue, if this place still exists.
    pub(crate) async fn leave(&self, key: Bytes, revision: i64, deadline: Duration) -> Result<Revision, Status> {
        let delete = DeleteRange {
            key: key.clone(),
            ..DeleteRange::default()
        };
        let txn = Txn {
            compare: vec![came_to_be(&key, revision)],
            success: vec![Op::DeleteRange(delete)],
            failure: vec![],
        };
        self.share.count_write();
        Ok(self.propose_plain(txn, deadline).await?.0)
    }

    /// Resolves when the queue with this name has changed after `revision`.
    pub(crate) async fn queue_changed(&self, name: &Bytes, revision: Revision) -> Result<(), Status> {
        let prefix = prefix(name);
        self.changed(&prefix, &behind(&prefix), revision).await
    }

    /// The first key of this range.
    async fn look(&self, range: Range) -> Result<(Option<KeyValue>, Revision), Status> {
        self.read(None, move |store, wanted| {
            let mut found = Vec::new();
            let read = store.range(&range, &mut found, wanted)?;
            Ok(read.map(|(_, revision)| (found.into_iter().next(), revision)))
        })
        .await
    }
}

/// Leaves the queue when it is dropped, for a client that disconnected while it waited.
pub(crate) struct Leaving {
    api: Api,
    place: Option<Place>,
    deadline: Duration,
}

impl Leaving {
    pub(crate) fn new(api: &Api, place: &Place, deadline: Duration) -> Leaving {
        Leaving {
            api: api.clone(),
            place: Some(place.clone()),
            deadline,
        }
    }

    /// The client was answered, and is responsible for the place now.
    pub(crate) fn stay(mut self) {
        self.place = None;
    }
}

impl Drop for Leaving {
    fn drop(&mut self) {
        let Some(Place { key, revision, .. }) = self.place.take() else {
            return;
        };
        let (api, deadline) = (self.api.clone(), self.deadline);
        // Without a runtime the node is stopping; the place then ends with its lease.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                // If the deletion fails, the key ends with its lease.
                let leave = |api: Api| {
                    let key = key.clone();
                    async move { api.leave(key, revision, deadline).await }
                };
                let _ = api.as_of_now(leave).await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_named_as_etcds_clients_name_them() {
        let prefix = prefix(&Bytes::from_static(b"jobs"));
        assert_eq!(place(&prefix, 0x694d_81c2), "jobs/694d81c2");
        assert_eq!(place(&prefix, -1), "jobs/-1");
        assert_eq!(behind(&prefix), "jobs0");
    }
}
