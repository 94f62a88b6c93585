//! The requests of a tenant. Each result includes the cluster ID from the response header, which identifies the
//! keyspace's log.

use std::collections::BTreeSet;

use proto::etcdserverpb::RangeRequest;
use tokio::time::timeout;

use super::{Connection, REQUEST_TIMEOUT, put, range, with_deadline};

impl Connection {
    /// Writes a key. Returns the log's ID, or `None` if the write was not acknowledged.
    pub(crate) async fn add_key(&mut self, key: &str) -> Option<u64> {
        let answer = timeout(REQUEST_TIMEOUT, self.client.put(with_deadline(put(key, &[1])))).await;
        Some(answer.ok()?.ok()?.into_inner().header?.cluster_id)
    }

    /// Reads all keys with a linearizable read.
    pub(crate) async fn all_keys(&mut self) -> Option<(u64, BTreeSet<String>)> {
        let request = RangeRequest {
            range_end: vec![0].into(),
            ..range("\0", false)
        };
        let answer = timeout(REQUEST_TIMEOUT, self.client.range(with_deadline(request))).await;
        let answer = answer.ok()?.ok()?.into_inner();
        let keys = answer
            .kvs
            .iter()
            .map(|kv| String::from_utf8_lossy(&kv.key).into_owned());
        Some((answer.header?.cluster_id, keys.collect()))
    }
}
