//! The permissions that each API call requires, as in etcd: access to keys, the root role, or any user.

use bytes::Bytes;
use proto::etcdserverpb::cluster_server::Cluster;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::request_op;
use proto::etcdserverpb::watch_server::Watch;
use proto::etcdserverpb::*;
use proto::v3electionpb::election_server::Election;
use proto::v3electionpb::*;
use proto::v3lockpb::lock_server::Lock;
use proto::v3lockpb::*;
use storage::machine::auth::Access::{Read, Write};
use tonic::{Request, Status, Streaming};

use super::super::lock_queue::{behind, prefix};
use super::Answer;
use super::guard::{Asker, Guard, allow};
use crate::Api;

/// Allows any existing user.
fn anybody<M>(asker: &Asker<'_>, _: &M) -> Result<(), Status> {
    asker.exists()
}

/// Allows any authenticated client. As in etcd, a verified certificate is enough, even if no user has its name.
fn authenticated<M>(_: &Asker<'_>, _: &M) -> Result<(), Status> {
    Ok(())
}

fn root<M>(asker: &Asker<'_>, _: &M) -> Result<(), Status> {
    asker.is_root()
}

fn range(asker: &Asker<'_>, range: &RangeRequest) -> Result<(), Status> {
    asker.may(Read, &range.key, &range.range_end)
}

fn put(asker: &Asker<'_>, put: &PutRequest) -> Result<(), Status> {
    asker.may(Write, &put.key, b"")?;
    if put.prev_kv {
        asker.may(Read, &put.key, b"")?;
    }
    Ok(())
}

fn delete(asker: &Asker<'_>, delete: &DeleteRangeRequest) -> Result<(), Status> {
    asker.may(Write, &delete.key, &delete.range_end)?;
    if delete.prev_kv {
        asker.may(Read, &delete.key, &delete.range_end)?;
    }
    Ok(())
}

/// Checks both branches, because it is not known yet which one will run. The protobuf decoder limits the recursion
/// depth.
fn txn(asker: &Asker<'_>, txn: &TxnRequest) -> Result<(), Status> {
    for Compare { key, range_end, .. } in &txn.compare {
        asker.may(Read, key, range_end)?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(request_op::Request::RequestRange(op)) => range(asker, op)?,
            Some(request_op::Request::RequestPut(op)) => put(asker, op)?,
            Some(request_op::Request::RequestDeleteRange(op)) => delete(asker, op)?,
            Some(request_op::Request::RequestTxn(op)) => self::txn(asker, op)?,
            None => {}
        }
    }
    Ok(())
}

/// Returns the lease as a list, which is empty for the id 0.
fn named(lease: i64) -> Vec<i64> {
    (lease != 0).then_some(lease).into_iter().collect()
}

/// Returns all leases to which a transaction attaches keys.
fn leases(txn: &TxnRequest) -> Vec<i64> {
    let mut found = Vec::new();
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(request_op::Request::RequestPut(put)) => found.extend(named(put.lease)),
            Some(request_op::Request::RequestTxn(txn)) => found.extend(leases(txn)),
            _ => {}
        }
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Returns whether a transaction is read-only, and so does not go through the log.
fn only_reads(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).all(|op| match &op.request {
        Some(request_op::Request::RequestRange(_)) | None => true,
        Some(request_op::Request::RequestPut(_) | request_op::Request::RequestDeleteRange(_)) => false,
        Some(request_op::Request::RequestTxn(txn)) => only_reads(txn),
    })
}

#[tonic::async_trait]
impl Kv for Guard {
    async fn range(&self, request: Request<RangeRequest>) -> Answer<RangeResponse> {
        self.show(
            request,
            range,
            |api, request| async move { Kv::range(&api, request).await },
        )
        .await
    }

    type RangeStreamStream = <Api as Kv>::RangeStreamStream;

    async fn range_stream(&self, request: Request<RangeRequest>) -> Answer<Self::RangeStreamStream> {
        self.show(request, range, |api, request| async move {
            Kv::range_stream(&api, request).await
        })
        .await
    }

    async fn put(&self, request: Request<PutRequest>) -> Answer<PutResponse> {
        let lease = |put: &PutRequest| named(put.lease);
        self.pass_with(request, lease, put, |api, request| async move {
            Kv::put(&api, request).await
        })
        .await
    }

    async fn delete_range(&self, request: Request<DeleteRangeRequest>) -> Answer<DeleteRangeResponse> {
        self.pass(request, delete, |api, request| async move {
            Kv::delete_range(&api, request).await
        })
        .await
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Answer<TxnResponse> {
        let call = |api: Api, request| async move { Kv::txn(&api, request).await };
        if only_reads(request.get_ref()) {
            return self.show(request, txn, call).await;
        }
        self.pass_with(request, leases, txn, call).await
    }

    async fn compact(&self, request: Request<CompactionRequest>) -> Answer<CompactionResponse> {
        self.pass(
            request,
            root,
            |api, request| async move { Kv::compact(&api, request).await },
        )
        .await
    }
}

#[tonic::async_trait]
impl Lease for Guard {
    async fn lease_grant(&self, request: Request<LeaseGrantRequest>) -> Answer<LeaseGrantResponse> {
        self.pass(request, anybody, |api, request| async move {
            api.lease_grant(request).await
        })
        .await
    }

    async fn lease_revoke(&self, request: Request<LeaseRevokeRequest>) -> Answer<LeaseRevokeResponse> {
        let lease = |revoke: &LeaseRevokeRequest| named(revoke.id);
        self.pass_with(request, lease, anybody, |api, request| async move {
            api.lease_revoke(request).await
        })
        .await
    }

    type LeaseKeepAliveStream = <Api as Lease>::LeaseKeepAliveStream;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Answer<Self::LeaseKeepAliveStream> {
        self.weigh(request.metadata(), request.extensions(), &[], |asker| asker.exists())
            .await?;
        self.api.lease_keep_alive(request).await
    }

    async fn lease_time_to_live(&self, request: Request<LeaseTimeToLiveRequest>) -> Answer<LeaseTimeToLiveResponse> {
        let (metadata, extensions) = (request.metadata().clone(), request.extensions().clone());
        let response = self.show(request, anybody, |api, request| async move {
            api.lease_time_to_live(request).await
        });
        let response = response.await?;
        // Check the keys in the response, not those that the lease had before.
        let keys = &response.get_ref().keys;
        if !keys.is_empty() {
            let theirs = |asker: &Asker<'_>| keys.iter().try_for_each(|key| asker.may(Read, key, b""));
            self.judge(&metadata, &extensions, theirs)?;
        }
        Ok(response)
    }

    async fn lease_leases(&self, request: Request<LeaseLeasesRequest>) -> Answer<LeaseLeasesResponse> {
        let mut standing = self.api.standing_of_user(&request);
        let response = self.show(request, anybody, |api, request| async move {
            api.lease_leases(request).await
        });
        let response = response.await?;
        standing.holds()?;
        if let Some(user) = standing.limited_user() {
            let leases = response.get_ref().leases.iter().map(|lease| lease.id);
            allow(self.api.has_keys_of(&user, Read, leases.collect()).await?)?;
        }
        Ok(response)
    }
}

#[tonic::async_trait]
impl Watch for Guard {
    type WatchStream = <Api as Watch>::WatchStream;

    /// The user and the permissions are checked for each watch on the stream.
    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Answer<Self::WatchStream> {
        self.api.watch(request).await
    }
}

#[tonic::async_trait]
impl Cluster for Guard {
    async fn member_add(&self, request: Request<MemberAddRequest>) -> Answer<MemberAddResponse> {
        self.pass(
            request,
            root,
            |api, request| async move { api.member_add(request).await },
        )
        .await
    }

    async fn member_remove(&self, request: Request<MemberRemoveRequest>) -> Answer<MemberRemoveResponse> {
        self.pass(
            request,
            root,
            |api, request| async move { api.member_remove(request).await },
        )
        .await
    }

    async fn member_update(&self, request: Request<MemberUpdateRequest>) -> Answer<MemberUpdateResponse> {
        self.pass(
            request,
            root,
            |api, request| async move { api.member_update(request).await },
        )
        .await
    }

    async fn member_list(&self, request: Request<MemberListRequest>) -> Answer<MemberListResponse> {
        self.show(request, anybody, |api, request| async move {
            api.member_list(request).await
        })
        .await
    }

    async fn member_promote(&self, request: Request<MemberPromoteRequest>) -> Answer<MemberPromoteResponse> {
        self.pass(request, root, |api, request| async move {
            api.member_promote(request).await
        })
        .await
    }
}

#[tonic::async_trait]
impl Maintenance for Guard {
    async fn alarm(&self, request: Request<AlarmRequest>) -> Answer<AlarmResponse> {
        if request.get_ref().action == i32::from(alarm_request::AlarmAction::Get) {
            return self
                .show(request, anybody, |api, request| async move { api.alarm(request).await })
                .await;
        }
        self.pass(request, root, |api, request| async move { api.alarm(request).await })
            .await
    }

    async fn status(&self, request: Request<StatusRequest>) -> Answer<StatusResponse> {
        self.show(request, authenticated, |api, request| async move {
            Maintenance::status(&api, request).await
        })
        .await
    }

    async fn defragment(&self, request: Request<DefragmentRequest>) -> Answer<DefragmentResponse> {
        self.pass(
            request,
            root,
            |api, request| async move { api.defragment(request).await },
        )
        .await
    }

    async fn hash(&self, request: Request<HashRequest>) -> Answer<HashResponse> {
        self.show(request, root, |api, request| async move { api.hash(request).await })
            .await
    }

    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Answer<HashKvResponse> {
        self.show(request, root, |api, request| async move { api.hash_kv(request).await })
            .await
    }

    type SnapshotStream = <Api as Maintenance>::SnapshotStream;

    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Answer<Self::SnapshotStream> {
        self.show(request, root, |api, request| async move { api.snapshot(request).await })
            .await
    }

    async fn move_leader(&self, request: Request<MoveLeaderRequest>) -> Answer<MoveLeaderResponse> {
        self.pass(
            request,
            root,
            |api, request| async move { api.move_leader(request).await },
        )
        .await
    }
}

/// Checks read access to all keys of a lock or election, which is needed to see its holder.
pub(super) fn holder(asker: &Asker<'_>, name: &Bytes) -> Result<(), Status> {
    let prefix = prefix(name);
    asker.may(Read, &prefix, &behind(&prefix))
}

/// Checks read and write access to all keys of a lock or election, which is needed to join its queue.
fn queue(asker: &Asker<'_>, name: &Bytes) -> Result<(), Status> {
    let prefix = prefix(name);
    holder(asker, name)?;
    asker.may(Write, &prefix, &behind(&prefix))
}

#[tonic::async_trait]
impl Lock for Guard {
    async fn lock(&self, request: Request<LockRequest>) -> Answer<LockResponse> {
        let lease = |lock: &LockRequest| named(lock.lease);
        let check = |asker: &Asker<'_>, lock: &LockRequest| queue(asker, &lock.name);
        self.pass_with(request, lease, check, |api, request| async move {
            Lock::lock(&api, request).await
        })
        .await
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Answer<UnlockResponse> {
        let check = |asker: &Asker<'_>, lock: &UnlockRequest| asker.may(Write, &lock.key, b"");
        self.pass(request, check, |api, request| async move { api.unlock(request).await })
            .await
    }
}

/// Checks write access to the key of an election's leader.
fn office(asker: &Asker<'_>, leader: Option<&LeaderKey>) -> Result<(), Status> {
    leader.map_or(Ok(()), |leader| asker.may(Write, &leader.key, b""))
}

#[tonic::async_trait]
impl Election for Guard {
    async fn campaign(&self, request: Request<CampaignRequest>) -> Answer<CampaignResponse> {
        let lease = |campaign: &CampaignRequest| named(campaign.lease);
        let check = |asker: &Asker<'_>, campaign: &CampaignRequest| queue(asker, &campaign.name);
        self.pass_with(request, lease, check, |api, request| async move {
            api.campaign(request).await
        })
        .await
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Answer<ProclaimResponse> {
        let lease = |proclaim: &ProclaimRequest| named(proclaim.leader.as_ref().map_or(0, |leader| leader.lease));
        let check = |asker: &Asker<'_>, proclaim: &ProclaimRequest| office(asker, proclaim.leader.as_ref());
        self.pass_with(request, lease, check, |api, request| async move {
            api.proclaim(request).await
        })
        .await
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Answer<LeaderResponse> {
        let check = |asker: &Asker<'_>, leader: &LeaderRequest| holder(asker, &leader.name);
        self.show(request, check, |api, request| async move { api.leader(request).await })
            .await
    }

    type ObserveStream = <Api as Election>::ObserveStream;

    async fn observe(&self, request: Request<LeaderRequest>) -> Answer<Self::ObserveStream> {
        let check = |asker: &Asker<'_>, leader: &LeaderRequest| holder(asker, &leader.name);
        self.show(request, check, |api, request| async move { api.observe(request).await })
            .await
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Answer<ResignResponse> {
        let check = |asker: &Asker<'_>, resign: &ResignRequest| office(asker, resign.leader.as_ref());
        self.pass(request, check, |api, request| async move { api.resign(request).await })
            .await
    }
}
