//! The sequence of requests.

use base::random::Random;
use bytes::{BufMut, Bytes, BytesMut};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};

use super::connection::frame;
use super::plan::{BenchPlan, WorkloadKind};

/// The size of the random pool that values are sliced from. It is large enough that a store cannot compress repeated
/// values.
const POOL_BYTES: usize = 1 << 20;

/// The kinds of request that are measured separately.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    Read,
    Write,
    KeepAlive,
    /// The delivery of a watch event, measured from the scheduled time of the put until a watcher receives the event.
    Event,
}

/// A request ready to be sent.
pub(super) struct PreparedRequest {
    pub(super) kind: RequestKind,
    pub(super) path: &'static str,
    /// The request in gRPC's framing.
    pub(super) frame: Bytes,
    /// The number of watchers that will receive it.
    pub(super) watchers: u64,
}

/// Generates the requests of one client from that client's own random number sequence.
pub(super) struct RequestGenerator {
    work: WorkloadKind,
    random: Random,
    pool: Bytes,
    key_space: u64,
    key_size: usize,
    value_size: usize,
}

/// Returns the random pool that all clients share.
pub(super) fn pool(plan: &BenchPlan) -> Bytes {
    let mut random = Random::new(plan.seed);
    let bytes = POOL_BYTES + plan.value_size;
    let mut pool = BytesMut::with_capacity(bytes + 8);
    while pool.len() < bytes {
        pool.put_u64_le(random.next_u64());
    }
    pool.freeze()
}

impl RequestGenerator {
    pub(super) fn new(plan: &BenchPlan, pool: Bytes, client: usize) -> RequestGenerator {
        // Multiplied by a large odd number, so that the sequences of clients do not overlap.
        let seed = plan
            .seed
            .wrapping_add((client as u64 + 1).wrapping_mul(0xD134_2543_DE82_EF95));
        RequestGenerator {
            work: plan.work,
            random: Random::new(seed),
            pool,
            key_space: plan.key_space,
            key_size: plan.key_size,
            value_size: plan.value_size,
        }
    }

    /// Returns the next request. `stamp` is its scheduled time, for [watching clients](super::watchers).
    pub(super) fn next(&mut self, stamp: u64) -> PreparedRequest {
        match self.work {
            // Keep-alive clients use a stream, and never get here.
            WorkloadKind::Put | WorkloadKind::KeepAlive(_) => self.put(),
            WorkloadKind::Watch { watchers, prefix, .. } => self.watched_put(stamp, watchers, prefix),
            WorkloadKind::Range { serializable } => self.range(serializable),
            WorkloadKind::List { serializable, limit } => self.list(RangeRequest {
                serializable,
                limit,
                ..RangeRequest::default()
            }),
            WorkloadKind::Count { serializable } => self.list(RangeRequest {
                serializable,
                count_only: true,
                ..RangeRequest::default()
            }),
            WorkloadKind::TxnPut { ops } => {
                // The keys are consecutive from a random start, because a transaction needs distinct keys.
                let first = pick_below(&mut self.random, self.key_space);
                self.txn((0..ops as u64).map(|step| (first + step) % self.key_space).collect())
            }
            WorkloadKind::Mixed { serializable, reads } => {
                if self.random.fraction() < reads {
                    self.range(serializable)
                } else {
                    self.put()
                }
            }
        }
    }

    /// Returns a transaction that puts these keys.
    pub(super) fn txn(&mut self, numbers: Vec<u64>) -> PreparedRequest {
        let success = numbers
            .into_iter()
            .map(|number| RequestOp {
                request: Some(Request::RequestPut(self.put_of(number))),
            })
            .collect();
        let request = TxnRequest {
            success,
            ..TxnRequest::default()
        };
        PreparedRequest {
            kind: RequestKind::Write,
            path: "/etcdserverpb.KV/Txn",
            frame: frame(&request),
            watchers: 0,
        }
    }

    fn put(&mut self) -> PreparedRequest {
        let number = pick_below(&mut self.random, self.key_space);
        let request = self.put_of(number);
        PreparedRequest {
            kind: RequestKind::Write,
            path: "/etcdserverpb.KV/Put",
            frame: frame(&request),
            watchers: 0,
        }
    }

    fn watched_put(&mut self, stamp: u64, watchers: u64, prefix: bool) -> PreparedRequest {
        let number = pick_below(&mut self.random, self.key_space);
        let mut request = self.put_of(number);
        request.value = [&stamp.to_be_bytes()[..], &request.value[8..]].concat().into();
        PreparedRequest {
            kind: RequestKind::Write,
            path: "/etcdserverpb.KV/Put",
            frame: frame(&request),
            watchers: if prefix {
                watchers
            } else {
                watchers / self.key_space + u64::from(number < watchers % self.key_space)
            },
        }
    }

    fn range(&mut self, serializable: bool) -> PreparedRequest {
        let number = pick_below(&mut self.random, self.key_space);
        let request = RangeRequest {
            key: key(number, self.key_size),
            serializable,
            ..RangeRequest::default()
        };
        PreparedRequest {
            kind: RequestKind::Read,
            path: "/etcdserverpb.KV/Range",
            frame: frame(&request),
            watchers: 0,
        }
    }

    /// Returns a range request over all keys of the generator.
    fn list(&self, request: RangeRequest) -> PreparedRequest {
        let request = RangeRequest {
            key: Bytes::from_static(b"k"),
            range_end: Bytes::from_static(b"l"),
            ..request
        };
        PreparedRequest {
            kind: RequestKind::Read,
            path: "/etcdserverpb.KV/Range",
            frame: frame(&request),
            watchers: 0,
        }
    }

    fn put_of(&mut self, number: u64) -> PutRequest {
        let start = pick_below(&mut self.random, POOL_BYTES as u64) as usize;
        let value = self.pool.slice(start..start + self.value_size);
        PutRequest {
            key: key(number, self.key_size),
            value,
            ..PutRequest::default()
        }
    }
}

/// Returns the key with this number: the number in base 36, padded with `k` on the left to `size` bytes.
pub(super) fn key(number: u64, size: usize) -> Bytes {
    let mut key = vec![b'k'; size];
    let mut rest = number;
    for byte in key.iter_mut().rev().take(8) {
        *byte = b"0123456789abcdefghijklmnopqrstuvwxyz"[(rest % 36) as usize];
        rest /= 36;
    }
    Bytes::from(key)
}

/// Returns a number below `bound`. Unlike [`Random::below`] it needs no division, and the keys of a `--seed` depend on it.
fn pick_below(random: &mut Random, bound: u64) -> u64 {
    ((u128::from(random.next_u64()) * u128::from(bound)) >> 64) as u64
}
