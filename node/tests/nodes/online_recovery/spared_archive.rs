//! The archive of a keyspace that has lost nothing in the recovery of another (H16).

use super::revisions::put_archived;
use super::*;

/// Writes to `near`, and waits until that is archived. Returns the revision, and the start of the window.
async fn put_archived_near(cluster: &Cluster, port: u16) -> (i64, u64) {
    let revision = put_with_retry(cluster, port, put("k", "v")).await;
    let archived = async || {
        let status = cluster.members[0].get("/keyspaces/near/v1/status").await?;
        let backup = serde_json::from_str::<status::NodeStatus>(&status).ok()?.backup?;
        backup.window_start.filter(|_| backup.archived_revision >= revision)
    };
    (revision, cluster.until("the revision is archived", archived).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_that_has_lost_nothing_keeps_its_backup_window() {
    let archive = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}", archive.path().display());
    let settings = format!("[backup]\nurl = \"{url}\"\ninterval = \"100ms\"\n");
    let mut cluster = Cluster::prepare_with(3, "majority", &[], &settings);
    let [near] = cluster.members[0].serve_keyspaces(["near"]);
    cluster.bootstrap().await;
    let create = "keyspace create near --home region-1 --regions region-1 --backup cluster --system majority \
                  --accept-risk one-disk --accept-risk one-node-stops";
    run(&cluster, create).await;
    let (early, window_start) = put_archived_near(&cluster, near).await;
    let (_, old) = put_archived(&cluster).await;
    cluster.await_agreement().await;

    cluster.members.truncate(1);
    let response = recover(&cluster, "--lost n2,n3 --yes --accept-risk lost-writes").await;
    assert_eq!(verdict(&response, "near"), KeyspaceVerdict::Unaffected);
    let (_, new) = put_archived(&cluster).await;
    assert_ne!(new, old);
    let (late, later_start) = put_archived_near(&cluster, near).await;
    assert_eq!(later_start, window_start);

    run(
        &cluster,
        &format!("backup restore near --revision {early} --out early.snap"),
    )
    .await;
    let list = run(&cluster, "backup list").await;
    assert!(list.contains(&format!("stay in {url}/test-{old}/near-")), "{list}");
    run(&cluster, "backup verify").await;
    run(&cluster, "backup drill").await;

    // The archive at the next URL is in the directory of the new ID, and continues the one in that of the old ID.
    let moved = tempfile::tempdir().expect("a directory");
    let place = create.replace("create", "place");
    let own = format!("--backup-url file://{}", moved.path().display());
    run(&cluster, &place.replace("--backup cluster", &own)).await;
    put_archived_near(&cluster, near).await;
    let restore = format!("backup restore near --revision {early} --previous-url {url} --out previous.snap");
    run_until(&cluster, &words(&restore), "checksum").await;

    cluster.members[0].kill();
    let line = format!("backup restore near --url {url} --cluster {new} --out last.snap -o json");
    let last: Value = serde_json::from_str(&run(&cluster, &line).await).expect("JSON");
    assert_eq!(last["revision"], late);
}
