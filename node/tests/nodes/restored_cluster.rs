//! Access to a cluster that was restored from a backup.

mod replacement;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;

use backup::{Decoder, FORMAT_HEADER};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AuthenticateRequest, SnapshotRequest};
use ring::hmac;
use tonic::{Code, Request};

use crate::backup::{json_output, keys};
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::support::admin::{issue_certificate, output_text, run_ok, words};
use crate::support::{Cluster, Member, put, run_synod};
use crate::watches::script::Watcher;

const BUMP: &[&str] = &["--bump-revision", "1000", "--mark-compacted"];
const KEEP: &[&str] = &["--keep-revisions"];

/// Puts a key and returns the revision of the write.
async fn write(member: &Member, value: &str) -> i64 {
    let mut client = member.client().await.expect("it listens");
    let answer = client.put(put("a", value)).await.expect("a leader").into_inner();
    answer.header.expect("there is a header").revision
}

/// Saves a backup of a cluster, and returns its file.
fn save(cluster: &Cluster) -> PathBuf {
    let file = cluster.directory.path().join("backup.snap");
    let endpoint = format!("127.0.0.1:{}", cluster.members[0].clients);
    let saved = run_synod(&["snapshot", "save", text(&file), "--endpoints", &endpoint]);
    assert!(saved.status.success(), "{}", output_text(&saved));
    file
}

fn try_restore(member: &Member, file: &Path, flags: &[&str]) -> Output {
    let command = ["snapshot", "restore", text(file), "--settings", text(member.settings())];
    run_synod(&[&command, flags].concat())
}

fn restore(member: &Member, file: &Path, flags: &[&str]) {
    let restored = try_restore(member, file, flags);
    assert!(restored.status.success(), "{}", output_text(&restored));
}

/// Starts the nodes with empty disks, and restores a backup into them.
pub(crate) async fn bootstrap_from(cluster: &mut Cluster, file: &Path, flags: &[&str]) {
    cluster.members.iter_mut().for_each(|member| member.start(false));
    run_ok(cluster, &[&["bootstrap", "--from", text(file)], flags].concat()).await;
}

/// Restores a backup into the data directory of one node, and adds two voters. No journal has the restored data.
pub(crate) async fn restore_and_grow(file: &Path) -> Cluster {
    let mut cluster = Cluster::prepare(1, "majority");
    restore(&cluster.members[0], file, KEEP);
    cluster.members[0].start(false);
    cluster.leader().await;
    for node in [2, 3] {
        issue_certificate(&cluster, node).await;
        let address = cluster.add_joining_node(node);
        let place = format!("--node {node} --region region-{node} --address {address}");
        run_ok(
            &cluster,
            &words(&format!("member add n{node} {place} --out n{node}.join.toml")),
        )
        .await;
        cluster.members[node as usize - 1].join(&format!("n{node}.join.toml"));
    }
    run_ok(&cluster, &words("member promote n2 n3 --wait 120s")).await;
    cluster
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revision_bump_cancels_watches_from_lost_revisions() {
    let mut old = Cluster::start(1, "majority").await;
    let saved = write(&old.members[0], "1").await;
    let file = save(&old);
    let mut seen = saved;
    for value in 2..20 {
        seen = write(&old.members[0], &value.to_string()).await;
    }
    old.members[0].kill();

    let mut new = Cluster::prepare_as("other", 1, "majority");
    for flags in [
        &["--mark-compacted"][..],
        &["--bump-revision", "1000"],
        &["--bump-revision", "9223372036854775807", "--mark-compacted"],
    ] {
        let refused = try_restore(&new.members[0], &file, flags);
        assert!(!refused.status.success(), "{flags:?}");
        assert!(
            !new.members[0].data().exists(),
            "a rejected restore creates no directory"
        );
    }
    let restored = try_restore(&new.members[0], &file, &[BUMP, &["-o", "json"]].concat());
    let restored = json_output(&restored);
    let bumped = saved + 1000;
    assert_eq!(
        (&restored["revision"], &restored["compacted"]),
        (&bumped.into(), &(bumped - 1).into())
    );
    new.members[0].start(false);
    new.leader().await;
    let mut watcher = Watcher::open(&new.members[0].endpoint(), false).await;
    watcher.watch_from("a", "", seen + 1).await;
    assert!(watcher.next().await.expect("it begins").created);
    let ended = watcher.next().await.expect("the stream goes on");
    assert!(ended.canceled && ended.compact_revision > seen, "{ended:?}");
    assert_eq!(keys(&new.members[0], 0).await[&b"a"[..]].0, b"1");
    assert_eq!(ended.compact_revision, bumped);
    for start in [bumped, bumped + 1] {
        watcher.watch_from("a", "", start).await;
        assert!(watcher.next().await.expect("it begins").created);
    }
    assert_eq!(write(&new.members[0], "new").await, bumped + 1);
    for _ in 0..2 {
        let event = watcher.next().await.expect("the change");
        assert_eq!(event.events.len(), 1, "{event:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_restore_of_one_backup_continues_above_the_earlier_ones() {
    let old = Cluster::start(1, "majority").await;
    write(&old.members[0], "saved").await;
    let file = save(&old);
    let mut seen = write(&old.members[0], "lost").await;
    for count in [1, 3, 1] {
        let mut new = Cluster::prepare_as("other", count, "majority");
        if count > 1 {
            let refused = try_restore(&new.members[0], &file, &[]);
            assert!(!refused.status.success() && output_text(&refused).contains("synod bootstrap --from"));
            bootstrap_from(&mut new, &file, &[]).await;
        } else {
            restore(&new.members[0], &file, &[]);
            new.members[0].start(false);
        }
        let leader = &new.members[new.leader().await];
        assert_eq!(new.await_agreement().await[0].1, b"saved");
        let mut watcher = Watcher::open(&leader.endpoint(), false).await;
        watcher.watch_from("a", "", seen + 1).await;
        assert!(watcher.next().await.expect("it begins").created);
        let ended = watcher.next().await.expect("the stream goes on");
        assert!(ended.canceled && ended.compact_revision > seen, "{ended:?}");
        seen = write(leader, "lost").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_restores_of_one_file_with_equal_flags_are_different_clusters() {
    let old = Cluster::start(1, "majority").await;
    let file = save(&old);
    let mut ids = Vec::new();
    for _ in 0..2 {
        let mut new = Cluster::prepare_as("other", 1, "majority");
        restore(&new.members[0], &file, KEEP);
        new.members[0].start(false);
        ids.push(new.await_status(0, "it responds", |_| true).await.cluster_id);
    }
    assert_ne!(ids[0], ids[1]);
}

async fn log_in(member: &Member) -> String {
    let login = AuthenticateRequest {
        name: "root".to_owned(),
        password: "secret".to_owned(),
    };
    let mut auth = AuthClient::new(member.connect().await);
    auth.authenticate(login).await.expect("logged in").into_inner().token
}

/// Sends a put with the given token.
async fn put_as(member: &Member, token: &str) -> Result<(), Code> {
    let mut request = Request::new(put("a", "2"));
    request
        .metadata_mut()
        .insert("token", token.parse().expect("a token is ASCII"));
    let mut client = member.client().await.expect("it listens");
    client.put(request).await.map(|_| ()).map_err(|status| status.code())
}

/// Returns the backup's row of authentication settings, whose suffix could be a signing secret.
fn auth_row(file: &Path) -> Vec<u8> {
    let mut found = Vec::new();
    let bytes = std::fs::read(file).expect("it was saved");
    let mut row = |key: &[u8], value: &[u8]| {
        if key == b"a" {
            found = value.to_vec();
        }
        Ok(())
    };
    let taken = Decoder::default().feed(&bytes, &mut |_| Ok(()), &mut row);
    taken.expect("a whole backup");
    found
}

/// Returns the token `EXPIRES.LEASES_SINCE.NAME.REFERENCE_TAG`, signed again with `secret`.
fn forged(token: &str, secret: &[u8]) -> String {
    let (claim, _) = token.rsplit_once('.').expect("a tag");
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), claim.as_bytes());
    let tag: String = tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{claim}.{tag}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_token_can_be_signed_with_what_a_backup_holds() {
    let old = Cluster::start(1, "majority").await;
    let token = enable_auth(old.members[0].connect().await).await;
    assert_eq!(put_as(&old.members[0], &token).await, Ok(()));
    let file = old.directory.path().join("backup.snap");
    // While authentication is enabled, only root may save a backup.
    let mut client = MaintenanceClient::new(old.members[0].connect().await);
    let mut request = Request::new(SnapshotRequest {});
    request.metadata_mut().insert(FORMAT_HEADER, 1.into());
    request
        .metadata_mut()
        .insert("token", token.parse().expect("a token is ASCII"));
    let mut stream = client.snapshot(request).await.expect("root may").into_inner();
    let mut bytes = Vec::new();
    while let Some(part) = stream.message().await.expect("all of it") {
        bytes.extend_from_slice(&part.blob);
    }
    std::fs::write(&file, bytes).expect("written");
    let row = auth_row(&file);
    assert!(row.len() > 32, "users are in it");
    let forgeries: Vec<String> = (0..row.len()).map(|from| forged(&token, &row[from..])).collect();
    assert!(!forgeries.contains(&token));

    let mut new = Cluster::prepare_as("other", 1, "majority");
    restore(&new.members[0], &file, &[]);
    let mode = std::fs::metadata(new.members[0].data()).expect("it was made").mode();
    assert_eq!(mode & 0o777, 0o700, "a data directory is accessible only to its owner");
    new.members[0].start(false);
    new.leader().await;
    for token in forgeries.iter().chain([&token]) {
        assert_eq!(put_as(&new.members[0], token).await, Err(Code::Unauthenticated));
    }
    let again = log_in(&new.members[0]).await;
    assert_eq!(put_as(&new.members[0], &again).await, Ok(()));
    assert_eq!(log_in(&new.members[0]).await.matches('.').count(), 3);
    assert_eq!(put_as(&new.members[0], &again).await, Ok(()), "the secret stays");
    assert_eq!(put_as(&old.members[0], &again).await, Err(Code::Unauthenticated));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_revision_of_an_empty_backup_is_raised_on_every_member() {
    // Only an earlier release saves slot 0, because an election now fills a window of slots.
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/nodes/released/empty-0.4.0.snap");
    let directory = tempfile::tempdir().expect("a directory");
    let raised = directory.path().join("raised.snap");
    let status = |file: &Path| json_output(&run_synod(&["snapshot", "status", text(file), "-o", "json"]));
    assert_eq!(status(&file)["slot"], 0);
    let converted = run_synod(&[
        "snapshot",
        "convert",
        text(&file),
        text(&raised),
        "--bump-revision=1000",
    ]);
    assert!(converted.status.success(), "{}", output_text(&converted));
    assert_eq!(status(&raised)["revision"], 1001);

    let mut new = Cluster::prepare_as("other", 3, "majority");
    bootstrap_from(&mut new, &file, BUMP).await;
    assert_watches_begin_at(&new, 1001).await;
    assert_eq!(new.await_agreement().await, [(b"a".to_vec(), b"1".to_vec(), 1002)]);

    // The raised revision of this file is in no log entry, so the members that join must fetch it.
    assert_watches_begin_at(&restore_and_grow(&raised).await, 1001).await;

    let mut converted = Cluster::prepare_as("third", 1, "majority");
    restore(&converted.members[0], &raised, KEEP);
    converted.members[0].start(false);
    assert_watches_begin_at(&converted, 1001).await;
}

/// Checks that a watch can begin at the current `revision` on every member, and at no earlier one.
async fn assert_watches_begin_at(cluster: &Cluster, revision: i64) {
    cluster.await_agreement().await;
    let mut watchers = Vec::new();
    for member in &cluster.members {
        let mut watcher = Watcher::open(&member.endpoint(), false).await;
        watcher.watch_from("a", "", revision - 1).await;
        assert!(watcher.next().await.expect("it begins").created);
        assert_eq!(watcher.next().await.expect("it ends").compact_revision, revision);
        watcher.watch_from("a", "", revision).await;
        assert!(watcher.next().await.expect("it begins").created);
        watchers.push(watcher);
    }
    assert_eq!(write(&cluster.members[cluster.leader().await], "1").await, revision + 1);
    for mut watcher in watchers {
        assert_eq!(watcher.next().await.expect("the change").events.len(), 1);
    }
}
