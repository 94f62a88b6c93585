//! A client that holds a lease through one node.

use std::time::{Duration, Instant};

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest};
use tonic::Status;
use tonic::transport::Channel;

use super::Member;

/// A client that keeps a lease with one attached key alive.
pub(crate) struct LeaseHolder {
    client: LeaseClient<Channel>,
    /// The lease's id.
    pub(crate) id: i64,
    /// The lease's TTL.
    pub(crate) ttl: Duration,
    /// When the last acknowledged request was sent.
    pub(crate) kept: Instant,
}

impl LeaseHolder {
    /// Requests a lease with a TTL of `seconds` and attaches `key` to it.
    pub(crate) async fn start(member: &Member, seconds: i64, key: &str) -> Result<LeaseHolder, Status> {
        let channel = member.channel();
        let mut client = LeaseClient::new(channel.clone());
        let kept = Instant::now();
        let granted = client
            .lease_grant(LeaseGrantRequest { ttl: seconds, id: 0 })
            .await?
            .into_inner();
        let put = PutRequest {
            lease: granted.id,
            ..super::put(key, "held")
        };
        proto::etcdserverpb::kv_client::KvClient::new(channel).put(put).await?;
        Ok(LeaseHolder {
            client,
            id: granted.id,
            ttl: Duration::from_secs(granted.ttl.unsigned_abs()),
            kept,
        })
    }

    /// Sends a keep-alive and returns whether the lease still exists.
    pub(crate) async fn keep_alive(&mut self) -> Result<bool, Status> {
        let sent = Instant::now();
        let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: self.id }]);
        let mut answers = self.client.lease_keep_alive(requests).await?.into_inner();
        let answer = answers
            .message()
            .await?
            .ok_or_else(|| Status::unavailable("no answer"))?;
        if answer.ttl > 0 {
            self.kept = sent;
        }
        Ok(answer.ttl > 0)
    }
}
