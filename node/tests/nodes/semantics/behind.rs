//! A node that has not applied the newest changes of users and leases: its clients get their present rights, not the old ones.

use bytes::Bytes;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::*;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest};
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use storage::machine::auth::{Access, AuthChange, Keys};
use storage::machine::{Command, Put};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::alone::Node;
use super::requests::{key, op, put, span, txn};
use super::switched_on::{channel, switch_on};
use super::users::from;

/// A lease that belongs to Ann as long as one of her keys is attached to it.
pub(super) const LEASE: i64 = 7;

/// Users are switched on: Ann has the keys that begin with `a/`, Eve those with `e/`.
pub(super) struct Scene {
    pub(super) node: Node,
    pub(super) channel: Channel,
    pub(super) root: String,
    pub(super) ann: String,
    eve: String,
}

impl Scene {
    pub(super) async fn begin() -> Scene {
        let node = Node::start().await;
        let channel = channel(&node).await;
        let root = switch_on(channel.clone()).await;
        let mut scene = Scene {
            node,
            channel,
            root,
            ann: String::new(),
            eve: String::new(),
        };
        scene.ann = scene.owner("ann", "a").await;
        scene.eve = scene.owner("eve", "e").await;
        let grant = LeaseGrantRequest { ttl: 600, id: LEASE };
        let mut leases = LeaseClient::new(scene.channel.clone());
        leases.lease_grant(from(&scene.ann, grant)).await.expect("granted");
        // The leader's term is in the log now: from here on the node catches up only for requests of clients.
        scene.left(&scene.ann).await.expect("it exists");
        scene
    }

    /// Adds a user with a role of the same name; her token.
    pub(super) async fn user(&self, name: &str, role: &str) -> String {
        let mut auth = AuthClient::new(self.channel.clone());
        let user = AuthUserAddRequest {
            name: name.to_owned(),
            password: "pw".to_owned(),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(from(&self.root, user)).await.expect("a user");
        let grant = AuthUserGrantRoleRequest {
            user: name.to_owned(),
            role: role.to_owned(),
        };
        auth.user_grant_role(from(&self.root, grant)).await.expect("granted");
        let login = AuthenticateRequest {
            name: name.to_owned(),
            password: "pw".to_owned(),
        };
        auth.authenticate(login).await.expect("logged in").into_inner().token
    }

    /// Adds a user with all rights to the keys of a folder; returns the token.
    async fn owner(&self, name: &str, folder: &str) -> String {
        let mut auth = AuthClient::new(self.channel.clone());
        let role = AuthRoleAddRequest { name: name.to_owned() };
        auth.role_add(from(&self.root, role)).await.expect("a role");
        let right = AuthRoleGrantPermissionRequest {
            name: name.to_owned(),
            perm: Some(Permission {
                perm_type: Type::Readwrite.into(),
                key: format!("{folder}/").into(),
                range_end: format!("{folder}0").into(),
            }),
        };
        auth.role_grant_permission(from(&self.root, right))
            .await
            .expect("a right");
        self.user(name, name).await
    }

    /// The token of a user that has just lost the role root, which this node does not know yet.
    async fn dismissed(&self, name: &str) -> String {
        let token = self.user(name, "root").await;
        let (user, role) = (name.to_owned(), "root".to_owned());
        self.node
            .choose_elsewhere(Command::Auth(AuthChange::RevokeRole { user, role }));
        token
    }

    /// Takes the rights to a folder away from a role, through another node.
    pub(super) fn take_away(&self, role: &str, folder: &str) {
        let keys = Keys {
            key: format!("{folder}/").into(),
            range_end: format!("{folder}0").into(),
        };
        let role = role.to_owned();
        self.node
            .choose_elsewhere(Command::Auth(AuthChange::RevokePermission { role, keys }));
    }

    /// Writes one of Ann's keys through another node.
    fn write_elsewhere(&self, key: &'static str, lease: i64) {
        self.node.choose_elsewhere(Command::Put(Put {
            key: Bytes::from_static(key.as_bytes()),
            lease,
            ..Put::default()
        }));
    }

    async fn left(&self, token: &str) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let left = LeaseTimeToLiveRequest { id: LEASE, keys: true };
        let mut leases = LeaseClient::new(self.channel.clone());
        leases.lease_time_to_live(from(token, left)).await
    }

    pub(super) async fn end(self) {
        drop(self.channel);
        self.node.stop().await;
    }
}

/// Fails unless the answer is `permission denied`.
pub(super) fn refused<T>(what: &str, answer: Result<T, Status>) {
    let status = answer.err().unwrap_or_else(|| panic!("{what} was done"));
    assert_eq!(
        (status.code(), status.message()),
        (Code::PermissionDenied, "etcdserver: permission denied"),
        "{what}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_is_not_revoked_by_a_user_that_may_not_write_all_of_its_present_keys() {
    let scene = Scene::begin().await;
    scene.write_elsewhere("a/1", LEASE);
    let revoke = || LeaseRevokeRequest { id: LEASE };
    let mut leases = LeaseClient::new(scene.channel.clone());
    refused("a revocation", leases.lease_revoke(from(&scene.eve, revoke())).await);
    let mut kv = KvClient::new(scene.channel.clone());
    let found = kv.range(from(&scene.ann, key("a/1"))).await.expect("it is hers");
    assert_eq!(found.into_inner().count, 1);
    leases
        .lease_revoke(from(&scene.ann, revoke()))
        .await
        .expect("all keys are hers");
    let found = kv.range(from(&scene.ann, key("a/1"))).await.expect("it is hers");
    assert_eq!(found.into_inner().count, 0);
    drop((leases, kv));
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_is_listed_and_kept_alive_only_for_users_with_rights_to_its_keys() {
    let scene = Scene::begin().await;
    let leases = LeaseClient::new(scene.channel.clone());
    let list = async |token: &str| {
        let listed = leases.clone().lease_leases(from(token, LeaseLeasesRequest {})).await?;
        Ok::<Vec<_>, Status>(listed.into_inner().leases.iter().map(|lease| lease.id).collect())
    };
    let keep_alive = async |token: &str| {
        let once = tokio_stream::once(LeaseKeepAliveRequest { id: LEASE });
        let answers = leases.clone().lease_keep_alive(from(token, once)).await?;
        Ok::<_, Status>(answers.into_inner().message().await?.expect("an answer").ttl)
    };
    for (id, ttl) in [(1, 900), (9, 300)] {
        let grant = from(&scene.eve, LeaseGrantRequest { ttl, id });
        leases.clone().lease_grant(grant).await.expect("granted");
    }
    assert_eq!(keep_alive(&scene.eve).await.expect("it has no keys"), 600);
    scene.write_elsewhere("a/1", LEASE);
    refused("a list", list(&scene.eve).await);
    refused("a keep-alive", keep_alive(&scene.eve).await);
    for token in [&scene.ann, &scene.root] {
        assert_eq!(list(token).await.expect("allowed"), [9, LEASE, 1], "by their ends");
        assert_eq!(keep_alive(token).await.expect("allowed"), 600);
    }
    // The right to read is enough for the list only. This node has not heard of it yet.
    let keys = Keys {
        key: "a/".into(),
        range_end: "a0".into(),
    };
    let right = |access| {
        let (role, keys) = ("eve".to_owned(), keys.clone());
        scene
            .node
            .choose_elsewhere(Command::Auth(AuthChange::GrantPermission { role, keys, access }));
    };
    right(Access::Read);
    list(&scene.eve).await.expect("she may read");
    refused("a keep-alive", keep_alive(&scene.eve).await);
    right(Access::ReadWrite);
    keep_alive(&scene.eve).await.expect("she may write");
    drop(leases);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_attaches_no_keys_to_a_lease_that_has_keys_of_others() {
    let scene = Scene::begin().await;
    scene.write_elsewhere("a/1", LEASE);
    let eve = &scene.eve;
    let mut kv = KvClient::new(scene.channel.clone());
    let attached = PutRequest {
        lease: LEASE,
        ..put("e/1", "")
    };
    refused("a put", kv.put(from(eve, attached.clone())).await);
    let nested = txn(vec![], vec![], vec![op(txn(vec![], vec![op(attached)], vec![]))]);
    refused("a transaction", kv.txn(from(eve, nested)).await);

    let name = || Bytes::from_static(b"e/jobs");
    let mut lock = LockClient::new(scene.channel.clone());
    let locked = lock.lock(from(
        eve,
        LockRequest {
            name: name(),
            lease: LEASE,
        },
    ));
    refused("a lock", locked.await);
    let mut election = ElectionClient::new(scene.channel.clone());
    let campaign = |lease| CampaignRequest {
        name: name(),
        lease,
        value: Bytes::new(),
    };
    refused("a campaign", election.campaign(from(eve, campaign(LEASE))).await);
    let won = election
        .campaign(from(eve, campaign(0)))
        .await
        .expect("a lease of her own");
    let leader = won.into_inner().leader.expect("she leads");
    let proclaim = |lease| ProclaimRequest {
        leader: Some(LeaderKey {
            lease,
            ..leader.clone()
        }),
        value: Bytes::new(),
    };
    refused("a proclamation", election.proclaim(from(eve, proclaim(LEASE))).await);
    let own = election.proclaim(from(eve, proclaim(leader.lease))).await;
    own.expect("what she proclaims goes with her own lease");
    drop((kv, lock, election));
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_result_of_a_read_goes_only_to_a_user_that_has_the_right_now() {
    let scene = Scene::begin().await;
    let mut kv = KvClient::new(scene.channel.clone());
    let take_away = |role: &str, folder: &str| {
        scene.node.choose_elsewhere(Command::Auth(AuthChange::RevokePermission {
            role: role.to_owned(),
            keys: Keys {
                key: format!("{folder}/").into(),
                range_end: format!("{folder}0").into(),
            },
        }));
    };
    take_away("eve", "e");
    let read = txn(vec![], vec![op(span("e/", "e0"))], vec![]);
    refused("a transaction that only reads", kv.txn(from(&scene.eve, read)).await);
    scene.write_elsewhere("a/1", LEASE);
    refused("the keys of a lease", scene.left(&scene.eve).await);
    let told = scene.left(&scene.ann).await.expect("it is hers").into_inner();
    assert_eq!(told.keys, ["a/1"]);
    scene.take_away("ann", "a");
    refused("a read", kv.range(from(&scene.ann, key("a/1"))).await);
    // A right that was just granted works.
    scene.node.choose_elsewhere(Command::Auth(AuthChange::GrantPermission {
        role: "eve".to_owned(),
        keys: Keys {
            key: Bytes::from_static(b"a/1"),
            range_end: Bytes::new(),
        },
        access: Access::Read,
    }));
    kv.range(from(&scene.eve, key("a/1"))).await.expect("she may by now");
    drop(kv);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_tells_nothing_that_was_written_after_the_right_to_it_was_taken_away() {
    let scene = Scene::begin().await;
    let (wants, wanted) = tokio::sync::mpsc::channel(2);
    let watch = |folder: &str| WatchRequest {
        request_union: Some(watch_request::RequestUnion::CreateRequest(WatchCreateRequest {
            key: format!("{folder}/").into(),
            range_end: format!("{folder}0").into(),
            ..WatchCreateRequest::default()
        })),
    };
    wants.send(watch("e")).await.expect("it is heard");
    let mut watches = WatchClient::new(scene.channel.clone());
    let wanted = tokio_stream::wrappers::ReceiverStream::new(wanted);
    let told = watches.watch(from(&scene.eve, wanted)).await.expect("it begins");
    let mut told = told.into_inner();
    assert!(told.message().await.expect("an answer").expect("the first").created);

    let mut kv = KvClient::new(scene.channel.clone());
    kv.put(from(&scene.root, put("e/1", ""))).await.expect("written");
    assert_eq!(told.message().await.expect("an event").expect("hers").events.len(), 1);
    scene.take_away("eve", "e");
    kv.put(from(&scene.root, put("e/2", ""))).await.expect("written");
    let ended = told.message().await.expect_err("it is not hers");
    // After this error etcd's clients open another stream, where the forbidden watches are refused.
    assert_eq!(ended.code(), Code::Unavailable, "{ended}");

    let (again, wanted) = tokio::sync::mpsc::channel(2);
    again.send(watch("e")).await.expect("it is heard");
    let wanted = tokio_stream::wrappers::ReceiverStream::new(wanted);
    let told = watches.watch(from(&scene.eve, wanted)).await.expect("it begins");
    let refused = told
        .into_inner()
        .message()
        .await
        .expect("an answer")
        .expect("the first");
    assert!(
        refused.canceled && refused.cancel_reason.contains("permission denied"),
        "{refused:?}"
    );
    drop((wants, again, watches, kv));
    scene.end().await;
}

/// A client goes from node to node, and knows revisions and rights of any of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_finds_here_what_it_knows_from_another_node() {
    let scene = Scene::begin().await;
    let mut kv = KvClient::new(scene.channel.clone());
    let now = kv
        .range(from(&scene.ann, key("a/1")))
        .await
        .expect("it is hers")
        .into_inner();
    scene.write_elsewhere("a/1", 0);
    let at_once = |revision| RangeRequest {
        serializable: true,
        revision,
        ..key("a/1")
    };
    let next = now.header.expect("a header").revision + 1;
    let found = kv.range(from(&scene.ann, at_once(next))).await.expect("it was written");
    assert_eq!(found.into_inner().count, 1);
    let early = kv
        .range(from(&scene.ann, at_once(next + 1)))
        .await
        .expect_err("nothing more");
    assert!(early.message().contains("future revision"), "{early}");

    scene.node.choose_elsewhere(Command::Auth(AuthChange::GrantPermission {
        role: "eve".to_owned(),
        keys: Keys {
            key: Bytes::from_static(b"a/"),
            range_end: Bytes::from_static(b"a0"),
        },
        access: Access::Read,
    }));
    let (wants, wanted) = tokio::sync::mpsc::channel(1);
    let watch = WatchCreateRequest {
        key: "a/1".into(),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(watch_request::RequestUnion::CreateRequest(watch));
    wants.send(WatchRequest { request_union }).await.expect("it is heard");
    let wanted = tokio_stream::wrappers::ReceiverStream::new(wanted);
    let told = WatchClient::new(scene.channel.clone())
        .watch(from(&scene.eve, wanted))
        .await;
    let mut told = told.expect("it begins").into_inner();
    let begun = told.message().await.expect("an answer").expect("the first");
    assert!(begun.created && !begun.canceled, "{begun:?}");

    // To see who leads takes no right to write.
    let mut election = ElectionClient::new(scene.channel.clone());
    let name = Bytes::from_static(b"a/boss");
    let leader = election.leader(from(&scene.eve, LeaderRequest { name })).await;
    assert_eq!(leader.expect_err("there is none").message(), "election: no leader");
    drop((kv, election, wants, told));
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_are_answered_in_the_order_of_the_questions_refused_ones_too() {
    let scene = Scene::begin().await;
    let (wants, wanted) = tokio::sync::mpsc::channel(4);
    let folders = ["e", "a", "e", "a"];
    for folder in folders {
        let create = WatchCreateRequest {
            key: format!("{folder}/").into(),
            range_end: format!("{folder}0").into(),
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest {
            request_union: Some(watch_request::RequestUnion::CreateRequest(create)),
        };
        wants.send(request).await.expect("there is room for all");
    }
    let mut watches = WatchClient::new(scene.channel.clone());
    let wanted = tokio_stream::wrappers::ReceiverStream::new(wanted);
    let told = watches.watch(from(&scene.eve, wanted)).await.expect("it begins");
    let mut told = told.into_inner();
    for folder in folders {
        let answer = told.message().await.expect("an answer").expect("to each");
        assert_eq!((answer.created, answer.canceled), (true, folder == "a"), "{answer:?}");
    }
    drop((wants, watches));
    scene.end().await;
}

/// None of these calls is a command in the log, where the state machine would check the rights.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_that_was_root_a_moment_ago_neither_gets_the_state_nor_changes_the_cluster() {
    let scene = Scene::begin().await;
    let mut maintenance = MaintenanceClient::new(scene.channel.clone());
    let mut cluster = ClusterClient::new(scene.channel.clone());
    let token = scene.dismissed("one").await;
    refused(
        "a snapshot",
        maintenance.snapshot(from(&token, SnapshotRequest {})).await,
    );
    let token = scene.dismissed("two").await;
    refused("a hash", maintenance.hash(from(&token, HashRequest {})).await);
    let token = scene.dismissed("three").await;
    let hash = HashKvRequest { revision: 0 };
    refused("a hash of the keys", maintenance.hash_kv(from(&token, hash)).await);
    let token = scene.dismissed("four").await;
    let moves = MoveLeaderRequest { target_id: 2 };
    refused("another leader", maintenance.move_leader(from(&token, moves)).await);
    let token = scene.dismissed("five").await;
    let add = MemberAddRequest {
        peer_ur_ls: vec!["http://127.0.0.1:7401?region=there".to_owned()],
        is_learner: true,
    };
    refused("a member more", cluster.member_add(from(&token, add)).await);
    let mut pieces = maintenance
        .snapshot(from(&scene.root, SnapshotRequest {}))
        .await
        .expect("root is root")
        .into_inner();
    let mut bytes = 0;
    while let Some(piece) = pieces.message().await.expect("a piece") {
        bytes += piece.blob.len();
    }
    assert!(bytes > 0);
    drop((maintenance, cluster));
    scene.end().await;
}
