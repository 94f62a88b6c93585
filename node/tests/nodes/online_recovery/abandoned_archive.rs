//! The archive after an administrator has abandoned a recovery, and kept the original side (H15).

use std::path::{Path, PathBuf};

use super::revisions::put_archived;
use super::*;

/// Restores the end of `default` to a file, and returns its revision and its cluster's ID.
async fn restore(cluster: &Cluster, options: &str) -> (i64, String) {
    let output = run(
        cluster,
        &format!("backup restore default --out end.snap -o json {options}"),
    )
    .await;
    std::fs::remove_file(cluster.directory.path().join("end.snap")).expect("a restored file");
    let restored: Value = serde_json::from_str(&output).expect("JSON");
    let id = restored["archive_cluster_id"].as_str().expect("an ID");
    (restored["revision"].as_i64().expect("a revision"), id.to_owned())
}

/// Makes the history with this cluster ID end last, as a clock that is ahead does. Returns the new object.
fn add_late_base(archive: &Path, id: &str) -> PathBuf {
    let find = |directory: &Path, part: &str| {
        let mut entries = std::fs::read_dir(directory).expect("a directory").flatten();
        let entry = entries.find(|entry| entry.file_name().to_string_lossy().contains(part));
        entry.expect("it is archived").path()
    };
    let base = find(&find(archive, id), "default").join(format!("bases/{:020}-1-20990101T000000.000Z.snap", 1));
    std::fs::write(&base, "").expect("a writable archive");
    base
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abandoned_recovery_captures_no_restore() {
    let archive = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}", archive.path().display());
    let settings = format!("[backup]\nurl = \"{url}\"\ninterval = \"100ms\"\n");
    let mut cluster = Cluster::prepare_with(3, "majority", &[], &settings);
    cluster.set("self_join.role=voter");
    cluster.bootstrap().await;
    put_archived(&cluster).await;
    cluster.await_agreement().await;

    cluster.members[1..].iter_mut().for_each(|member| member.kill());
    recover(&cluster, "--lost n2,n3 --yes --accept-risk lost-writes").await;
    let abandoned = put_archived(&cluster).await;

    cluster.members[0].kill();
    std::fs::remove_dir_all(cluster.members[0].data()).expect("a data directory");
    cluster.members.iter_mut().for_each(|member| member.start(false));
    let has_joined = |status: &status::NodeStatus| {
        status.is_current() && !status.is_joining() && status.members.iter().all(|member| member.connected)
    };
    cluster.await_status(0, "it has joined", has_joined).await;
    let continued = put_archived(&cluster).await;

    assert_eq!(restore(&cluster, "--latest").await, continued);
    run(&cluster, "backup rollback default --latest --yes").await;
    assert!(put_archived(&cluster).await.0 < abandoned.0);
    let list = run(&cluster, "backup list").await;
    let heading = format!("history {} of cluster test at ", continued.1);
    assert!(list.contains(&heading), "{list}");
    let advice = list.lines().find(|line| line.contains("abandoned recovery"));
    assert!(advice.is_some_and(|line| line.ends_with(&abandoned.1)), "{list}");

    run(&cluster, "backup drill").await;

    cluster.members.iter_mut().for_each(|member| member.kill());
    let late_base = add_late_base(archive.path(), &abandoned.1);
    for selection in ["default", "--all"] {
        let line = format!("backup restore {selection} --url {url} --out refused");
        assert_refused(&cluster, &line, &format!("--cluster {}", continued.1)).await;
    }
    std::fs::remove_file(late_base).expect("it was written");
    let selected = format!("--url {url} --cluster {}", abandoned.1);
    assert_eq!(restore(&cluster, &selected).await, abandoned);
}
