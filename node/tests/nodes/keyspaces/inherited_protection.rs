//! A new keyspace or a restored copy is as protected as its source and repeats no revision, or the command asks.

use admin_api::keyspaces::KeyspaceRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{AuthUserAddRequest, AuthUserDeleteRequest};

use super::keyspace_status;
use super::restore::{channel, content, keys_for_root, post, refused, start};
use crate::backup::json_output;
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::support::admin::{run_ok, synod, words};
use crate::support::{Cluster, put};

async fn run_all(cluster: &Cluster, lines: &[&str]) {
    for line in lines {
        run_ok(cluster, &words(line)).await;
    }
}

async fn write(cluster: &Cluster, name: &str) -> i64 {
    let mut client = KvClient::new(channel(&cluster.members[0], name));
    let written = client.put(put("card", "private")).await.expect("written");
    written.into_inner().header.expect("a header").revision
}

async fn assert_requires_login(cluster: &Cluster, name: &str) {
    let member = &cluster.members[0];
    let stranger = content(member, name, 0).await.expect_err("authentication is enabled");
    assert!(stranger.message().contains("user name is empty"), "{stranger}");
    assert_eq!(keys_for_root(channel(member, name)).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_default_requires_a_login_every_new_keyspace_needs_a_decision() {
    let cluster = start(1, "").await;
    std::fs::write(cluster.directory.path().join("password"), "secret").expect("written");
    write(&cluster, "default").await;
    run_all(&cluster, &["snapshot save open.snap --keyspace default"]).await;
    enable_auth(channel(&cluster.members[0], "default")).await;

    let create = "keyspace create orders --home region-1";
    let restore = "snapshot restore open.snap --keyspace copy";
    for line in [
        create,
        &format!("{create} --dry-run"),
        &format!("{create} --size-limit 1GiB"),
        restore,
    ] {
        refused(&cluster, line, "--no-auth").await;
    }
    let status = cluster.members[0].status().await.expect("it responds");
    let request = KeyspaceRequest::Create {
        name: "orders".to_owned(),
        home: "region-1".to_owned(),
        configuration: status.genesis.expect("it is an initial member"),
        for_restore: false,
        no_auth: false,
        placement: None,
    };
    post(&cluster, "/v1/keyspaces", &request, "default requires a login").await;
    let list = run_ok(&cluster, &words("keyspace list")).await;
    assert!(!list.contains("orders") && !list.contains("copy"), "{list}");

    let protected = format!("{restore} --root-password-file password");
    run_all(
        &cluster,
        &[&protected, &protected, &format!("{create} --no-auth"), create],
    )
    .await;
    assert_requires_login(&cluster, "copy").await;
    write(&cluster, "orders").await;
    run_all(&cluster, &["keyspace create tenant --home region-1 --own-ca"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_from_before_its_keyspace_was_protected_needs_a_decision() {
    let cluster = start(1, "").await;
    std::fs::write(cluster.directory.path().join("password"), "secret").expect("written");
    run_all(&cluster, &["keyspace create orders --home region-1"]).await;
    write(&cluster, "orders").await;
    let root = AuthUserAddRequest {
        name: "root".to_owned(),
        password: "outdated".to_owned(),
        ..AuthUserAddRequest::default()
    };
    let mut auth = AuthClient::new(channel(&cluster.members[0], "orders"));
    auth.user_add(root).await.expect("added");
    run_all(&cluster, &["snapshot save open.snap --keyspace orders"]).await;
    let deletion = AuthUserDeleteRequest {
        name: "root".to_owned(),
    };
    auth.user_delete(deletion).await.expect("deleted");
    enable_auth(channel(&cluster.members[0], "orders")).await;

    let restore = "snapshot restore open.snap --keyspace copy";
    refused(&cluster, &format!("{restore} --own-ca"), "orders requires a login").await;
    run_all(&cluster, &["keyspace delete orders"]).await;
    let is_unserved = async || keyspace_status(&cluster, "orders").await.unserved;
    cluster.until("the keyspace is closed", is_unserved).await;
    refused(&cluster, restore, "--shared-ca").await;
    refused(&cluster, &format!("{restore} --shared-ca"), "--no-auth").await;
    run_all(
        &cluster,
        &[&format!("{restore} --shared-ca --root-password-file password")],
    )
    .await;
    assert_requires_login(&cluster, "copy").await;

    run_all(&cluster, &["keyspace purge orders"]).await;
    let again = "snapshot restore open.snap --keyspace orders";
    refused(&cluster, again, "it is unknown whether").await;
    run_all(&cluster, &[&format!("{again} --no-auth")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_keeps_its_regions_in_another_cluster() {
    let old = start(1, "").await;
    let file = old.directory.path().join("orders.snap").display().to_string();
    let lines = [
        "keyspace create orders --home region-1 --regions region-1",
        // This waits until the keyspace's own log has the placement.
        "keyspace place orders --regions region-1",
        "snapshot save orders.snap --keyspace orders",
    ];
    run_all(&old, &lines).await;

    let single = Cluster::prepare_all("other", 1, "majority", &[], "", &["region-2"]);
    let offline = format!("snapshot restore {file} --settings n1.toml --keep-revisions");
    refused(&single, &offline, "--all-nodes").await;
    run_all(&single, &[&format!("{offline} --all-nodes")]).await;
    let mut new = Cluster::prepare_as("other", 2, "majority");
    new.bootstrap().await;
    new.leader().await;
    refused(
        &new,
        &format!("snapshot restore {file} --keyspace default"),
        "--all-nodes",
    )
    .await;
    let risks = "--accept-risk one-disk --accept-risk one-node-stops";
    run_all(&new, &[&format!("snapshot restore {file} --keyspace orders {risks}")]).await;
    assert_eq!(keyspace_status(&new, "orders").await.members, ["n1"]);
}

/// The new node never starts, so nothing listens at its address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_without_a_login_needs_a_decision_in_another_cluster_that_accepts_any_client() {
    let old = start(1, "").await;
    run_all(&old, &["snapshot save open.snap --keyspace default"]).await;
    enable_auth(channel(&old.members[0], "default")).await;
    let client_port = old.members[0].endpoint();
    let save = format!("snapshot save login.snap --endpoints {client_port} --user root:secret");
    run_all(&old, &[&save]).await;

    let new = Cluster::prepare_as("other", 1, "majority");
    let restore = |file: &str, directory: &str| {
        let file = old.directory.path().join(file).display().to_string();
        format!("snapshot restore {file} --settings n1.toml --data-dir {directory}")
    };
    run_all(&new, &[&restore("open.snap", "loopback")]).await;
    new.members[0].edit_settings(|text| text.replace("[listen]", "[listen]\nkeyspaces = 'orders=192.0.2.1:2479'"));
    let open = restore("open.snap", "open");
    refused(&new, &open, "may have required client certificates").await;
    run_all(&new, &[&format!("{open} --no-auth"), &restore("login.snap", "login")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_of_etcd_gets_a_new_revision_each_time_and_cannot_tell_its_ca() {
    let cluster = start(1, "").await;
    write(&cluster, "default").await;
    let lines = [
        "snapshot save a.snap --keyspace default",
        "snapshot convert a.snap a.db --to etcd",
    ];
    run_all(&cluster, &lines).await;
    let mut seen = write(&cluster, "default").await;
    for name in ["first", "second"] {
        let line = format!("snapshot restore a.db --keyspace {name} -o json");
        let restored = json_output(&synod(&cluster, &words(&line)).await);
        assert!(restored["compacted"].as_i64() > Some(seen), "{restored}");
        let repeated = json_output(&synod(&cluster, &words(&line)).await);
        assert_eq!(repeated["revision"], restored["revision"]);
        seen = write(&cluster, name).await;
    }

    run_all(&cluster, &["keyspace client-ca first --own-ca"]).await;
    refused(&cluster, "snapshot restore a.db --keyspace third", "--own-ca").await;
    run_all(&cluster, &["snapshot restore a.db --keyspace third --own-ca"]).await;
    assert!(keyspace_status(&cluster, "third").await.own_client_ca);
}
