//! Large values, which are stored in value log files, with every operation that reads, copies or frees a node's data,
//! in `default` and in another keyspace.

use std::path::PathBuf;

use prost::Message as _;
use proto::etcdserverpb::CompactionRequest;
use proto::mvccpb::Event;
use tonic::Status;

use super::{client, get_with_retry, prepare, put_with_retry, retry_until_ok, start_with_orders};
use crate::catch_up::await_convergence;
use crate::support::admin::run_ok;
use crate::support::{Cluster, put};
use crate::watches::script::Watcher;

/// A keyspace's port at each node, and its directory within a data directory.
struct KeyspaceLog {
    ports: Vec<u16>,
    directory: &'static str,
}

impl KeyspaceLog {
    fn part(&self, cluster: &Cluster, index: usize, part: &str) -> PathBuf {
        cluster.members[index].data().join(self.directory).join(part)
    }

    /// Returns the value log files in a node's `journal` or `state`.
    fn files(&self, cluster: &Cluster, index: usize, part: &str) -> Vec<PathBuf> {
        let files = std::fs::read_dir(self.part(cluster, index, part)).into_iter().flatten();
        let files = files.flatten().map(|file| file.path());
        files
            .filter(|file| file.extension().is_some_and(|kind| kind == "values"))
            .collect()
    }

    async fn put(&self, cluster: &Cluster, key: &str) -> i64 {
        put_with_retry(cluster, self.ports[0], put(key, &large(key))).await
    }

    async fn assert_everywhere(&self, cluster: &Cluster, keys: &[&str]) {
        for (port, key) in self
            .ports
            .iter()
            .flat_map(|port| keys.iter().map(move |key| (*port, key)))
        {
            assert!(
                get_with_retry(cluster, port, key).await == large(key),
                "{key} at {port}"
            );
        }
    }
}

fn large(key: &str) -> String {
    key.repeat(1_000_000 / key.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_survive_kills_snapshots_and_compactions() {
    let (mut cluster, ports) = prepare();
    let clients = cluster.members.iter().map(|member| member.clients).collect();
    let logs = [(clients, ""), (ports, "keyspaces/1")].map(|(ports, directory)| KeyspaceLog { ports, directory });
    // Files are freed after a flush. With a large budget, these few values would be flushed only every 30 s.
    for member in &mut cluster.members {
        member.set("limits.memory_budget=512MiB");
    }
    start_with_orders(&mut cluster).await;

    let mut first = Vec::new();
    for log in &logs {
        first.push(put_until_linked(&cluster, log).await);
    }

    // A member that was down fetches the values from its peers' files, and killing all nodes loses none.
    cluster.members[2].kill();
    for log in &logs {
        log.put(&cluster, "missed").await;
    }
    cluster.members[..2].iter_mut().for_each(|member| member.kill());
    cluster.members.iter_mut().for_each(|member| member.start(false));
    for (log, revision) in logs.iter().zip(first) {
        log.assert_everywhere(&cluster, &["once", "missed"]).await;
        let mut watcher = Watcher::open(&format!("http://127.0.0.1:{}", log.ports[1]), false).await;
        watcher.watch_from("once", "", revision).await;
        assert!(watcher.next().await.expect("it is created").created);
        let events = watcher.next().await.expect("the past").events;
        let event = Event::decode(events[0].clone()).expect("an event");
        assert!(event.kv.is_some_and(|kv| kv.value == large("once")));
    }

    for log in &logs {
        assert_space_reclaimed(&cluster, log).await;
    }
    // The journals are trimmed now, so a lost state is restored from a snapshot.
    cluster.members[1].kill();
    for log in &logs {
        std::fs::remove_dir_all(log.part(&cluster, 1, "state")).expect("the directory");
    }
    cluster.members[1].start(false);
    let all = ["once", "missed", "replaced"];
    for log in &logs {
        log.assert_everywhere(&cluster, &all).await;
    }
    await_convergence(&cluster).await;

    let source = cluster.members[0].endpoint();
    run_ok(&cluster, &["snapshot", "save", "default.snap", "--endpoints", &source]).await;
    logs[1].put(&cluster, "later").await;
    run_ok(&cluster, &["keyspace", "delete", "orders"]).await;
    run_ok(&cluster, &["keyspace", "purge", "orders"]).await;
    run_ok(
        &cluster,
        &["snapshot", "restore", "default.snap", "--keyspace", "orders"],
    )
    .await;
    logs[1].assert_everywhere(&cluster, &all).await;
    cluster.members[0].stop();
    let data = cluster.members[0].data().display().to_string();
    run_ok(&cluster, &["disk", "check", &data]).await;
}

/// Puts a value until every state refers to a file of its journal; returns its revision.
async fn put_until_linked(cluster: &Cluster, log: &KeyspaceLog) -> i64 {
    retry_until_ok(cluster, async || {
        let revision = log.put(cluster, "once").await;
        log.assert_everywhere(cluster, &["once"]).await;
        let are_linked = (0..3).all(|index| !log.files(cluster, index, "state").is_empty());
        are_linked.then_some(revision).ok_or(Status::unavailable("no files"))
    })
    .await
}

/// Overwrites a value until the journals are trimmed, compacts, and checks that every state has deleted its oldest
/// file.
async fn assert_space_reclaimed(cluster: &Cluster, log: &KeyspaceLog) {
    for _ in 0..40 {
        log.put(cluster, "replaced").await;
    }
    let files: Vec<PathBuf> = (0..3)
        .filter_map(|index| log.files(cluster, index, "state").into_iter().min())
        .collect();
    assert_eq!(files.len(), 3);
    retry_until_ok(cluster, async || {
        let revision = log.put(cluster, "replaced").await;
        let physical = true;
        client(log.ports[0])
            .await?
            .compact(CompactionRequest { revision, physical })
            .await?;
        match files.iter().find(|file| file.exists()) {
            Some(file) => Err(Status::unavailable(format!("{} is still there", file.display()))),
            None => Ok(()),
        }
    })
    .await;
}
