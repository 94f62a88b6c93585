//! Crosses each way of taking access away with each way of holding it.

mod administrators;
mod outdated_nodes;
mod peers;
mod systemd;
mod tenants;
mod users;

use futures_util::future::LocalBoxFuture;

use crate::named_tokens::FILE_TOKEN;
use crate::support::observe::eventually;
use crate::support::{Cluster, Member};
use administrators::{Administrator, TokenWithdrawal};
use peers::{Peer, PeerWithdrawal};
use tenants::{CaWithdrawal, Tenant};
use users::{User, UserWithdrawal};

/// The indexes of the nodes. Only the first one votes, so the cluster works whatever happens to the others.
const LEADER: usize = 0;
const FULL: usize = 1;
const ABSENT: usize = 2;

/// Completes something that began before the withdrawal, and returns whether it still gives access.
type Held = LocalBoxFuture<'static, bool>;

/// Someone who has access, and is about to lose it.
trait Holder {
    /// Returns whether a node serves a call for which it needs no other node.
    async fn call(&self, node: &Member) -> bool;
    /// Returns whether a change succeeds that `node` must forward to the leader.
    async fn forward(&self, node: &Member) -> bool;
    /// Begins to obtain a new token from the leader.
    async fn begin_login(&self, cluster: &Cluster) -> Held;
    /// Opens a stream of data from the leader.
    async fn open_stream(&self, cluster: &Cluster) -> Held;
    /// Takes the access away.
    async fn withdraw(&self, cluster: &Cluster);
}

async fn start_cluster() -> Cluster {
    let mut cluster = Cluster::prepare_with(3, "majority", &[2, 3], "[admin]\ntoken_file = \"token\"");
    std::fs::write(cluster.directory.path().join("token"), FILE_TOKEN).expect("written");
    cluster.bootstrap().await;
    cluster
}

/// Starts a node again, with a disk that counts as full or not, and waits until it knows the leader.
async fn restart(cluster: &mut Cluster, index: usize, is_full: bool) {
    let node = &mut cluster.members[index];
    if node.is_running() {
        node.stop();
    }
    let arguments = node.arguments.clone();
    if is_full {
        node.set("storage.reserve_bytes=1024GiB");
    }
    node.start(false);
    node.arguments = arguments;
    cluster
        .await_status(index, "the node knows the leader", |status| {
            status.has_healthy_leader() && !status.state_incomplete && status.disk.enough != is_full
        })
        .await;
}

/// Waits until a node has applied everything that the leader has.
async fn await_applied(cluster: &Cluster, index: usize) {
    let is_current = async || cluster.members[index].get("/readyz/linearizable_read").await.as_deref() == Some("ok\n");
    eventually(cluster, "the node has caught up", is_current).await;
}

async fn await_access(cluster: &Cluster, holder: &impl Holder, index: usize, expected: bool) {
    let holds = async || holder.call(&cluster.members[index]).await == expected;
    eventually(cluster, &format!("access at index {index} is {expected}"), holds).await;
}

/// The columns of the table.
async fn check_every_way_of_holding(mut cluster: Cluster, holder: impl Holder) {
    for index in [LEADER, FULL, ABSENT] {
        await_applied(&cluster, index).await;
        await_access(&cluster, &holder, index, true).await;
    }
    eventually(&cluster, "a change is forwarded", async || {
        holder.forward(&cluster.members[FULL]).await
    })
    .await;
    cluster.members[ABSENT].stop();
    restart(&mut cluster, FULL, true).await;
    let stream = holder.open_stream(&cluster).await;
    cluster
        .await_status(FULL, "the full node is behind", |status| status.lag() > 0)
        .await;
    await_access(&cluster, &holder, FULL, true).await;
    let login = holder.begin_login(&cluster).await;

    holder.withdraw(&cluster).await;

    assert!(!holder.call(&cluster.members[LEADER]).await, "a new call");
    assert!(
        !holder.forward(&cluster.members[FULL]).await,
        "a call that a full node forwards"
    );
    assert!(!login.await, "a login in progress");
    assert!(!stream.await, "an open stream");
    await_access(&cluster, &holder, FULL, false).await;
    for is_full in [true, false] {
        restart(&mut cluster, ABSENT, is_full).await;
        assert!(
            !holder.forward(&cluster.members[ABSENT]).await,
            "a call that a returning node forwards"
        );
        await_access(&cluster, &holder, ABSENT, false).await;
    }
}

/// Starts a cluster, and gives a holder access to it.
macro_rules! start {
    (Tenant, $withdrawal:expr) => {
        Tenant::start($withdrawal).await
    };
    (Peer, $withdrawal:expr) => {
        Peer::start($withdrawal).await
    };
    ($holder:ident, $withdrawal:expr) => {{
        let cluster = start_cluster().await;
        let holder = $holder::create(&cluster, $withdrawal).await;
        (cluster, holder)
    }};
}

/// Defines one test for each row of the table.
macro_rules! rows {
    ($($name:ident: $holder:ident, $withdrawal:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            let (cluster, holder) = start!($holder, $withdrawal);
            check_every_way_of_holding(cluster, holder).await;
        }
    )*};
}

rows! {
    access_ends_when_the_password_is_changed: User, UserWithdrawal::SetPassword("another");
    access_ends_when_the_password_is_emptied: User, UserWithdrawal::SetPassword("");
    access_ends_when_the_user_is_deleted: User, UserWithdrawal::DeleteUser;
    access_ends_when_the_role_is_revoked: User, UserWithdrawal::RevokeRole;
    access_ends_when_the_role_is_deleted: User, UserWithdrawal::DeleteRole;
    access_ends_when_the_permission_is_revoked: User, UserWithdrawal::RevokePermission;
    access_ends_when_authentication_is_enabled: User, UserWithdrawal::EnableAuth;
    access_ends_when_the_token_is_revoked: Administrator, TokenWithdrawal::Revoke;
    access_ends_when_the_token_is_replaced_under_its_name: Administrator, TokenWithdrawal::Replace;
    access_ends_when_the_token_leaves_the_file: Administrator, TokenWithdrawal::EditFile;
    access_ends_when_the_token_leaves_the_file_under_systemd: Administrator, TokenWithdrawal::EditFileUnderSystemd;
    access_ends_when_one_replica_gets_a_ca_for_the_keyspace: Tenant, CaWithdrawal::InstallOwn;
    access_ends_when_a_ca_is_required_for_the_keyspace: Tenant, CaWithdrawal::RequireOwn;
    access_ends_when_the_ca_of_the_keyspace_is_removed: Tenant, CaWithdrawal::RemoveOwn;
    access_ends_when_the_ca_of_the_keyspace_expires: Tenant, CaWithdrawal::ExpireOwn;
    access_ends_when_the_shared_ca_is_replaced: Tenant, CaWithdrawal::ReplaceShared;
    access_ends_when_the_shared_ca_expires: Tenant, CaWithdrawal::ExpireShared;
    access_ends_when_the_certificate_is_revoked_under_systemd: Tenant, CaWithdrawal::RevokeUnderSystemd;
    access_ends_when_the_list_of_another_keyspace_revokes_the_certificate: Tenant, CaWithdrawal::RevokeElsewhere;
    access_ends_when_the_ca_of_a_peer_is_removed: Peer, PeerWithdrawal::RemoveCa;
    access_ends_when_the_ca_of_a_peer_is_removed_under_systemd: Peer, PeerWithdrawal::RemoveCaUnderSystemd;
}
