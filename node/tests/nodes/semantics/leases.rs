//! Steps with leases, and with the locks and elections that use them. They run late, because leases expire.

use std::time::Duration;

use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    PutRequest,
};
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tonic::Status;
use tonic::transport::Channel;

use super::answers::{show_header, show_kv};
use super::requests::{key, op, put, span, txn};
use super::steps::StepRecorder;

fn leased(key: &str, lease: i64) -> PutRequest {
    PutRequest { lease, ..put(key, "v") }
}

fn lease_is(key: &str, lease: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Lease as i32,
        key: key.to_owned().into(),
        target_union: Some(TargetUnion::Lease(lease)),
        ..Compare::default()
    }
}

impl StepRecorder {
    async fn grant(&mut self, name: &str, client: &mut LeaseClient<Channel>, id: i64, ttl: i64) {
        let answer = client.lease_grant(LeaseGrantRequest { ttl, id }).await;
        let answer = answer.map(|answer| {
            let answer = answer.into_inner();
            let header = show_header(&answer.header);
            format!("{header}id {}, ttl {}, error {:?}", answer.id, answer.ttl, answer.error)
        });
        self.record(name, answer);
    }

    async fn revoke(&mut self, name: &str, client: &mut LeaseClient<Channel>, id: i64) {
        let answer = client.lease_revoke(LeaseRevokeRequest { id }).await;
        self.record(name, answer.map(|answer| show_header(&answer.into_inner().header)));
    }

    /// Records a lease's time to live. The remaining time varies, so it is only checked to be nearly the full TTL. The
    /// keys are sorted, because etcd lists them in any order.
    async fn time_to_live(&mut self, name: &str, client: &mut LeaseClient<Channel>, id: i64, keys: bool) {
        let answer = client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys }).await;
        let answer = answer.map(|answer| {
            let mut answer = answer.into_inner();
            answer.keys.sort_unstable();
            let left = match answer.ttl {
                ttl if answer.granted_ttl - 30 < ttl && ttl <= answer.granted_ttl && ttl > 0 => "nearly all".to_owned(),
                ttl => ttl.to_string(),
            };
            let header = show_header(&answer.header);
            let (id, granted, keys) = (answer.id, answer.granted_ttl, answer.keys);
            format!("{header}id {id}, granted {granted}, left {left}, keys {keys:?}")
        });
        self.record(name, answer);
    }

    async fn keep_alive(&mut self, name: &str, client: &mut LeaseClient<Channel>, leases: &[i64]) {
        let questions = leases
            .iter()
            .map(|id| LeaseKeepAliveRequest { id: *id })
            .collect::<Vec<_>>();
        let answer = async {
            let mut answers = client
                .lease_keep_alive(tokio_stream::iter(questions))
                .await?
                .into_inner();
            let mut text = String::new();
            while let Some(answer) = answers.message().await? {
                let header = show_header(&answer.header);
                text += &format!("{header}id {}, ttl {}\n", answer.id, answer.ttl);
            }
            Ok::<_, Status>(text)
        };
        let answer = answer.await;
        self.record(name, answer);
    }

    async fn list(&mut self, name: &str, client: &mut LeaseClient<Channel>) {
        let answer = client.lease_leases(LeaseLeasesRequest {}).await;
        let answer = answer.map(|answer| {
            let answer = answer.into_inner();
            let mut leases: Vec<i64> = answer.leases.iter().map(|lease| lease.id).collect();
            leases.sort_unstable();
            format!("{}{leases:?}", show_header(&answer.header))
        });
        self.record(name, answer);
    }

    pub(crate) async fn leases(&mut self, channel: Channel) {
        let client = &mut LeaseClient::new(channel);
        self.list("no leases", client).await;
        self.grant("a lease", client, 7, 100).await;
        self.grant("a short lease", client, 8, 1).await;
        self.revoke("the short lease revoked", client, 8).await;
        self.grant("a lease of no time", client, 8, 0).await;
        self.revoke("the lease of no time revoked", client, 8).await;
        self.grant("a lease of less than no time", client, -8, -5).await;
        self.revoke("a lease with a negative name revoked", client, -8).await;
        self.grant("a lease that exists", client, 7, 50).await;
        self.grant("the longest lease", client, 9, 9_000_000_000).await;
        self.grant("a lease that is too long", client, 10, 9_000_000_001).await;
        self.grant("a lease that exists and is too long", client, 7, i64::MAX)
            .await;
        self.put("a key with a lease", leased("g/a", 7)).await;
        self.put("another", leased("g/b", 7)).await;
        self.put("a key with a lease that does not exist", leased("g/c", 6))
            .await;
        self.range("keys with leases", span("g/", "g0")).await;
        self.time_to_live("what is left", client, 7, false).await;
        self.time_to_live("what is left, with keys", client, 7, true).await;
        self.time_to_live("what is left of none", client, 6, true).await;
        self.keep_alive("keep-alives", client, &[7, 6, 9, 7]).await;
        let keeps = PutRequest {
            ignore_lease: true,
            ..put("g/a", "w")
        };
        self.put("a lease is kept", keeps).await;
        self.put("a lease is not kept", put("g/b", "w")).await;
        self.time_to_live("the keys that are left", client, 7, true).await;
        let unknown = txn(vec![], vec![op(put("g/d", "1")), op(leased("g/e", 6))], vec![]);
        self.txn("a transaction with a lease that does not exist", unknown)
            .await;
        let moved = txn(
            vec![lease_is("g/a", 7)],
            vec![op(leased("g/a", 9)), op(leased("g/b", 7))],
            vec![],
        );
        self.txn("a transaction that compares a lease and moves it", moved)
            .await;
        self.txn(
            "a transaction that compares no lease",
            txn(vec![lease_is("g/x", 0)], vec![], vec![]),
        )
        .await;
        self.list("two leases", client).await;
        self.revoke("a lease revoked", client, 7).await;
        self.range("what is left of the keys", span("g/", "g0")).await;
        self.revoke("a lease revoked again", client, 7).await;
        self.revoke("no lease revoked", client, 0).await;
        self.revoke("the longest lease revoked", client, 9).await;
        self.grant("a lease that ends by itself", client, 11, 2).await;
        self.put("its key", leased("g/z", 11)).await;
        while self
            .kv
            .range(key("g/z"))
            .await
            .is_ok_and(|answer| answer.into_inner().count > 0)
        {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        self.range("its key, gone", key("g/z")).await;
        self.keep_alive("a keep-alive that comes too late", client, &[11]).await;
        self.put("a key with a lease that has ended", leased("g/z", 11)).await;
    }

    pub(crate) async fn locks(&mut self, channel: Channel) {
        let leases = &mut LeaseClient::new(channel.clone());
        let locks = &mut LockClient::new(channel);
        self.grant("a lease for a lock", leases, 0xa1, 600).await;
        self.grant("another lease for it", leases, 0xb2, 600).await;
        let name = "jobs";
        let lock = |lease| LockRequest {
            name: name.into(),
            lease,
        };
        let show = |answer: Result<tonic::Response<proto::v3lockpb::LockResponse>, Status>| {
            let answer = answer?.into_inner();
            Ok(format!("{}{:?}", show_header(&answer.header), answer.key))
        };
        let answer = locks.lock(lock(0xa1)).await;
        self.record("a lock", show(answer));
        let answer = locks.lock(lock(0xa1)).await;
        self.record("a lock that is held by the same lease", show(answer));
        let answer = locks.lock(lock(0xdead)).await;
        self.record("a lock with a lease that does not exist", show(answer));
        // One client waits, and gets the lock when the other releases it.
        let mut waiting = locks.clone();
        let waits = tokio::spawn(async move { waiting.lock(lock(0xb2)).await });
        while self
            .kv
            .range(key("jobs/b2"))
            .await
            .is_ok_and(|answer| answer.into_inner().count == 0)
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let unlocked = locks.unlock(UnlockRequest { key: "jobs/a1".into() }).await;
        self.record(
            "unlocked",
            unlocked.map(|answer| show_header(&answer.into_inner().header)),
        );
        let answer = waits.await.expect("no panic");
        self.record("the lock of the client that waited", show(answer));
        self.range("the line for the lock", span("jobs/", "jobs0")).await;
        let unlocked = locks.unlock(UnlockRequest { key: "jobs/a1".into() }).await;
        self.record(
            "unlocked again",
            unlocked.map(|answer| show_header(&answer.into_inner().header)),
        );
        self.revoke("the lock's lease revoked", leases, 0xb2).await;
        self.range("an empty line for the lock", span("jobs/", "jobs0")).await;
    }

    pub(crate) async fn elections(&mut self, channel: Channel) {
        let client = &mut ElectionClient::new(channel);
        let who = LeaderRequest { name: "boss".into() };
        let show = |answer: LeaderResponse| {
            let kv = answer.kv.as_ref().map(show_kv).unwrap_or_default();
            format!("{}{kv}", show_header(&answer.header))
        };
        let answer = client.leader(who.clone()).await;
        self.record("no leader", answer.map(|answer| show(answer.into_inner())));
        let campaign = |value: &'static str| CampaignRequest {
            name: "boss".into(),
            lease: 0xa1,
            value: value.into(),
        };
        let answer = client.campaign(campaign("me")).await;
        self.record(
            "a campaign",
            answer.map(|answer| {
                let answer = answer.into_inner();
                format!("{}{:?}", show_header(&answer.header), answer.leader)
            }),
        );
        let answer = client.campaign(campaign("still me")).await;
        self.record(
            "a campaign of the leader",
            answer.map(|answer| format!("{:?}", answer.into_inner().leader)),
        );
        let answer = client.leader(who.clone()).await;
        self.record("the leader", answer.map(|answer| show(answer.into_inner())));
        let leader = |rev| LeaderKey {
            name: "boss".into(),
            key: "boss/a1".into(),
            rev,
            lease: 0xa1,
        };
        let answer = client.leader(who.clone()).await;
        let rev = answer
            .ok()
            .and_then(|answer| answer.into_inner().kv)
            .map_or(0, |kv| kv.create_revision);
        let mut observed = client
            .observe(who.clone())
            .await
            .expect("it can be observed")
            .into_inner();
        let answer = observed.message().await;
        self.record(
            "the leader observed",
            answer.map(|answer| answer.map(show).unwrap_or_default()),
        );
        let proclaim = |rev| ProclaimRequest {
            leader: Some(leader(rev)),
            value: "me again".into(),
        };
        let answer = client.proclaim(proclaim(rev)).await;
        self.record(
            "a proclamation",
            answer.map(|answer| show_header(&answer.into_inner().header)),
        );
        let answer = observed.message().await;
        self.record(
            "the proclamation observed",
            answer.map(|answer| answer.map(show).unwrap_or_default()),
        );
        let answer = client.proclaim(proclaim(rev - 1)).await;
        self.record(
            "a proclamation of the former leader",
            answer.map(|answer| show_header(&answer.into_inner().header)),
        );
        let nowhere = ProclaimRequest {
            leader: Some(LeaderKey::default()),
            value: "a value without a key".into(),
        };
        let answer = client.proclaim(nowhere).await;
        self.record("a proclamation without a key", answer.map(|_| String::new()));
        let answer = client.proclaim(ProclaimRequest::default()).await;
        self.record(
            "a proclamation without a leader",
            answer.map(|answer| show_header(&answer.into_inner().header)),
        );
        let answer = client
            .resign(ResignRequest {
                leader: Some(leader(rev)),
            })
            .await;
        self.record(
            "a resignation",
            answer.map(|answer| show_header(&answer.into_inner().header)),
        );
        let answer = client.leader(who).await;
        self.record("no leader again", answer.map(|answer| show(answer.into_inner())));
    }
}
