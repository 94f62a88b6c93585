//! The nodes' side of continuous backup: what reaches the bucket, and what happens when the bucket fails.

mod bucket;

use std::path::Path;

use archive::{Bucket, BucketOptions, History, Segment, Timeline};
use proto::authpb::UserAddOptions;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::{AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest};
use status::{BackupStatus, NodeStatus};
use storage::machine::auth::AuthChange;
use storage::machine::{Command, LogCommand};

use crate::support::admin::{move_leader, run_failing, run_ok, run_until};
use crate::support::writer::Writers;
use crate::support::{Cluster, put};
use bucket::{ACCESS_KEY, Behaviour, MockBucket, READ_ONLY_KEY, SECRET_KEY};

/// Prepares a cluster that archives often. `settings` continues the section `[backup]`.
fn prepare(count: u64, settings: &str) -> Cluster {
    Cluster::prepare_with(
        count,
        "majority",
        &[],
        &format!("[backup]\ninterval = \"200ms\"\n{settings}"),
    )
}

/// Returns the setting for an archive in `directory`, and a client of that archive.
fn local_archive(directory: &Path) -> (String, Bucket) {
    let url = format!("file://{}", directory.display());
    let bucket = Bucket::open(&url.parse().expect("a URL"), &BucketOptions::default());
    (format!("url = \"{url}\"\n"), bucket.expect("a client"))
}

async fn start(cluster: &mut Cluster, bootstrap: bool) -> usize {
    cluster.members.iter_mut().for_each(|member| member.start(bootstrap));
    cluster.leader().await
}

/// Writes `count` values of `bytes` bytes through a member, and returns the last revision.
async fn write(cluster: &Cluster, index: usize, count: usize, bytes: usize) -> i64 {
    let (mut revision, value) = (0, "v".repeat(bytes));
    for _ in 0..count {
        let attempt = async || {
            let response = cluster.members[index].client().await?.put(put("key", &value)).await;
            response.ok()?.into_inner().header
        };
        revision = cluster.until("a write succeeds", attempt).await.revision;
    }
    revision
}

async fn await_backup(
    cluster: &Cluster,
    index: usize,
    what: &str,
    holds: impl Fn(&BackupStatus) -> bool,
) -> BackupStatus {
    let holds = |status: &NodeStatus| status.backup.as_ref().is_some_and(&holds);
    cluster.await_status(index, what, holds).await.backup.expect("checked")
}

async fn await_archived(cluster: &Cluster, index: usize, revision: i64) -> BackupStatus {
    let is_archived = |backup: &BackupStatus| {
        backup.archived_revision >= revision && backup.lag_seconds == 0.0 && backup.error.is_none()
    };
    await_backup(cluster, index, &format!("revision {revision} is archived"), is_archived).await
}

async fn await_error(cluster: &Cluster, index: usize, words: &str) {
    let fails = |backup: &BackupStatus| backup.error.as_ref().is_some_and(|error| error.contains(words));
    await_backup(cluster, index, &format!("the error has {words:?}"), fails).await;
}

/// Waits until the keyspace `name` has a base.
async fn await_base(cluster: &Cluster, name: &str) {
    let has_base = async || {
        let text = cluster.members[0].get(&format!("/keyspaces/{name}/v1/status")).await?;
        let backup = serde_json::from_str::<NodeStatus>(&text).ok()?.backup?;
        backup.last_base.filter(|_| backup.lag_seconds == 0.0)
    };
    cluster.until("the keyspace has a base", has_base).await;
}

/// Returns the only history of `default`, and its objects.
async fn default_history(bucket: &Bucket) -> (History, Timeline) {
    let mut histories = History::list(bucket).await.expect("a listing");
    histories.retain(|history| history.id().keyspace == "default");
    assert_eq!(histories.len(), 1);
    let timeline = histories[0].timeline().await.expect("a listing");
    (histories.remove(0), timeline)
}

/// Returns the last revision of each window of `default`.
async fn window_ends(bucket: &Bucket) -> Vec<i64> {
    let windows = default_history(bucket).await.1.windows();
    windows.iter().map(|window| window.to.revision).collect()
}

/// Returns the commands in the segments that continue the first base of `default`.
async fn archived_commands(bucket: &Bucket) -> Vec<Command> {
    let (history, timeline) = default_history(bucket).await;
    let mut commands = Vec::new();
    for stored in timeline.chain_after(timeline.bases[0].name.slot) {
        let bytes = bucket.get(&history.segment_key(stored.name)).await.expect("an object");
        for entry in Segment::decode(history.id(), stored.name, &bytes)
            .expect("valid")
            .entries
        {
            if let paxos::Value::Commands(batch) = entry.value {
                commands.extend(batch.iter().filter_map(|command| {
                    match LogCommand::decode(&command.payload).expect("valid") {
                        LogCommand::Store(command) => Some(command),
                        _ => None,
                    }
                }));
            }
        }
    }
    commands
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archive_has_every_write_across_a_failover_and_a_crash_of_all_nodes() {
    let directory = tempfile::tempdir().expect("a directory");
    let (url, bucket) = local_archive(directory.path());
    let mut cluster = prepare(3, &url);
    let leader = start(&mut cluster, true).await;
    await_archived(&cluster, leader, 1).await;
    let writers = Writers::start(&cluster, 2, 100);
    writers.wait_for(&cluster, 30).await;
    cluster.members[leader].kill();
    writers.wait_for(&cluster, 30).await;
    let written = writers.stop().await;
    cluster.members.iter_mut().for_each(|member| member.kill());

    let leader = start(&mut cluster, false).await;
    let revision = write(&cluster, leader, 1, 1).await;
    for index in 0..3 {
        await_archived(&cluster, index, revision).await;
    }
    assert_eq!(window_ends(&bucket).await, [revision]);
    let commands = archived_commands(&bucket).await;
    for (key, value) in &written {
        let is_it = |command: &Command| matches!(command, Command::Put(put) if put.key == *key && put.value == *value);
        assert!(commands.iter().any(is_it), "{key} is not in the archive");
    }
    run_until(&cluster, &["status"], &format!("(revision {revision}), lag 0 s")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_cluster_and_a_second_one_have_their_own_histories() {
    let directory = tempfile::tempdir().expect("a directory");
    let (url, bucket) = local_archive(directory.path());
    let mut cluster = prepare(1, &url);
    start(&mut cluster, true).await;
    let first = await_archived(&cluster, 0, 1).await.history;
    cluster.members[0].stop();
    let (data, copy) = (cluster.members[0].data(), cluster.directory.path().join("copy"));
    let copied = std::process::Command::new("cp").arg("-a").args([&data, &copy]).status();
    assert!(copied.expect("cp runs").success());

    // The round after the first is too late, so only the clean stop can archive these writes.
    cluster.members[0].arguments = vec!["--set".to_owned(), "backup.interval=10m".to_owned()];
    start(&mut cluster, false).await;
    let revision = write(&cluster, 0, 3, 1).await;
    cluster.members[0].stop();
    assert_eq!(window_ends(&bucket).await, [revision]);

    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&copy, &data).expect("moved");
    cluster.members[0].arguments.clear();
    start(&mut cluster, false).await;
    await_backup(&cluster, 0, "it has a new ID", |backup| backup.history > first).await;
    let own = await_archived(&cluster, 0, write(&cluster, 0, 20, 1).await).await;
    let histories = History::list(&bucket).await.expect("a listing");
    for (history, end) in histories.iter().zip([revision, own.archived_revision]) {
        let window = history.timeline().await.expect("a listing").windows().pop();
        assert_eq!(window.map(|window| window.to.revision), Some(end));
    }
    let restore = ["backup", "restore", "default", "--out", "default.snap"];
    let text = run_failing(&cluster, &restore).await;
    assert!(
        text.contains(&format!("has the ID {}", own.history.expect("an ID"))),
        "{text}"
    );
    run_ok(&cluster, &["backup", "rollback", "default", "--latest", "--dry-run"]).await;

    // Even as the only history, the one that both have used must be selected explicitly.
    cluster.members[0].kill();
    std::fs::remove_dir_all(directory.path().join(histories[1].id().to_string())).expect("removed");
    let (url, id) = (bucket.url().to_string(), first.as_deref().expect("an ID"));
    let text = run_failing(&cluster, &[&restore[..], &["--url", &url]].concat()).await;
    assert!(text.contains("two clusters have used"), "{text}");
    run_ok(&cluster, &[&restore[..], &["--url", &url, "--cluster", id]].concat()).await;

    std::fs::remove_dir_all(&data).expect("removed");
    start(&mut cluster, true).await;
    assert_ne!(await_archived(&cluster, 0, 1).await.history, first);
    assert_eq!(History::list(&bucket).await.expect("a listing").len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_directory_is_replaced_and_a_partial_base_is_removed() {
    let directory = tempfile::tempdir().expect("a directory");
    let archive = directory.path().join("archive");
    let (url, bucket) = local_archive(&archive);
    let mut cluster = prepare(1, &url);
    start(&mut cluster, true).await;
    await_archived(&cluster, 0, 1).await;
    let history = archive.join(default_history(&bucket).await.0.id().to_string());
    std::fs::rename(&history, directory.path().join("lost")).expect("moved");
    let is_noticed = async || (cluster.members[0].metric_sum("synod_backup_gaps_total").await > 0.0).then_some(());
    cluster.until("the loss is counted", is_noticed).await;
    let revision = write(&cluster, 0, 1, 1).await;
    await_archived(&cluster, 0, revision).await;
    assert_eq!(window_ends(&bucket).await.last(), Some(&revision));

    let partial = history.join("bases/00000000000000000000-1-20200101T000000.000Z.snap#1");
    std::fs::write(&partial, "data").expect("written");
    cluster
        .until("the partial base is removed", async || {
            (!partial.exists()).then_some(())
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_keyspaces_upload_nothing() {
    let bucket = MockBucket::start(Behaviour::Working).await;
    let mut cluster = prepare(1, "[canary]\ninterval = \"50ms\"");
    bucket.attach(&mut cluster);
    start(&mut cluster, true).await;
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    await_base(&cluster, "orders").await;
    let await_canaries = async |count: u64| {
        let before = cluster.members[0].status().await.expect("a status").applied;
        cluster
            .await_status(0, "the canary writes", |status| status.applied >= before + count)
            .await;
    };
    // The entries around a base may still be uploaded, but then a period of ten rounds passes without any upload.
    let is_quiet = async || {
        bucket.take_requests();
        await_canaries(40).await;
        bucket
            .take_requests()
            .iter()
            .all(|request| !request.starts_with("PUT "))
            .then_some(())
    };
    cluster.until("there are no uploads", is_quiet).await;
    await_archived(&cluster, 0, write(&cluster, 0, 1, 1).await).await;
    let mut requests = bucket.take_requests();
    // A periodic check may read at any time.
    requests.retain(|request| !request.starts_with("HEAD ") && !request.starts_with("GET "));
    assert!(
        matches!(&requests[..], [link, segment] if link.contains("/chain/") && segment.contains("/log/")),
        "{requests:?}"
    );
    assert_eq!(window_ends(&bucket.client()).await, [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_keep_the_journal_while_the_bucket_hangs() {
    let bucket = MockBucket::start(Behaviour::Working).await;
    let mut cluster = prepare(3, "[limits]\nkeep_slots = 0");
    bucket.attach(&mut cluster);
    let leader = start(&mut cluster, true).await;
    await_archived(&cluster, leader, 1).await;
    bucket.set(Behaviour::Hanging);
    // Enough for every node to flush its state, after which it would trim its journal.
    let revision = write(&cluster, leader, 18, 1 << 20).await;
    for index in 0..3 {
        let is_flushed = |status: &NodeStatus| status.flushed >= 7;
        cluster.await_status(index, "the state is flushed", is_flushed).await;
        await_backup(&cluster, index, "the lag shows", |backup| backup.lag_seconds > 1.0).await;
    }
    cluster.members[leader].kill();
    bucket.set(Behaviour::Working);
    let leader = cluster.leader().await;
    await_archived(&cluster, leader, revision).await;
    assert_eq!(window_ends(&bucket.client()).await, [revision]);
    cluster
        .members
        .iter_mut()
        .filter(|member| !member.is_running())
        .for_each(|member| member.start(false));
    write(&cluster, leader, 8, 1 << 20).await;
    for index in 0..3 {
        let is_trimmed = |status: &NodeStatus| status.trimmed > 0;
        cluster
            .await_status(index, "archived slots are trimmed", is_trimmed)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_bucket_shows_in_the_status_and_a_long_failure_leaves_a_gap() {
    let bucket = MockBucket::start(Behaviour::Denying).await;
    let mut cluster = prepare(1, "[limits]\nmax_log_bytes = \"1MiB\"\n[log]\nlevel = \"debug\"");
    bucket.attach(&mut cluster);
    start(&mut cluster, true).await;
    await_error(&cluster, 0, "check the credentials").await;
    assert_eq!(cluster.members[0].metric_sum("synod_backup_failing").await, 1.0);
    let shown = run_until(&cluster, &["status"], "ARCHIVING FAILS").await;
    bucket.set(Behaviour::Working);
    let before = write(&cluster, 0, 1, 1).await;
    await_archived(&cluster, 0, before).await;

    bucket.set(Behaviour::Throttling);
    let revision = write(&cluster, 0, 10, 1 << 20).await;
    await_error(&cluster, 0, "throttling").await;
    let has_lost_slots = |status: &NodeStatus| {
        status
            .backup
            .as_ref()
            .is_some_and(|backup| status.trimmed > backup.archived_slot)
    };
    cluster
        .await_status(0, "the journal is trimmed at its limit", has_lost_slots)
        .await;
    // A segment that was read before the trim may still be retried, and would extend the first window. The archiver
    // lists the bucket once it has given up that segment and found the journal trimmed.
    bucket.take_requests();
    let listing = async || {
        bucket
            .take_requests()
            .into_iter()
            .find(|request| request.contains("list-type"))
    };
    cluster.until("the archiver has noticed the trim", listing).await;
    bucket.set(Behaviour::Working);
    await_archived(&cluster, 0, revision).await;
    assert_eq!(window_ends(&bucket.client()).await, [before, revision]);
    assert_eq!(cluster.members[0].metric_sum("synod_backup_gaps_total").await, 1.0);
    let output = shown + &cluster.members[0].read_log();
    assert!(!output.contains(ACCESS_KEY) && !output.contains(SECRET_KEY), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_installed_a_snapshot_of_an_idle_keyspace_leads_without_a_gap() {
    let directory = tempfile::tempdir().expect("a directory");
    let (url, bucket) = local_archive(directory.path());
    let settings = url + "[canary]\ninterval = \"200ms\"\n[limits]\nmax_log_bytes = \"4MiB\"";
    let mut cluster = prepare(3, &settings);
    let leader = start(&mut cluster, true).await;
    let (absent, other) = ((leader + 1) % 3, (leader + 2) % 3);
    await_archived(&cluster, leader, 1).await;
    cluster.members[absent].stop();
    let left_at = cluster.await_status(leader, "it responds", |_| true).await.applied;
    for _ in 0..18 {
        let revision = write(&cluster, leader, 1, 1 << 20).await;
        await_archived(&cluster, leader, revision).await;
    }
    let archived = await_archived(&cluster, leader, 1).await.archived_slot;
    for index in [leader, other] {
        let is_ready = |status: &NodeStatus| status.trimmed > left_at && status.applied > archived + 5;
        cluster
            .await_status(index, "it has trimmed its journal, and has idle slots", is_ready)
            .await;
    }
    cluster.members[absent].start(false);
    let can_continue = |status: &NodeStatus| {
        let backup = status.backup.as_ref();
        status.trimmed > archived && backup.is_some_and(|backup| backup.archived_slot >= status.trimmed)
    };
    cluster
        .await_status(absent, "the archive reaches its snapshot", can_continue)
        .await;
    move_leader(&cluster, cluster.members[absent].node).await;
    let revision = write(&cluster, absent, 1, 1).await;
    await_archived(&cluster, absent, revision).await;
    assert_eq!(window_ends(&bucket).await, [revision]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_archives_if_the_leader_does_not() {
    let directory = tempfile::tempdir().expect("a directory");
    let (url, bucket) = local_archive(directory.path());
    let mut cluster = prepare(2, &url);
    let leader = start(&mut cluster, true).await;
    await_archived(&cluster, leader, 1).await;
    cluster.members[0].stop();
    cluster.members[0].arguments = vec!["--set".to_owned(), "backup.url=".to_owned()];
    cluster.members[0].start(false);
    if cluster.leader().await != 0 {
        move_leader(&cluster, 1).await;
    }
    let revision = write(&cluster, 0, 2, 1).await;
    await_error(&cluster, 1, "the leader does not archive").await;
    await_backup(&cluster, 1, "it archives", |backup| {
        backup.archived_revision == revision
    })
    .await;
    assert_eq!(window_ends(&bucket).await, [revision]);
    run_until(&cluster, &["status"], "backup.url is not set on n1 (less protected)").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_names_followers_that_could_not_archive() {
    let bucket = MockBucket::start(Behaviour::Working).await;
    let mut cluster = prepare(3, "");
    bucket.attach(&mut cluster);
    let set_key = |cluster: &mut Cluster, index: usize, key: &str| {
        let variable = ("AWS_ACCESS_KEY_ID".to_owned(), key.to_owned());
        cluster.members[index].environment.push(variable);
    };
    for (index, key) in [(1, READ_ONLY_KEY), (2, "wrong-key")] {
        set_key(&mut cluster, index, key);
        // It never campaigns before the first node does.
        cluster.members[index].set("timing.election_timeout=10m");
    }
    start(&mut cluster, true).await;
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    let read_only = "backup of default, orders WOULD FAIL IF n2 LED: cannot write to s3://bucket/synod";
    run_until(&cluster, &["status"], read_only).await;
    let wrong = "backup of default, orders WOULD FAIL IF n3 LED: s3://bucket/synod: the server responded with 403";
    run_until(&cluster, &["status"], wrong).await;

    cluster.members[1].kill();
    set_key(&mut cluster, 1, ACCESS_KEY);
    bucket.take_requests();
    cluster.members[1].start(false);
    let is_abort = |request: &String| request.starts_with("DELETE ") && request.contains("write-test");
    let has_aborted = async || bucket.take_requests().into_iter().find(is_abort);
    cluster.until("n2 aborts its test", has_aborted).await;
    let is_clean = async || (bucket.count(&["write-test"]) == 0).then_some(());
    cluster.until("the test has left nothing", is_clean).await;
    // A node reuses its peers' reports for two seconds.
    let is_cleared = async || (!run_until(&cluster, &["status"], wrong).await.contains("IF n2 LED")).then_some(());
    cluster.until("the status names only n3", is_cleared).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_waits_for_the_first_base_or_warns() {
    let bucket = MockBucket::start(Behaviour::Hanging).await;
    let mut cluster = prepare(1, "");
    bucket.attach(&mut cluster);
    start(&mut cluster, true).await;
    run_ok(&cluster, &["keyspace", "create", "bills", "--home", "region-1"]).await;
    let output = run_ok(&cluster, &["keyspace", "delete", "bills"]).await;
    assert!(output.contains("the archive of bills may be incomplete"), "{output}");
    run_ok(&cluster, &["keyspace", "purge", "bills"]).await;

    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    let repair_bucket = async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        bucket.set(Behaviour::Working);
    };
    let (output, ()) = tokio::join!(run_ok(&cluster, &["keyspace", "delete", "orders"]), repair_bucket);
    assert!(!output.contains("WARNING"), "{output}");
    assert_eq!(bucket.count(&["orders-", ".snap"]), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_survives_refused_deletions_and_removes_a_purged_keyspace() {
    let bucket = MockBucket::start(Behaviour::RefusingDeletions).await;
    let mut cluster = prepare(1, "keep = \"1s\"");
    bucket.attach(&mut cluster);
    start(&mut cluster, true).await;
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    await_base(&cluster, "orders").await;
    let is_refused = async || {
        write(&cluster, 0, 1, 1).await;
        cluster.members[0].status().await?.backup?.retention_error
    };
    cluster.until("a deletion is refused", is_refused).await;
    run_ok(&cluster, &["keyspace", "delete", "orders"]).await;
    run_ok(&cluster, &["keyspace", "purge", "orders"]).await;
    let is_recorded = async || (bucket.count(&["orders-", "purged.json"]) == 1).then_some(());
    cluster.until("the purge is recorded", is_recorded).await;
    let revision = write(&cluster, 0, 1, 1).await;
    await_archived(&cluster, 0, revision).await;
    assert!(bucket.count(&["default-", ".snap"]) > 1);

    bucket.set(Behaviour::Working);
    let is_clean = async || {
        (bucket.count(&["orders-"]) == 0 && [".snap", ".descriptor"].map(|kind| bucket.count(&[kind])) == [1, 1])
            .then_some(())
    };
    cluster.until("only the newest base of default remains", is_clean).await;
    await_backup(&cluster, 0, "the error ends", |backup| backup.retention_error.is_none()).await;
    assert_eq!(window_ends(&bucket.client()).await, [revision]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_signing_secret_is_in_no_base_and_no_segment() {
    let directory = tempfile::tempdir().expect("a directory");
    let (url, bucket) = local_archive(directory.path());
    let mut cluster = prepare(1, &url);
    start(&mut cluster, true).await;
    await_archived(&cluster, 0, 1).await;
    let mut auth = AuthClient::new(cluster.members[0].channel());
    let (name, role) = ("root".to_owned(), "root".to_owned());
    let options = Some(UserAddOptions { no_password: true });
    let user = AuthUserAddRequest {
        name: name.clone(),
        options,
        ..Default::default()
    };
    auth.user_add(user).await.expect("added");
    let grant = AuthUserGrantRoleRequest { user: name, role };
    auth.user_grant_role(grant).await.expect("granted");
    auth.auth_enable(AuthEnableRequest {}).await.expect("enabled");
    let find_secret = async || {
        archived_commands(&bucket)
            .await
            .into_iter()
            .find_map(|command| match command {
                Command::Auth(AuthChange::Enable { secret }) => Some(secret),
                _ => None,
            })
    };
    let sealed = cluster.until("the entry is archived", find_secret).await;
    assert_eq!((sealed.len(), sealed[0]), (33, 0), "a real secret has 32 bytes");

    // An empty archive gets a new base. It has the same hash in place of the secret.
    cluster.members[0].stop();
    std::fs::remove_dir_all(directory.path()).expect("removed");
    start(&mut cluster, false).await;
    await_archived(&cluster, 0, 1).await;
    let (history, timeline) = default_history(&bucket).await;
    let base = bucket
        .get(&history.base_key(timeline.bases[0].name))
        .await
        .expect("a base");
    assert!(base.windows(sealed.len()).any(|part| part == sealed));
}
