//! Requests for leases, attached keys and locks.

use std::time::Duration;

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest, PutRequest, TxnRequest,
};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tonic::codegen::tokio_stream;
use tonic::{Code, Request, Status};

use super::{Connection, REQUEST_TIMEOUT, TxnOp, WriteCondition, compare, put, range, step, with_deadline};

/// How long a client waits for a lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(4);

/// An acquired lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeldLock {
    /// The key that exists as long as the lock is held.
    pub(crate) key: String,
    /// The store's revision at the acquisition.
    pub(crate) revision: i64,
}

impl Connection {
    /// Requests a lease with this ID, and returns its TTL in seconds.
    pub(crate) async fn grant(&self, id: i64, ttl: i64) -> Result<i64, Status> {
        let mut client = LeaseClient::new(self.channel.clone());
        let request = with_deadline(LeaseGrantRequest { id, ttl });
        Ok(with_timeout(REQUEST_TIMEOUT, client.lease_grant(request))
            .await?
            .into_inner()
            .ttl)
    }

    /// Renews a lease. Returns its new TTL in seconds, or 0 if it does not exist.
    pub(crate) async fn keep_alive(&self, id: i64) -> Result<i64, Status> {
        let mut client = LeaseClient::new(self.channel.clone());
        let question = tokio_stream::once(LeaseKeepAliveRequest { id });
        let answer = async {
            let mut answers = client.lease_keep_alive(question).await?.into_inner();
            answers.message().await
        };
        let answer = with_timeout(REQUEST_TIMEOUT, answer).await?;
        answer
            .map(|kept| kept.ttl)
            .ok_or_else(|| Status::unavailable("no answer"))
    }

    pub(crate) async fn revoke(&self, id: i64) -> Result<(), Status> {
        let mut client = LeaseClient::new(self.channel.clone());
        with_timeout(
            REQUEST_TIMEOUT,
            client.lease_revoke(with_deadline(LeaseRevokeRequest { id })),
        )
        .await?;
        Ok(())
    }

    /// Returns the IDs of all leases.
    pub(crate) async fn leases(&self) -> Result<Vec<i64>, Status> {
        let mut client = LeaseClient::new(self.channel.clone());
        let answer = with_timeout(
            REQUEST_TIMEOUT,
            client.lease_leases(with_deadline(LeaseLeasesRequest {})),
        )
        .await?;
        Ok(answer.into_inner().leases.into_iter().map(|lease| lease.id).collect())
    }

    /// Writes a key and attaches it to a lease, or to none if `lease` is 0.
    pub(crate) async fn attach(&mut self, key: &str, lease: i64) -> Result<(), Status> {
        let request = PutRequest {
            lease,
            ..put(key, &[1])
        };
        with_timeout(REQUEST_TIMEOUT, self.client.put(with_deadline(request))).await?;
        Ok(())
    }

    /// Like [`Connection::attach`], but sets no deadline, and cancels the call after `delay`.
    pub(crate) async fn attach_and_cancel(&mut self, key: &str, lease: i64, delay: Duration) {
        let request = PutRequest {
            lease,
            ..put(key, &[1])
        };
        // The client does not learn the outcome.
        let _ = with_timeout(delay, self.client.put(request)).await;
    }

    /// Returns whether the key exists.
    pub(crate) async fn exists(&mut self, key: &str) -> Result<bool, Status> {
        let answer = with_timeout(REQUEST_TIMEOUT, self.client.range(with_deadline(range(key, false)))).await?;
        Ok(!answer.into_inner().kvs.is_empty())
    }

    /// Waits for a lock, and acquires it with this lease.
    pub(crate) async fn lock(&self, name: &str, lease: i64) -> Result<HeldLock, Status> {
        let mut client = LockClient::new(self.channel.clone());
        let mut request = Request::new(LockRequest {
            name: name.to_owned().into(),
            lease,
        });
        request.set_timeout(LOCK_TIMEOUT);
        let answer = with_timeout(LOCK_TIMEOUT * 11 / 10, client.lock(request))
            .await?
            .into_inner();
        Ok(HeldLock {
            key: String::from_utf8_lossy(&answer.key).into_owned(),
            revision: answer.header.map_or(0, |header| header.revision),
        })
    }

    /// Injects a deliberate bug: joins the lock's queue, and claims the lock without waiting for earlier clients.
    pub(crate) async fn lock_without_waiting(&mut self, name: &str, lease: i64) -> Result<HeldLock, Status> {
        let key = format!("{name}/{lease:x}");
        let place = PutRequest {
            lease,
            ..put(&key, &[1])
        };
        let txn = TxnRequest {
            compare: vec![compare(&key, WriteCondition::Version(0))],
            success: vec![step(TxnOp::RequestPut(place))],
            ..TxnRequest::default()
        };
        let answer = with_timeout(REQUEST_TIMEOUT, self.client.txn(with_deadline(txn)))
            .await?
            .into_inner();
        let revision = answer.header.map_or(0, |header| header.revision);
        Ok(HeldLock { key, revision })
    }

    pub(crate) async fn unlock(&self, held: &HeldLock) -> Result<(), Status> {
        let mut client = LockClient::new(self.channel.clone());
        let key = held.key.clone().into();
        with_timeout(REQUEST_TIMEOUT, client.unlock(with_deadline(UnlockRequest { key }))).await?;
        Ok(())
    }
}

/// Returns whether this error means that the lease does not exist.
pub(crate) fn is_lease_not_found(status: &Status) -> bool {
    status.code() == Code::NotFound && status.message() == "etcdserver: requested lease not found"
}

/// Enforces the deadline in the client, because a paused node cannot enforce it.
async fn with_timeout<T>(limit: Duration, answer: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let answer = tokio::time::timeout(limit, answer).await;
    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
}
