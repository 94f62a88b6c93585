//! A node installs a peer's snapshot while clients are connected, with almost no effect on them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prost::Message;
use proto::etcdserverpb::kv_client::KvClient;
use proto::mvccpb::Event;
use quorum::NodeId;
use rustix::process::Signal;
use status::NodeStatus;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::catch_up::{SETTINGS, await_convergence, fill};
use crate::support::{Cluster, Member, TIMEOUT, grpc, put, read_prefix};
use crate::watches::script::Watcher;

/// Returns a channel that cannot reconnect, so that a test notices if the node closes the connection.
async fn single_connection(member: &Member) -> Channel {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has ports");
    let address = listener.local_addr().expect("it is bound");
    let clients = member.clients;
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.expect("the client dials");
        drop(listener);
        let node = TcpStream::connect(("127.0.0.1", clients)).await;
        let _ = copy_bidirectional(&mut client, &mut node.expect("the node listens")).await;
    });
    grpc::connect(&format!("http://{address}")).await
}

/// Writes until `stop` is set, and asserts that the client port stays open. Returns the numbers of successful and
/// failed writes.
async fn write_until_stopped(channel: Channel, clients: u16, stop: Arc<AtomicBool>) -> (usize, usize) {
    let mut client = KvClient::new(channel);
    let (mut done, mut refused) = (0, 0);
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let probe = TcpStream::connect(("127.0.0.1", clients)).await;
        probe.expect("the port is never closed");
        let mut request = Request::new(put(&format!("w/asked/{number:06}"), "x"));
        request.set_timeout(Duration::from_millis(500));
        match client.put(request).await {
            Ok(_) => done += 1,
            Err(status) => {
                let known = [Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled];
                assert!(
                    known.contains(&status.code()),
                    "clients would not retry this error: {status}"
                );
                refused += 1;
            }
        }
    }
    (done, refused)
}

/// Returns the key, value and revision of every event up to revision `last`.
async fn collect_events(watcher: &mut Watcher, last: i64) -> Vec<(Vec<u8>, Vec<u8>, i64)> {
    let mut events: Vec<(Vec<u8>, Vec<u8>, i64)> = Vec::new();
    while events.last().is_none_or(|(.., revision)| *revision < last) {
        let response = watcher.next().await.expect("the watch goes on");
        assert!(!response.canceled, "{response:?}");
        events.extend(response.events.into_iter().map(|event| {
            let kv = Event::decode(event).expect("it is one").kv.expect("it is about a key");
            (kv.key.into(), kv.value.into(), kv.mod_revision)
        }));
    }
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_keep_their_connection_and_their_watches_while_a_peers_state_is_installed() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SETTINGS);
    let leader = cluster.bootstrap().await;
    let (late, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (clients, pid) = (cluster.members[late].clients, cluster.members[late].pid());
    let channel = single_connection(&cluster.members[late]).await;
    let mut client = KvClient::new(channel.clone());
    let started = Instant::now();
    // One watcher reads its events immediately, the other at the end.
    let mut eager = Watcher::open_on(channel.clone(), false).await.expect("it may watch");
    let mut lazy = Watcher::open_on(channel.clone(), false).await.expect("it may watch");
    for watcher in [&mut eager, &mut lazy] {
        watcher.watch("w/", "w0").await;
        assert!(watcher.next().await.expect("it begins").created);
    }
    for number in 0..20 {
        client
            .put(put(&format!("w/before/{number:03}"), "x"))
            .await
            .expect("a write");
    }

    // The paused node misses more slots than its peers' journals keep. Its clients wait.
    cluster.members[late].signal(Signal::STOP);
    let begin = Instant::now();
    let seen = loop {
        let status = cluster.members[leader].status().await.expect("it answers");
        let node = cluster.members[late].node;
        if status.member(NodeId(node)).is_some_and(|member| !member.connected) {
            // From now on, messages to the paused node are not queued.
            break status.chosen;
        }
        assert!(
            begin.elapsed() < TIMEOUT,
            "the others do not detect the failure\n{}",
            cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let mut elsewhere = cluster.members[leader].client().await.expect("the leader answers");
    for number in 0..20 {
        let request = put(&format!("w/missed/{number:03}"), "x");
        elsewhere.put(request).await.expect("two of three vote");
    }
    fill(&cluster, leader, 48).await;
    let begin = Instant::now();
    for member in [leader, other] {
        while cluster.members[member]
            .status()
            .await
            .map_or(0, |status| status.trimmed)
            <= seen
        {
            assert!(begin.elapsed() < TIMEOUT, "nothing is trimmed\n{}", cluster.logs());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    let uptime = started.elapsed().as_secs();
    cluster.members[late].signal(Signal::CONT);

    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_until_stopped(channel, clients, stop.clone()));
    // No journal has the slots after `seen` any more, so the node can only catch up with a snapshot.
    let end = cluster.members[leader].status().await.expect("it answers").applied;
    let is_installed = |status: &NodeStatus| status.catching_up.is_none() && status.applied >= end;
    cluster.await_status(late, "the node catches up", is_installed).await;
    let received = cluster.members[late]
        .metric_sum("synod_snapshot_received_bytes_total")
        .await;
    assert!(
        received > 0.0,
        "it has caught up without a snapshot\n{}",
        cluster.logs()
    );
    client
        .put(put("w/after", "x"))
        .await
        .expect("the original connection still works");
    assert_eq!(read_prefix(&mut client, "w/after").await.kvs.len(), 1);
    stop.store(true, Ordering::Relaxed);
    let (done, refused) = writer.await.expect("no panic");
    println!("{done} writes done meanwhile, {refused} refused or in doubt");

    await_convergence(&cluster).await;
    let content = cluster.await_agreement().await;
    let mut happened: Vec<_> = content.into_iter().filter(|(key, ..)| key.starts_with(b"w/")).collect();
    happened.sort_by_key(|(.., revision)| *revision);
    let last = happened.last().expect("there is something").2;
    for watcher in [&mut eager, &mut lazy] {
        let events = collect_events(watcher, last).await;
        assert!(events == happened, "{} of {} events", events.len(), happened.len());
    }
    assert!(cluster.members[late].is_alive() && cluster.members[late].pid() == pid);
    let status = cluster.members[late].status().await.expect("it answers");
    assert!(status.uptime_seconds >= uptime, "the node restarted within its process");
}
