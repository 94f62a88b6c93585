//! A node exits when any thread reads a corrupt block. After corruption in the state, the next start fetches a snapshot
//! from a peer. After corruption in the journal, the node does not start again.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use base::random::Random;
use proto::etcdserverpb::RangeRequest;

use crate::catch_up;
use crate::keyspaces::put_with_retry;
use crate::support::{Cluster, Member, TIMEOUT, put, put_when_admitted};

const KEYS: u64 = 800;

/// Disables the scrub, which must not find the corruption first.
const SETTINGS: &str = "[scrub]\nbytes_per_second = 0";

fn key(number: u64) -> String {
    format!("key {number:04}")
}

/// Returns a value that compresses poorly, and is small enough to be stored in a block.
fn value(number: u64, round: u64) -> String {
    let mut random = Random::new(number << 8 | round);
    let mut text = String::new();
    while text.len() < 250 {
        text += &format!("{:x}", random.next_u64());
    }
    text
}

async fn write_all(cluster: &Cluster, through: usize, round: u64) {
    let mut client = cluster.members[through].client().await.expect("it answers");
    for number in 0..KEYS {
        put_when_admitted(&mut client, put(&key(number), &value(number, round))).await;
    }
}

/// Corrupts the data blocks of each SST file except the first, but nothing that is read when the directory is opened.
fn corrupt_blocks(directory: &Path) {
    let mut corrupted = 0;
    for file in std::fs::read_dir(directory).expect("the directory") {
        let path = file.expect("a file").path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            let file = std::fs::File::options().write(true).open(&path).expect("a file");
            let length = file.metadata().expect("a file").len();
            if length < 16 << 10 {
                // This file holds the directory's owner, which is read on opening.
                continue;
            }
            for at in (length / 8..length * 3 / 4).step_by(2048) {
                file.write_all_at(&[0x5a; 64], at).expect("writable");
                corrupted += 1;
            }
        }
    }
    assert!(corrupted > 10, "{corrupted} blocks in {}", directory.display());
}

/// Starts three nodes with the same state, and corrupts the state of one of them. Returns that node's index too.
async fn cluster_with_corrupt_state() -> (Cluster, usize) {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SETTINGS);
    let leader = cluster.bootstrap().await;
    write_all(&cluster, leader, 1).await;
    cluster.await_agreement().await;
    let victim = (leader + 1) % 3;
    cluster.members[victim].stop();
    corrupt_blocks(&cluster.members[victim].data().join("state"));
    cluster.members[victim].start(false);
    (cluster, victim)
}

/// Asserts that the victim exits with the cause, and recovers with a peer's snapshot.
async fn assert_recovers(mut cluster: Cluster, victim: usize, context: &str) {
    let (code, line) = cluster.members[victim].await_exit().await;
    assert_eq!(code, Some(1), "{line}");
    // Counting or hashing the keys after a start may find a damaged block first.
    let first = line.contains(context) || line.contains("cannot count keys") || line.contains("cannot hash the rows");
    assert!(
        first && line.contains("is damaged") && line.contains("fetches a peer's"),
        "{line}"
    );
    cluster.members[victim].start(false);
    let keys = cluster.await_agreement().await;
    assert_eq!(keys.len() as u64, KEYS);
    assert!(cluster.members[victim].data().join("state.damaged").exists());
    let page = cluster.members[victim].get("/metrics").await.expect("a page");
    assert!(page.contains("synod_scrub_faults_total{store=\"state\"} 1"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_read_of_a_corrupt_block_fails_and_the_node_fetches_a_snapshot() {
    let (mut cluster, victim) = cluster_with_corrupt_state().await;
    let everything = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        serializable: true,
        ..RangeRequest::default()
    };
    // Counting the keys after the start may stop the node before a client reaches it.
    let begin = std::time::Instant::now();
    while cluster.members[victim].is_alive() {
        assert!(
            begin.elapsed() < crate::support::TIMEOUT,
            "no read has found the damage: {}",
            cluster.logs()
        );
        let Some(mut client) = cluster.members[victim].client().await else {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
            continue;
        };
        match client.range(everything.clone()).await {
            Ok(answer) => panic!("{} keys were read from a corrupt disk", answer.into_inner().kvs.len()),
            // The node has not replayed its journal yet. Any other error means that this read found the corruption.
            Err(status) if status.message().contains("no state to read") => {}
            Err(status) if status.metadata().contains_key("synod-reason") => {}
            Err(status) => {
                println!("{}", status.message());
                break;
            }
        }
    }
    assert_recovers(cluster, victim, "cannot read the state for a client").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn applying_over_a_corrupt_block_stops_the_node_and_it_fetches_a_snapshot() {
    let (cluster, victim) = cluster_with_corrupt_state().await;
    write_all(&cluster, (victim + 1) % 3, 2).await;
    assert_recovers(cluster, victim, "cannot apply log entries").await;
}

/// A6: corruption found while serving a peer has the same consequences as corruption found by the scrub.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn serving_a_corrupt_slot_stops_the_node_and_prevents_a_restart() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SETTINGS);
    let leader = cluster.bootstrap().await;
    let behind = (leader + 1) % 3;
    cluster.members[behind].stop();
    write_all(&cluster, leader, 1).await;
    // Restart the other nodes, so that they have no applied entries in memory.
    let others = [leader, (leader + 2) % 3];
    for other in others {
        cluster.members[other].stop();
    }
    for other in others {
        cluster.members[other].start(false);
    }
    cluster.leader().await;
    for other in others {
        corrupt_blocks(&cluster.members[other].data().join("journal"));
    }
    cluster.members[behind].start(false);
    let begin = std::time::Instant::now();
    let asked = loop {
        assert!(
            begin.elapsed() < crate::support::TIMEOUT,
            "no read has found the damage: {}",
            cluster.logs()
        );
        if let Some(ended) = others.into_iter().find(|other| !cluster.members[*other].is_alive()) {
            break ended;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    };
    let (code, line) = cluster.members[asked].await_exit().await;
    assert_eq!(code, Some(1), "{line}");
    assert!(
        line.contains("reading log entries for a lagging peer") && line.contains("must not vote any more"),
        "{line}"
    );
    cluster.members[asked].start(false);
    let (code, line) = cluster.members[asked].await_exit().await;
    assert_eq!(code, Some(1), "{line}");
    assert!(line.contains("must not vote"), "{line}");
}

/// Every start reads the first key to check whether the store is empty.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_large_value_of_the_first_key_is_fetched_again() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], &format!("{SETTINGS}\n{}", catch_up::SETTINGS));
    let leader = cluster.bootstrap().await;
    let (victim, port) = ((leader + 1) % 3, cluster.members[leader].clients);
    let (data, large) = (cluster.members[victim].data(), "m".repeat(9000));
    let begun = Instant::now();
    let file = loop {
        put_with_retry(&cluster, port, put("!first", &large)).await;
        cluster.await_agreement().await;
        let mut files = std::fs::read_dir(data.join("state")).expect("a state").flatten();
        match files.find(|file| file.path().extension() == Some("values".as_ref())) {
            Some(file) => break file,
            None => assert!(begun.elapsed() < TIMEOUT, "no value log is written"),
        }
    };
    // A new process writes to a new file, so the journal can release this one.
    cluster.members[victim].stop();
    cluster.members[victim].start(false);
    while data.join("journal").join(file.file_name()).exists() {
        assert!(begun.elapsed() < TIMEOUT, "the journal keeps the file");
        // A member that falls behind would install a snapshot, which replaces the state and its link to the file.
        cluster.await_agreement().await;
        put_with_retry(&cluster, port, put("filler", &"f".repeat(1_000_000))).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let expected = cluster.await_agreement().await;
    cluster.members[victim].stop();
    let mut bytes = std::fs::read(file.path()).expect("the state keeps it");
    let at = bytes.windows(100).rposition(|run| run == [b'm'; 100]);
    bytes[at.expect("the value is there")] ^= 1;
    std::fs::write(file.path(), bytes).expect("it is writable");

    cluster.members[victim].start(false);
    while cluster.members[victim].is_alive() {
        assert!(begun.elapsed() < 2 * TIMEOUT, "{}", cluster.logs());
        assert_eq!(cluster.members[victim].content().await, None, "damage is served");
    }
    cluster.members[victim].start(false);
    assert!(cluster.await_agreement().await == expected);
    assert!(data.join("state.damaged").exists());
}

/// Starts a node that must fail to start, and returns its error message.
async fn start_error(member: &mut Member, arguments: &[&str]) -> String {
    member.arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
    member.start(false);
    let (code, message) = member.await_exit().await;
    assert!(matches!(code, Some(1 | 2)), "{message}");
    message
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_errors_other_than_corruption_name_their_cause_and_remedy() {
    let mut cluster = Cluster::start(1, "majority").await;
    let member = &mut cluster.members[0];
    member.stop();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let busy = format!("listen.http={}", taken.local_addr().expect("it is bound"));
    let file = member.settings().display().to_string();
    for (arguments, remedy) in [
        (["--set", &busy], "choose another port"),
        (["--data-dir", &file], "specify a directory"),
        (
            ["--set", &format!("certificates.key_file={file}")],
            "under [certificates]",
        ),
    ] {
        let message = start_error(member, &arguments).await;
        assert!(message.contains(remedy), "{message}");
    }
    // In this case RocksDB's error mentions its lock file, although no process holds the lock.
    let lock = member.data().join("journal/LOCK");
    std::fs::remove_file(&lock).expect("it was made");
    std::fs::create_dir(&lock).expect("it is writable");
    let message = start_error(member, &[]).await;
    assert!(
        message.contains("Is a directory") && !message.contains("in use"),
        "{message}"
    );
    std::fs::remove_dir(&lock).expect("it is empty");
    member.start(false);
    cluster.leader().await;
}
