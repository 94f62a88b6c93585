//! `synod recover` with real processes: the remaining disks of a cluster that permanently lost its quorum become a new
//! cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use proto::etcdserverpb::RangeRequest;

use crate::keyspaces::put_with_retry;
use crate::support::admin::{output_text, run_ok, run_until, words};
use crate::support::{Cluster, Member, put, run_synod, synod_command};

fn text(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}

async fn keys(member: &Member) -> BTreeMap<String, String> {
    let mut client = member.client().await.expect("it listens");
    let everything = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    };
    let answer = client.range(everything).await.expect("a read").into_inner();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    answer.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect()
}

/// Returns the content of every file under a directory.
fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(content(&path));
        } else {
            files.insert(path.clone(), std::fs::read(&path).expect("readable"));
        }
    }
    files
}

/// Starts a new cluster from a backup file. Returns it with its keys, after checking that all its nodes have the same
/// ones.
async fn restore_cluster(file: &Path) -> (Cluster, BTreeMap<String, String>) {
    let mut other = Cluster::prepare_as("other", 3, "majority");
    crate::restored_cluster::bootstrap_from(&mut other, file, &["--keep-revisions"]).await;
    other.leader().await;
    let found = keys(&other.members[0]).await;
    for member in &other.members[1..] {
        assert_eq!(keys(member).await, found);
    }
    (other, found)
}

/// The only survivor of three nodes is behind, and has accepted values that may or may not be chosen.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn recovery_from_one_disk_of_three_reports_possible_losses() {
    let mut cluster = Cluster::start(3, "majority").await;
    let leader = cluster.leader().await;
    let survivor = (leader + 1) % 3;
    let mut client = cluster.members[leader].client().await.expect("it listens");
    for number in 0..300 {
        client
            .put(put(&format!("early/{number}"), "1"))
            .await
            .expect("a leader");
    }
    cluster.await_agreement().await;
    // These writes are acknowledged without the survivor, so they are lost with the other disks.
    cluster.members[survivor].kill();
    for number in 0..20 {
        client
            .put(put(&format!("late/{number}"), "1"))
            .await
            .expect("two of three");
    }
    for (index, member) in cluster.members.iter_mut().enumerate() {
        if index != survivor {
            member.kill();
            std::fs::remove_dir_all(member.data()).expect("the directory");
        }
    }
    let (settings, data) = (
        cluster.members[survivor].settings().to_owned(),
        cluster.members[survivor].data(),
    );
    let before = content(&data);
    let file = cluster.directory.path().join("rescued.snap");
    let from = [
        "--settings",
        text(&settings),
        "--from",
        text(&data),
        "--out",
        text(&file),
    ];
    let refused = run_synod(&[&["recover"], &from[..]].concat());
    assert_eq!(refused.status.code(), Some(2));
    assert!(
        output_text(&refused).contains("--unsafe") && !file.exists(),
        "{}",
        output_text(&refused)
    );

    let done = run_synod(&[&["recover", "--unsafe"], &from[..]].concat());
    println!("{}", output_text(&done));
    assert!(done.status.success(), "{}", output_text(&done));
    assert_eq!(content(&data), before, "no disk is changed");
    let report = std::fs::read_to_string(cluster.directory.path().join("rescued.snap.report")).expect("a report");
    // A journal records the chosen prefix with a later write, so the last puts may be only votes.
    let last_certain = 301 - report.matches("put \"early/").count();
    let verdict = format!("Writes after revision {last_certain} may be lost");
    for part in ["UNSAFE", &verdict, "certain"] {
        assert!(report.contains(part), "{part}: {report}");
    }
    assert!(output_text(&done).contains("UNSAFE") && output_text(&done).contains(&report));
    let again = run_synod(&[&["recover", "--unsafe"], &from[..]].concat());
    assert!(
        output_text(&again).contains("exists already"),
        "{}",
        output_text(&again)
    );

    let (other, found) = restore_cluster(&file).await;
    let early = (0..300).map(|number| (format!("early/{number}"), "1".to_owned()));
    let early: BTreeMap<_, _> = early.collect();
    assert_eq!(found, early, "what the survivor knew, and nothing else");
    let mut client = other.members[1].client().await.expect("it listens");
    client.put(put("new", "1")).await.expect("the new cluster takes writes");
}

/// Writes 200 keys and kills every node. Returns the acknowledged keys.
async fn write_and_kill_all(cluster: &mut Cluster) -> BTreeMap<String, String> {
    let leader = cluster.leader().await;
    let mut expected = BTreeMap::new();
    for number in 0..200 {
        let key = format!("key/{number}");
        put_with_retry(cluster, cluster.members[leader].clients, put(&key, "1")).await;
        expected.insert(key, "1".to_owned());
    }
    for member in &mut cluster.members {
        member.kill();
    }
    expected
}

/// With a phase-1 quorum of disks no acknowledged write is lost, even if some of them are old.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn phase_1_quorum_of_disks_loses_nothing_and_a_viable_cluster_is_rejected() {
    // Phase 1 needs two of four nodes, and phase 2 three.
    let mut cluster = Cluster::start(4, "counts 2/3").await;
    let expected = write_and_kill_all(&mut cluster).await;
    let directories: Vec<PathBuf> = cluster.members.iter().map(Member::data).collect();
    let settings = cluster.members[0].settings().to_owned();
    let recover = |from: &[usize], to: &Path| {
        let mut arguments = vec!["recover", "--unsafe", "--settings", text(&settings), "--out", text(to)];
        for member in from {
            arguments.extend(["--from", text(&directories[*member])]);
        }
        run_synod(&arguments)
    };
    let file = cluster.directory.path().join("rescued.snap");
    let refused = recover(&[0, 1, 2], &file);
    assert!(
        output_text(&refused).contains("Start their nodes") && !file.exists(),
        "{}",
        output_text(&refused)
    );
    let refused = recover(&[0, 0], &file);
    assert!(
        output_text(&refused).contains("a second disk of node 1"),
        "{}",
        output_text(&refused)
    );
    for pair in [[0, 1], [2, 3]] {
        let file = cluster.directory.path().join(format!("rescued-{}.snap", pair[0]));
        let done = recover(&pair, &file);
        assert!(done.status.success(), "{}", output_text(&done));
        assert!(
            output_text(&done).contains("No acknowledged write is lost"),
            "{}",
            output_text(&done)
        );
        assert!(!output_text(&done).contains("LOST"), "{}", output_text(&done));
        let (_other, found) = restore_cluster(&file).await;
        assert_eq!(found, expected, "{}", output_text(&done));
    }
}

/// Two of four nodes have no quorum, but every commit needs one of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn half_of_a_majority_loses_nothing_and_a_keyspace_with_its_quorums_is_exported() {
    let mut cluster = Cluster::prepare_with(4, "majority", &[], "");
    let ports = [0, 1, 2, 3].map(|index| cluster.members[index].serve_keyspaces(["orders"]));
    cluster.bootstrap().await;
    run_until(
        &cluster,
        &words("keyspace create orders --home=region-1 --system=majority"),
        "is led from",
    )
    .await;
    // R19: a replica is evidence only once it has taken part in its log.
    for [port] in ports {
        put_with_retry(&cluster, port, put("k", "v")).await;
    }
    let expected = write_and_kill_all(&mut cluster).await;
    let recover = "recover --unsafe --settings n1.toml --from data-3 --from data-4";
    let report = run_ok(&cluster, &words(&format!("{recover} --out default.snap"))).await;
    assert!(report.contains("No acknowledged write is lost"), "{report}");
    let (_other, found) = restore_cluster(&cluster.directory.path().join("default.snap")).await;
    assert_eq!(found, expected, "{report}");

    let report = run_ok(
        &cluster,
        &words(&format!("{recover} --from data-1 --keyspace orders --out orders.snap")),
    )
    .await;
    assert!(report.contains("has both of its quorums"), "{report}");
    run_ok(&cluster, &words("snapshot status orders.snap")).await;
}

/// The settings hold only the initial configuration, so the current quorums must be read from the disks.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn recovery_uses_the_quorums_recorded_on_disk() {
    let mut cluster = Cluster::start(3, "majority").await;
    let endpoint = format!("127.0.0.1:{}", cluster.members[0].http);
    // Phase 1 needs one of three nodes, and phase 2 all three.
    let changed = synod_command()
        .args(["quorum", "apply", "--system", "counts 1/3", "--wait", "60s"])
        .args(["--accept-risk", "one-node-stops"])
        .current_dir(cluster.directory.path())
        .env("SYNOD_ENDPOINTS", endpoint)
        .output()
        .expect("the binary runs");
    assert!(
        changed.status.success(),
        "{}\n{}",
        output_text(&changed),
        cluster.logs()
    );
    let expected = write_and_kill_all(&mut cluster).await;
    let directories: Vec<PathBuf> = cluster.members.iter().map(Member::data).collect();
    let settings = cluster.members[0].settings().to_owned();
    // The settings would call for a majority, but the current configuration decides.
    for from in [&[1][..], &[0, 2]] {
        let file = cluster.directory.path().join(format!("rescued-{}.snap", from[0]));
        let mut arguments = vec![
            "recover",
            "--unsafe",
            "--settings",
            text(&settings),
            "--out",
            text(&file),
        ];
        for member in from {
            arguments.extend(["--from", text(&directories[*member])]);
        }
        let done = run_synod(&arguments);
        assert!(done.status.success(), "{}", output_text(&done));
        for part in [
            "Configurations found on the disks",
            "epoch 2",
            "No acknowledged write is lost",
        ] {
            assert!(output_text(&done).contains(part), "{part}: {}", output_text(&done));
        }
        assert!(!output_text(&done).contains("LOST"), "{}", output_text(&done));
        let (_other, found) = restore_cluster(&file).await;
        assert_eq!(found, expected, "{}", output_text(&done));
    }
}
