//! Nodes that cannot learn of a withdrawal from their logs (U9, U10).

use quorum::NodeId;
use ring::digest::{SHA256, digest};
use serde_json::json;
use transport::Identity;

use super::administrators::{Administrator, TokenWithdrawal};
use super::users::{User, UserWithdrawal};
use super::{ABSENT, FULL, Holder, LEADER, await_access, await_applied, restart, start_cluster};
use crate::named_tokens::{FILE_TOKEN, await_code, create};
use crate::support::Member;
use crate::support::admin::{run_ok, run_until, words};
use crate::support::certificates::issue_for_seconds;
use crate::support::observe::eventually;
use crate::support::peer_calls::call_as_peer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_that_executes_a_forwarded_change_checks_its_token_again() {
    let cluster = start_cluster().await;
    let secret = create(&cluster, "job", "--role admin --token-file token").await;
    let token = json!({ "hash": digest(&SHA256, secret.as_bytes()).as_ref(), "applied": 1 });
    // Released builds forward only the token's name.
    let check = async |with_hash: bool, with_name_only: bool| {
        for (token, is_accepted) in [(Some(&token), with_hash), (None, with_name_only)] {
            for (kind, mut call, success) in [
                ("move_leader", json!({ "keyspace": "default", "to": 1 }), "leader_moved"),
                (
                    "forward_change",
                    json!({ "request": { "limit": { "name": "default" } } }),
                    "keyspace_changed",
                ),
            ] {
                call["caller"] = json!("token:job");
                if let Some(token) = token {
                    call["token"] = token.clone();
                }
                let response = call_as_peer(&cluster, &json!({ kind: call })).await;
                let expected = if is_accepted { success } else { "the token was revoked" };
                assert!(response.contains(expected), "{call}: {response}");
            }
        }
    };
    check(true, true).await;
    for (role, is_sufficient) in [("viewer", false), ("admin", true)] {
        run_ok(&cluster, &words("token revoke job --token-file token")).await;
        check(false, false).await;
        create(&cluster, "job", &format!("--role {role} --token-file token")).await;
        check(false, is_sufficient).await;
    }
    cluster.await_message(LEADER, "the token was revoked").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_a_full_node_accepts_the_tokens_that_no_peer_knows_to_be_revoked() {
    let mut cluster = start_cluster().await;
    let user = User::create(&cluster, UserWithdrawal::DeleteUser).await;
    let leaver = Administrator::create(&cluster, TokenWithdrawal::Revoke).await;
    let kept = create(&cluster, "kept", "--role admin --token-file token").await;
    await_applied(&cluster, FULL).await;
    restart(&mut cluster, FULL, true).await;
    leaver.withdraw(&cluster).await;
    await_applied(&cluster, ABSENT).await;
    cluster
        .await_status(FULL, "the full node is behind", |status| status.lag() > 0)
        .await;
    await_code(&cluster, FULL, &kept, 200).await;

    cluster.members[LEADER].kill();
    cluster
        .await_status(FULL, "there is no leader", |status| !status.has_healthy_leader())
        .await;
    await_code(&cluster, FULL, &kept, 200).await;
    await_code(&cluster, FULL, &leaver.token, 503).await;
    cluster.members[ABSENT].kill();
    await_code(&cluster, FULL, &kept, 200).await;
    await_access(&cluster, &user, FULL, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_revoked_while_it_was_down_serves_no_clients() {
    let mut cluster = start_cluster().await;
    let anonymous = User::create(&cluster, UserWithdrawal::EnableAuth).await;
    let token = create(&cluster, "job", "--role backup --token-file token").await;
    await_applied(&cluster, ABSENT).await;
    cluster.members[ABSENT].stop();
    run_ok(&cluster, &words("member remove n3 --token-file token")).await;
    run_until(
        &cluster,
        &words("member revoke 3 --token-file token"),
        "all certificates are revoked",
    )
    .await;
    await_applied(&cluster, FULL).await;
    cluster.members[ABSENT].start(false);
    cluster
        .await_status(ABSENT, "the node knows of its revocation", |status| status.revoked)
        .await;

    // The node does not forget that when its peers stop responding.
    cluster.members[..ABSENT].iter_mut().for_each(Member::kill);
    cluster
        .await_status(ABSENT, "no peer responds", |status| {
            status.members.iter().all(|member| member.rejection.is_none())
        })
        .await;
    let node = &cluster.members[ABSENT];
    assert!(
        node.get("/readyz")
            .await
            .expect("a response")
            .contains("[-]member failed")
    );
    assert!(!anonymous.call(node).await);
    await_code(&cluster, ABSENT, &token, 503).await;
    await_code(&cluster, ABSENT, FILE_TOKEN, 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_member_serves_again_once_it_is_allowed_although_a_full_peer_still_rejects_it() {
    let mut cluster = start_cluster().await;
    let anonymous = User::create(&cluster, UserWithdrawal::EnableAuth).await;
    let [certs, new] = ["certs", "new"].map(|name| cluster.directory.path().join(name));
    std::fs::create_dir(&new).expect("created");
    for file in ["ca.pem", "ca.key"] {
        std::fs::copy(certs.join(file), new.join(file)).expect("copied");
    }
    issue_for_seconds(
        &new,
        &Identity::new("test", NodeId(3), "region-3").expect("valid"),
        3600,
    );
    run_ok(
        &cluster,
        &words("member revoke 3 --issued-before new/node-3.pem --force --token-file token"),
    )
    .await;
    await_access(&cluster, &anonymous, ABSENT, false).await;
    await_applied(&cluster, FULL).await;
    restart(&mut cluster, FULL, true).await;

    run_ok(&cluster, &words("member allow 3 --token-file token")).await;
    await_access(&cluster, &anonymous, ABSENT, true).await;
    let is_ready = async || cluster.members[ABSENT].get("/readyz").await.as_deref() == Some("ok\n");
    eventually(&cluster, "the node is ready", is_ready).await;
}
