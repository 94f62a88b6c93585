//! Counts the sequential requests that a call sends to the core, and tests the races of calls that need only one.

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::response_op::Response as OpResponse;
use proto::etcdserverpb::*;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, ProclaimRequest};
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use status::{MemberStatus, NodeStatus};
use storage::machine::Command;
use storage::machine::auth::{Access, AuthChange, KeyRange};
use tonic::{Response, Status};

use super::lagging::{AuthFixture, LEASE, refused};
use super::requests::{compare, key, op, put, txn};
use super::standalone::StandaloneNode;
use super::users::with_token;

fn leased_put(key: &str) -> PutRequest {
    PutRequest {
        lease: LEASE,
        ..put(key, "v")
    }
}

impl AuthFixture {
    /// Asserts that `call` succeeds in one round trip, with this many requests to the core.
    async fn in_one_trip<T>(&self, requests: usize, call: impl Future<Output = Result<Response<T>, Status>>) -> T {
        let name = std::any::type_name::<T>();
        let (result, trips) = self.node.count_round_trips(requests, call).await;
        assert_eq!(trips, 1, "{name}");
        result.expect(name).into_inner()
    }

    /// Returns the result of a put, and its round trips.
    async fn count_put(&self, token: &str, put: PutRequest) -> (Result<Response<PutResponse>, Status>, usize) {
        let mut kv = KvClient::new(self.channel.clone());
        self.node.count_round_trips(1, kv.put(with_token(token, put))).await
    }

    /// Makes the node catch up, and returns whether a key exists.
    async fn has_key(&self, name: &str) -> bool {
        let mut kv = KvClient::new(self.channel.clone());
        let found = kv.range(with_token(&self.root, key(name))).await;
        found.expect("a read").into_inner().count == 1
    }

    fn grant_to_ann(&self, key: String, range_end: &'static str) {
        let (key, range_end) = (key.into(), range_end.into());
        let (role, keys, access) = ("ann".to_owned(), KeyRange { key, range_end }, Access::Write);
        let grant = AuthChange::GrantPermission { role, keys, access };
        self.node.choose_remotely(Command::Auth(grant));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_with_a_lease_take_one_round_trip() {
    let fixture = AuthFixture::start().await;
    let mut kv = KvClient::new(fixture.channel.clone());
    let mut leases = LeaseClient::new(fixture.channel.clone());
    let mut locks = LockClient::new(fixture.channel.clone());
    let mut elections = ElectionClient::new(fixture.channel.clone());
    for (token, name) in [(&fixture.ann, "a/ann"), (&fixture.root, "a/root")] {
        fixture
            .in_one_trip(1, kv.put(with_token(token, leased_put(name))))
            .await;
        let again = PutRequest {
            prev_kv: true,
            ..leased_put(name)
        };
        let replaced = fixture.in_one_trip(1, kv.put(with_token(token, again))).await;
        assert_eq!(replaced.prev_kv.expect("the first version").version, 1);

        let condition = compare(name, CompareResult::Equal, TargetUnion::Version(0));
        let request = txn(vec![condition], vec![], vec![op(leased_put(name)), op(key(name))]);
        let reply = fixture.in_one_trip(1, kv.txn(with_token(token, request))).await;
        let read = &reply.responses[1].response;
        assert!(!reply.succeeded && matches!(read, Some(OpResponse::ResponseRange(it)) if it.kvs[0].version == 3));

        // Without a lease, the node also grants one.
        for (lease, requests) in [(LEASE, 1), (0, 2)] {
            let lock = LockRequest {
                name: format!("{name}/lock{lease}").into(),
                lease,
            };
            fixture.in_one_trip(requests, locks.lock(with_token(token, lock))).await;
        }
        let (name, value) = (format!("{name}/election").into(), "v".into());
        let campaign = with_token(
            token,
            CampaignRequest {
                name,
                lease: LEASE,
                value,
            },
        );
        let leader = fixture.in_one_trip(1, elections.campaign(campaign)).await.leader;
        let proclaim = with_token(
            token,
            ProclaimRequest {
                leader,
                value: "w".into(),
            },
        );
        fixture.in_one_trip(1, elections.proclaim(proclaim)).await;

        let with_keys = with_token(token, LeaseTimeToLiveRequest { id: LEASE, keys: true });
        let left = fixture.in_one_trip(2, leases.lease_time_to_live(with_keys)).await;
        assert_eq!(left.keys[0], "a/ann");
        let keep_alive = async {
            let once = tokio_stream::once(LeaseKeepAliveRequest { id: LEASE });
            let mut responses = leases.lease_keep_alive(with_token(token, once)).await?.into_inner();
            responses.message().await.map(Response::new)
        };
        assert_eq!(fixture.in_one_trip(1, keep_alive).await.expect("a response").ttl, 600);
    }
    drop((kv, leases, locks, elections));
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administrative_calls_take_one_round_trip() {
    let fixture = AuthFixture::start().await;
    let mut maintenance = MaintenanceClient::new(fixture.channel.clone());
    for action in [AlarmAction::Activate, AlarmAction::Get, AlarmAction::Deactivate] {
        let request = AlarmRequest {
            action: action.into(),
            member_id: 1,
            alarm: AlarmType::Nospace.into(),
        };
        let call = maintenance.alarm(with_token(&fixture.root, request));
        assert_eq!(fixture.in_one_trip(1, call).await.alarms.len(), 1);
    }
    let snapshot = maintenance.snapshot(with_token(&fixture.root, SnapshotRequest {}));
    drop(fixture.in_one_trip(1, snapshot).await);
    drop(maintenance);
    fixture.stop().await;
}

/// U2.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compaction_without_a_user_takes_one_round_trip_and_fails_once_authentication_is_enabled() {
    let fixture = AuthFixture::start().await;
    let mut kv = KvClient::new(fixture.channel.clone());
    let compaction = |revision| CompactionRequest {
        revision,
        physical: false,
    };
    fixture.write_remotely("a/1", 0);
    fixture.node.choose_remotely(Command::Auth(AuthChange::Disable));
    assert!(fixture.has_key("a/1").await);
    fixture.in_one_trip(1, kv.compact(compaction(1))).await;

    let secret = vec![7; 32].into();
    fixture
        .node
        .choose_remotely(Command::Auth(AuthChange::Enable { secret }));
    let rejected = kv.compact(compaction(2)).await.expect_err("a user is needed");
    assert_eq!(rejected.code(), tonic::Code::InvalidArgument, "{rejected}");
    fixture.node.choose_remotely(Command::Auth(AuthChange::Disable));
    kv.compact(compaction(2)).await.expect("the rejected one had no effect");
    drop(kv);
    fixture.stop().await;
}

/// U15.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_has_no_effect_if_another_node_has_just_attached_a_key_of_another_user() {
    let fixture = AuthFixture::start().await;
    for foreign in ["\0", "e.", "e0", "z"] {
        fixture.write_remotely(foreign, LEASE);
        let (result, trips) = fixture.count_put(&fixture.eve, leased_put("e/1")).await;
        refused(foreign, result);
        assert_eq!((trips, fixture.has_key("e/1").await), (1, false));
        fixture.write_remotely(foreign, 0);
    }

    // The node has not applied the last detachment yet, nor the revocation below.
    let (result, trips) = fixture.count_put(&fixture.eve, leased_put("e/1")).await;
    assert_eq!((result.is_ok(), trips), (true, 1));
    fixture.revoke_remotely("eve", "e");
    refused("a put", fixture.count_put(&fixture.eve, leased_put("e/2")).await.0);
    fixture.stop().await;
}

/// U15.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_many_permissions_a_key_that_the_node_has_not_seen_costs_a_second_round_trip() {
    let fixture = AuthFixture::start().await;
    (10..30).for_each(|number| fixture.grant_to_ann(format!("m{number}"), ""));
    assert!(!fixture.has_key("m10").await);
    let count_put = async |key| {
        let (result, trips) = fixture.count_put(&fixture.ann, leased_put(key)).await;
        (result.is_ok(), trips)
    };
    assert_eq!([count_put("m10").await, count_put("m11").await], [(true, 1); 2]);

    fixture.write_remotely("m12", LEASE);
    assert_eq!([count_put("m13").await, count_put("m14").await], [(true, 2), (true, 1)]);
    fixture.write_remotely("m125", LEASE);
    refused("a put", fixture.count_put(&fixture.ann, leased_put("m15")).await.0);
    assert!(!fixture.has_key("m15").await);
    fixture.stop().await;
}

/// U15.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conditional_put_takes_one_round_trip_while_a_member_is_down() {
    let status = NodeStatus {
        members: vec![MemberStatus::default()],
        ..NodeStatus::default()
    };
    let fixture = AuthFixture::on(StandaloneNode::start_with_status(status).await).await;
    fixture.write_remotely("a/1", LEASE);
    refused("a put", fixture.count_put(&fixture.eve, leased_put("e/1")).await.0);
    let (result, trips) = fixture.count_put(&fixture.ann, leased_put("a/2")).await;
    assert_eq!((result.is_ok(), trips), (true, 1));
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conditional_put_fails_with_the_error_of_a_plain_one() {
    let fixture = AuthFixture::start().await;
    for (lease, expected) in [(LEASE, "key not found"), (99, "requested lease not found")] {
        let request = PutRequest {
            lease,
            ignore_value: true,
            ..put("a/1", "")
        };
        let error = fixture.count_put(&fixture.ann, request).await.0.expect_err("no key");
        assert_eq!(error.message(), format!("etcdserver: {expected}"));
    }
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_needs_a_read_barrier_only_if_its_user_may_not_write_every_key() {
    let fixture = AuthFixture::start().await;
    fixture.grant_to_ann("\0".to_owned(), "\0");
    assert!(!fixture.has_key("a").await);
    let mut leases = LeaseClient::new(fixture.channel.clone());
    for (token, expected) in [(&fixture.root, 1), (&fixture.ann, 1), (&fixture.eve, 2)] {
        let grant = with_token(token, LeaseGrantRequest { ttl: 600, id: 1 });
        fixture.in_one_trip(1, leases.lease_grant(grant)).await;
        let revoke = leases.lease_revoke(with_token(token, LeaseRevokeRequest { id: 1 }));
        let (result, trips) = fixture.node.count_round_trips(1, revoke).await;
        assert_eq!((result.is_ok(), trips), (true, expected));
    }
    drop(leases);
    fixture.stop().await;
}
