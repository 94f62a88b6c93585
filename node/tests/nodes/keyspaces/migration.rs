//! Live migration from a real etcd into a keyspace. `./dev trial migrate` adds third-party clients, kills at each
//! step, and a large store.

mod checks;
mod connectivity;
mod rollback;
mod source;

use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use admin_api::import::ImportInfo;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseTimeToLiveRequest, PutRequest, RequestOp, TxnRequest,
};
use proto::mvccpb::KeyValue;
use storage::machine::Mirror;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::restore::{channel, keys_for_root, range_all, refused, start};
use super::{prepare, retry_until_ok};
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::etcd_semantics::etcd::EtcdProcess;
use crate::support::admin::{run_ok, synod, words};
use crate::support::lists::list_as_kubernetes;
use crate::support::{Cluster, Member, Process, etcdctl, grpc, put};

/// The cluster's request size limit, which is also the size of a migration step.
const MAX_REQUEST_BYTES: usize = 64 << 10;
/// The number of keys with one lease. Deleting them is one revision, but takes several steps.
const KEYS_PER_LEASE: usize = 3000;

/// Starts a command, such as a migration, in the background.
fn spawn_synod(member: &Member, line: &str) -> Process {
    let endpoint = format!("--endpoints=127.0.0.1:{}", member.http);
    let process = Process::spawn(&member.binary, |command| {
        command.args(words(line)).arg(endpoint).stdout(Stdio::null())
    });
    process.expect("the binary runs")
}

/// Starts the source etcd. Returns `None` if etcd is not installed.
async fn old_etcd() -> Option<(EtcdProcess, Channel)> {
    let Some(etcd) = EtcdProcess::start().await else {
        eprintln!("LEFT OUT: etcd is not installed (Debian: etcd-server, etcd-client)");
        return None;
    };
    let channel = grpc::channel(&etcd.endpoint);
    Some((etcd, channel))
}

async fn write(store: &Channel, request: PutRequest) -> Result<i64, Status> {
    let answer = KvClient::new(store.clone()).put(request).await?.into_inner();
    Ok(answer.header.expect("a header").revision)
}

async fn content(store: &Channel, revision: i64) -> Result<Vec<KeyValue>, Status> {
    let answer = KvClient::new(store.clone()).range(range_all(revision)).await?;
    Ok(answer.into_inner().kvs)
}

/// Writes [`KEYS_PER_LEASE`] keys that contain NUL bytes and share a lease.
async fn fill(etcd: &Channel, prefix: &str, lease: i64) {
    let grant = LeaseGrantRequest { id: lease, ttl: 3600 };
    LeaseClient::new(etcd.clone())
        .lease_grant(grant)
        .await
        .expect("granted");
    for first in (0..KEYS_PER_LEASE).step_by(100) {
        let puts = (first..first + 100).map(|number| PutRequest {
            lease,
            ..put(&format!("{prefix}\0{number}\0"), "value")
        });
        let success = puts.map(|put| Some(Op::RequestPut(put)));
        let txn = TxnRequest {
            success: success.map(|request| RequestOp { request }).collect(),
            ..TxnRequest::default()
        };
        KvClient::new(etcd.clone()).txn(txn).await.expect("written");
    }
}

async fn delete(etcd: &Channel, key: &'static str, range_end: &'static str) -> i64 {
    let request = DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: false,
    };
    let answer = KvClient::new(etcd.clone())
        .delete_range(request)
        .await
        .expect("deleted");
    answer.into_inner().header.expect("a header").revision
}

async fn alarm(etcd: &Channel, action: AlarmAction, member_id: u64) {
    let (action, alarm) = (action.into(), AlarmType::Corrupt.into());
    let request = AlarmRequest {
        action,
        member_id,
        alarm,
    };
    MaintenanceClient::new(etcd.clone()).alarm(request).await.expect("done");
}

/// Waits until the mirror has reached this revision, and a comparison has found all keys equal.
async fn await_mirror(cluster: &Cluster, name: &str, revision: i64) -> Mirror {
    retry_until_ok(cluster, async || {
        let page = cluster.members[0].get(&format!("/keyspaces/{name}/v1/migration")).await;
        let page = page.unwrap_or_default();
        let copied = serde_json::from_str::<ImportInfo>(&page)
            .ok()
            .and_then(|terms| terms.copied);
        let mirror = copied
            .filter(|copied| copied.revision >= revision)
            .and_then(|copied| copied.mirror);
        mirror
            .filter(|mirror| mirror.equal.is_some())
            .ok_or(Status::unknown(page))
    })
    .await
}

/// Checks that administrators see `orders` mirroring etcd, and that etcdctl works unaffected when given both addresses.
async fn assert_following(cluster: &Cluster, etcd: &EtcdProcess, port: u16) {
    let (member, source) = (&cluster.members[0], &etcd.endpoint);
    for command in ["keyspace list", "status"] {
        let text = run_ok(cluster, &words(command)).await;
        assert!(text.contains(&format!("follows {source}")), "{text}");
    }
    let metrics = member.get("/metrics").await.expect("a page");
    let series = format!("synod_take_over_behind_revisions{{keyspace=\"orders\",source=\"{source}\"}}");
    assert!(metrics.contains(&series), "{metrics}");
    refused(cluster, "snapshot save o.snap --keyspace orders", "save the old etcd").await;
    refused(cluster, "snapshot save --all-keyspaces --out .", "not saved: orders").await;

    let refusal = content(&channel(member, "orders"), 0).await.expect_err("it is closed");
    assert_eq!(refusal.code(), Code::Unavailable);
    for _ in 0..6 {
        etcdctl(&format!("127.0.0.1:{port},{source}"), &["put", "both", "1"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_under_load_survives_killed_commands() {
    let Some((etcd, old)) = old_etcd().await else { return };
    let (mut cluster, ports) = prepare();
    cluster.set(&format!("limits.max_request_bytes={MAX_REQUEST_BYTES}"));
    cluster.members.iter_mut().for_each(|member| member.start(true));
    fill(&old, "a", 7).await;
    fill(&old, "b", -8).await;
    cluster.leader().await;
    let line = format!("migrate {} --keyspace orders", etcd.endpoint);
    let switch = format!("{line} --switch");
    refused(&cluster, &switch, "no client has called").await;

    // Compact etcd while no migration runs, and leave the fence of a crashed switch behind.
    let first = spawn_synod(&cluster.members[1], &line);
    let turn = await_mirror(&cluster, "orders", 0).await.turn;
    drop(first);
    delete(&old, "a\u{0}1", "a\u{0}2").await;
    let revision = write(&old, put("missed", "1")).await.expect("written");
    let compaction = CompactionRequest {
        revision,
        physical: true,
    };
    KvClient::new(old.clone()).compact(compaction).await.expect("compacted");
    alarm(&old, AlarmAction::Activate, turn).await;
    let mut second = spawn_synod(&cluster.members[2], &line);
    let repaired = retry_until_ok(&cluster, async || write(&old, put("unfenced", "1")).await).await;
    await_mirror(&cluster, "orders", repaired).await;
    assert_following(&cluster, &etcd, ports[0]).await;
    let listed = list_as_kubernetes(&[channel(&cluster.members[0], "orders"), old.clone()]).await;
    assert!(listed.expect("etcd serves the list") > 0);
    let emptied = delete(&old, "b", "c").await;
    await_mirror(&cluster, "orders", emptied).await;

    let switched = AtomicBool::new(false);
    let writer = async {
        let mut last = emptied;
        while !switched.load(Ordering::Relaxed) {
            last = write(&old, put(&format!("w{last}"), "1")).await.unwrap_or(last);
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        last
    };
    let (last, text) = tokio::join!(writer, async {
        let text = run_ok(&cluster, &words(&switch)).await;
        switched.store(true, Ordering::Relaxed);
        text
    });
    assert!(
        text.contains("stop the old etcd") && text.contains(&etcd.endpoint),
        "{text}"
    );
    assert!(second.wait().expect("it ends with the switch").success());
    assert_eq!(
        write(&old, put("late", "1")).await.map_err(|status| status.code()),
        Err(Code::DataLoss)
    );
    for member in &cluster.members {
        let new = channel(member, "orders");
        for revision in [emptied - 1, emptied, last] {
            let copied = retry_until_ok(&cluster, async || content(&new, revision).await).await;
            assert!(copied == content(&old, revision).await.expect("a read"), "{revision}");
        }
    }
    let new = channel(&cluster.members[0], "orders");
    assert_eq!(write(&new, put("new", "1")).await.expect("it is open"), last + 1);
    for (id, keys) in [(7, KEYS_PER_LEASE - 1111), (-8, 0)] {
        let asked = LeaseTimeToLiveRequest { id, keys: true };
        let lease = LeaseClient::new(new.clone()).lease_time_to_live(asked).await;
        let lease = lease.expect("a lease").into_inner();
        assert_eq!((lease.granted_ttl, lease.keys.len()), (3600, keys));
    }
    refused(&cluster, &format!("{line} --abort"), "keep the old etcd blocked").await;
    refused(
        &cluster,
        &line.replace("orders", "twin"),
        "migrated into another keyspace",
    )
    .await;
    drop(etcd);
    assert!(
        run_ok(&cluster, &words(&switch))
            .await
            .contains("no member of the old etcd answers")
    );
    assert_rolled_back(&cluster, &new, &line).await;
}

/// Checks that after `--rollback` the keyspace closes its streams, rejects clients, and can be saved.
async fn assert_rolled_back(cluster: &Cluster, new: &Channel, line: &str) {
    let requests = tokio_stream::pending::<LeaseKeepAliveRequest>();
    let stream = LeaseClient::new(new.clone()).lease_keep_alive(requests).await;
    let mut stream = stream.expect("it is open").into_inner();
    for _ in 0..2 {
        run_ok(cluster, &words(&format!("{line} --rollback"))).await;
    }
    let ends = [stream.message().await.err(), content(new, 0).await.err()];
    assert_eq!(
        ends.map(|end| end.map(|status| status.code())),
        [Some(Code::Unavailable); 2]
    );
    run_ok(cluster, &words("snapshot save back.snap --keyspace orders")).await;
    refused(cluster, line, "was rolled back to etcd").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_value_that_is_only_in_the_history_does_not_block_a_migration() {
    let Some((etcd, old)) = old_etcd().await else {
        return;
    };
    let cluster = start(1, &format!("[limits]\nmax_request_bytes = {MAX_REQUEST_BYTES}\n")).await;
    let line = format!("migrate {} --keyspace orders --accept-risk one-disk", etcd.endpoint);
    let revision = write(&old, put("early", "1")).await.expect("written");
    let following = spawn_synod(&cluster.members[0], &line);
    await_mirror(&cluster, "orders", revision).await;
    drop(following);

    for key in ["deleted", "shrunk"] {
        write(&old, put(key, &"x".repeat(MAX_REQUEST_BYTES)))
            .await
            .expect("written");
    }
    delete(&old, "deleted", "").await;
    refused(&cluster, &line, "\"shrunk\" is too large").await;
    write(&old, put("shrunk", "small")).await.expect("written");
    let revision = delete(&old, "early", "").await;
    let expected = content(&old, 0).await.expect("read");

    run_ok(&cluster, &words(&format!("{line} --dry-run"))).await;
    let steps = run_ok(&cluster, &words(&format!("{line} --switch --yes -o json"))).await;
    let mut steps = steps
        .lines()
        .map(|step| step.parse::<serde_json::Value>().expect("JSON"));
    assert!(steps.any(|step| step["open"] == true && step["revision"] == revision));
    let new = channel(&cluster.members[0], "orders");
    assert_eq!(
        retry_until_ok(&cluster, async || content(&new, 0).await).await,
        expected
    );
}

/// Checks that each invalid command line changes nothing, and reports the reason.
async fn assert_refusals(cluster: &Cluster, old: &Channel, url: &str, other: &str) {
    let own = cluster.members[0].endpoint();
    let closed = format!("127.0.0.1:{}", crate::support::free_port());
    run_ok(
        cluster,
        &words("keyspace create used --home region-1 --accept-risk one-disk"),
    )
    .await;
    let used = channel(&cluster.members[0], "used");
    retry_until_ok(cluster, async || write(&used, put("k", "v")).await).await;
    write(old, put("large", &"x".repeat(MAX_REQUEST_BYTES)))
        .await
        .expect("written");
    for (rest, reason) in [
        (format!("{closed} --keyspace new"), "connection refused"),
        (format!("{own} --keyspace new"), "keyspace default of this Synod"),
        (format!("{url},{other} --keyspace new"), "different etcd clusters"),
        (format!("{url} --keyspace used"), "has data"),
        (format!("{url} --keyspace new --dry-run"), "\"large\" is too large"),
        (format!("{url} --keyspace new --abort"), "nothing to abort"),
        (
            format!("{url} --keyspace new --cacert missing.pem").replace("http:", "https:"),
            "missing.pem",
        ),
    ] {
        refused(cluster, &format!("migrate {rest}"), reason).await;
    }
    for rest in [
        "--keyspace default",
        "--keyspace new --switch --trial",
        "--keyspace new --rate 0",
    ] {
        let output = synod(cluster, &words(&format!("migrate {url} {rest}"))).await;
        assert_eq!(output.status.code(), Some(2), "{rest}");
    }
    assert!(!run_ok(cluster, &words("keyspace list")).await.contains("new"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_can_be_tried_aborted_and_rejected_with_a_reason() {
    let (Some((etcd, old)), Some((other, _))) = tokio::join!(old_etcd(), old_etcd()) else {
        return;
    };
    let cluster = start(1, &format!("[limits]\nmax_request_bytes = {MAX_REQUEST_BYTES}\n")).await;
    let (member, url) = (&cluster.members[0], &etcd.endpoint);
    assert_refusals(&cluster, &old, url, &other.endpoint).await;
    let line = |name: &str, more: &str| format!("migrate {url} --keyspace {name} --accept-risk one-disk{more}");
    refused(&cluster, &line("orders", ""), "\"large\" is too large").await;
    let revision = delete(&old, "large", "").await;

    let following = spawn_synod(member, &line("orders", ""));
    let turn = await_mirror(&cluster, "orders", revision).await.turn;
    drop(following);
    let stranger = format!("migrate {} --keyspace orders", other.endpoint);
    refused(&cluster, &stranger, "copy of another etcd").await;
    refused(&cluster, &line("orders", " --trial"), "for the real switch").await;
    alarm(&old, AlarmAction::Activate, 5).await;
    refused(
        &cluster,
        &line("orders", " --switch --yes"),
        "not from a switch to this keyspace",
    )
    .await;
    alarm(&old, AlarmAction::Activate, turn).await;
    content(&channel(member, "orders"), 0).await.expect_err("it is closed");
    assert!(
        run_ok(&cluster, &words(&line("orders", " --abort")))
            .await
            .contains("127.0.0.1")
    );
    refused(&cluster, &line("orders", " --switch --yes"), "was aborted").await;
    run_ok(&cluster, &words(&line("orders", " --abort --yes"))).await;
    assert!(!run_ok(&cluster, &words("keyspace list")).await.contains("orders"));
    write(&old, put("k", "v")).await.expect_err("the foreign alarm stays");
    alarm(&old, AlarmAction::Deactivate, 5).await;
    let revision = write(&old, put("k", "v")).await.expect("the fence is gone");

    let mut following = spawn_synod(member, &line("gone", ""));
    await_mirror(&cluster, "gone", revision).await;
    run_ok(&cluster, &words("keyspace delete gone")).await;
    assert_eq!(following.wait().expect("it ends").code(), Some(1));
    refused(&cluster, &line("gone", ""), "undelete gone").await;

    enable_auth(old.clone()).await;
    refused(&cluster, &line("trial", " --trial"), "the role root").await;
    refused(&cluster, &line("trial", " --trial --user root:wrong"), "its password").await;
    run_ok(&cluster, &words(&line("trial", " --trial --user root:secret"))).await;
    let new = channel(member, "trial");
    content(&new, 0).await.expect_err("authentication is enabled");
    assert!(keys_for_root(new).await == keys_for_root(old).await);
    refused(
        &cluster,
        &line("trial", " --switch --user root:secret"),
        "open for a trial",
    )
    .await;
}
