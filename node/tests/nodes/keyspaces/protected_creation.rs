//! `synod keyspace create` with a root password, an own client CA or a size limit.

use admin_api::import::StepRequest;
use proto::etcdserverpb::kv_client::KvClient;
use storage::machine::{CopyChange, CopyStep};

use super::restore::{assert_closed, channel, create_for_restore, keys_for_root, post, range_all, refused, start};
use super::{keyspace_status, retry_until_ok};
use crate::support::admin::{run_ok, run_until, words};
use crate::support::{Cluster, Member, put};

const CREATE: &str = "keyspace create orders --home region-1";
const PASSWORD: &str = "--root-password-file password";

fn write_password(cluster: &Cluster, text: &str) {
    std::fs::write(cluster.directory.path().join("password"), text).expect("written");
}

/// Leaves `orders` as a command does that is interrupted after its first import step.
async fn begin_import(cluster: &Cluster, source: u64) {
    let (revision, compacted) = (1, -1);
    let step = CopyStep::Begin { revision, compacted };
    let request = StepRequest::of(CopyChange { source, step });
    post(cluster, "/keyspaces/orders/v1/migration", &request, "\"open\":false").await;
}

/// Tries to write to `orders` without credentials, until the node asks for them.
async fn write_until_rejected(cluster: &Cluster, member: &Member) {
    let mut client = KvClient::new(channel(member, "orders"));
    retry_until_ok(cluster, async || {
        let status = client.put(put("early", "1")).await.expect_err("it is never open");
        if status.message().contains("user name is empty") {
            Ok(())
        } else {
            Err(status)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_with_a_password_is_never_open() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "eu", "us"], "majority");
    cluster.set("listen.domain=synod.example");
    cluster.bootstrap().await;
    let create = format!(
        "keyspace create orders --home eu --regions eu --accept-risk one-node-stops {PASSWORD} --size-limit 64MiB \
         --endpoints 127.0.0.1:{}",
        cluster.members[2].http
    );
    for unusable in ["", "\n", "one\ntwo", "\0", &"x".repeat(73)] {
        write_password(&cluster, unusable);
        refused(&cluster, &create, "1 to 72 bytes").await;
    }
    write_password(&cluster, "\u{feff}secret\r\n");
    run_ok(&cluster, &words(&format!("{create} --dry-run"))).await;
    assert!(!run_ok(&cluster, &words("keyspace list")).await.contains("orders"));

    // The command goes to a node outside the keyspace's regions.
    let (member, create) = (&cluster.members[0], words(&create));
    let (output, ()) = tokio::join!(run_ok(&cluster, &create), write_until_rejected(&cluster, member));
    assert!(!output.contains("no size limit"), "{output}");
    assert_eq!(keyspace_status(&cluster, "orders").await.size_limit, Some(64 << 20));
    assert!(keys_for_root(channel(member, "orders")).await.is_empty());

    write_password(&cluster, "another");
    assert!(run_ok(&cluster, &create).await.contains("password is not changed"));
    assert!(keys_for_root(channel(member, "orders")).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_same_restrictions_finish_an_interrupted_creation() {
    let cluster = start(1, "").await;
    let (member, create) = (&cluster.members[0], format!("{CREATE} {PASSWORD}"));
    write_password(&cluster, "secret");
    create_for_restore(&cluster, "orders").await;
    begin_import(&cluster, u64::from_be_bytes(*b"create\0\x01")).await;
    let weaker = format!("{CREATE} --size-limit 64MiB");
    refused(&cluster, &weaker, "with --root-password-file and without --own-ca").await;
    assert_closed(&cluster).await;
    run_ok(&cluster, &words(&create)).await;
    write_until_rejected(&cluster, member).await;
    assert!(keys_for_root(channel(member, "orders")).await.is_empty());

    // This command was interrupted before its first import step.
    create_for_restore(&cluster, "mail").await;
    run_until(
        &cluster,
        &words("keyspace create mail --home region-1"),
        "accepts no clients",
    )
    .await;
    refused(&cluster, &weaker.replace("orders", "mail"), "with all its flags").await;
    run_ok(&cluster, &words(&create.replace("orders", "mail"))).await;
    assert!(keys_for_root(channel(member, "mail")).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfinished_restore_is_not_opened() {
    let cluster = start(1, "").await;
    create_for_restore(&cluster, "orders").await;
    begin_import(&cluster, 7).await;
    refused(&cluster, &format!("{CREATE} --own-ca"), "a restore or migration").await;
    assert_closed(&cluster).await;
    assert!(!keyspace_status(&cluster, "orders").await.own_client_ca);
    // Its users are not restored yet, so nothing would protect the names of its keys.
    refused(&cluster, "keyspace usage orders", "the keyspace is not open").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ca_and_a_limit_apply_to_new_and_existing_keyspaces() {
    let cluster = start(1, "").await;
    let mut client = KvClient::new(channel(&cluster.members[0], "orders"));
    write_password(&cluster, "secret");
    run_ok(&cluster, &words(&format!("{CREATE} --size-limit 64MiB"))).await;
    let written = retry_until_ok(&cluster, async || client.put(put("k", "v")).await).await;
    assert_eq!(written.into_inner().header.expect("a header").revision, 2);
    refused(&cluster, &format!("{CREATE} {PASSWORD}"), "already accepts clients").await;
    client.range(range_all(0)).await.expect("nothing has changed");

    let output = run_ok(&cluster, &words(&format!("{CREATE} --own-ca --size-limit 32MiB"))).await;
    assert!(
        output.contains("orders was open") && output.contains("keeps its size limit"),
        "{output}"
    );
    run_until(&cluster, &words("keyspace list"), "own client CA").await;
    assert_eq!(keyspace_status(&cluster, "orders").await.size_limit, Some(64 << 20));

    let output = run_ok(&cluster, &words("keyspace create mail --home region-1 --own-ca")).await;
    assert!(
        output.contains("until mail.pem") && !output.contains("was open"),
        "{output}"
    );
    let mut client = KvClient::new(channel(&cluster.members[0], "mail"));
    client.put(put("k", "v")).await.expect_err("the node lacks the CA");
    let shown = keyspace_status(&cluster, "mail").await;
    assert!(shown.own_client_ca && !shown.restoring, "{shown:?}");
}
