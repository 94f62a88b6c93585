//! Measures how soon a node with many keys serves reads again after `kill -9`. Run by `./dev restart`, not by CI.
//!
//! Three nodes hold `RESTART_KEYS` keys (default: a million). The test kills a follower right after the last write, so
//! that it loses all unflushed state; then the leader; then all three nodes at once. It measures the time from the
//! process start to the node's first correct response to a serializable read, whose state must not be older than before
//! the kill, and to a linearizable read, which also needs a leader. `RESTART_SECONDS` (default: 2) is the limit for the
//! follower's reads and for every serializable read. CPU time is printed too, because wall-clock time depends on the
//! machine's load.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::random::Random;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest, request_op};
use tonic::transport::Channel;

use crate::support::{Cluster, Member, put};

/// The number of keys per transaction.
const KEYS_PER_TXN: u64 = 100;
const CLIENTS: u64 = 16;

fn env_number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

fn key(number: u64) -> String {
    format!("restart/{number:012}")
}

/// Returns about 100 poorly compressible bytes.
fn value(number: u64) -> String {
    let mut random = Random::new(number);
    let mut text = String::new();
    while text.len() < 100 {
        text += &format!("{:016x}", random.next_u64());
    }
    text
}

/// Puts `count` keys, starting at number `from`, in one transaction.
async fn put_many(client: &mut KvClient<Channel>, from: u64, count: u64) {
    let puts = (from..from + count).map(|number| RequestOp {
        request: Some(request_op::Request::RequestPut(put(&key(number), &value(number)))),
    });
    let txn = TxnRequest {
        success: puts.collect(),
        ..TxnRequest::default()
    };
    client.txn(txn).await.expect("a leader");
}

async fn fill(member: &Member, keys: u64) {
    let next = Arc::new(AtomicU64::new(0));
    let mut writers = Vec::new();
    for _ in 0..CLIENTS {
        let (mut client, next) = (member.client().await.expect("it answers"), next.clone());
        writers.push(tokio::spawn(async move {
            loop {
                let from = next.fetch_add(KEYS_PER_TXN, Ordering::Relaxed);
                if from >= keys {
                    return;
                }
                put_many(&mut client, from, KEYS_PER_TXN.min(keys - from)).await;
            }
        }));
    }
    for writer in writers {
        writer.await.expect("no panic");
    }
}

/// Reads a key until the node answers with the right value; returns the time since `begin`.
async fn first_read(member: &Member, number: u64, serializable: bool, begin: Instant) -> Duration {
    let request = RangeRequest {
        key: key(number).into(),
        serializable,
        ..RangeRequest::default()
    };
    loop {
        if let Some(mut client) = member.client().await
            && let Ok(answer) = client.range(request.clone()).await
        {
            let took = begin.elapsed();
            let answer = answer.into_inner();
            assert_eq!(answer.kvs.len(), 1, "key {number} is there");
            assert_eq!(answer.kvs[0].value, value(number), "key {number}");
            return took;
        }
        assert!(
            begin.elapsed() < crate::support::TIMEOUT,
            "node {} does not answer",
            member.node
        );
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Returns the CPU time that a node's process has used, with a resolution of 10 ms.
fn cpu_time(member: &Member) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", member.pid())).unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u64 = fields
        .skip(11)
        .take(2)
        .filter_map(|ticks| ticks.parse::<u64>().ok())
        .sum();
    Duration::from_millis(ticks * 10)
}

/// Kills and immediately restarts `victims`. Returns the slowest node's time to the first serializable and linearizable
/// read.
async fn restart(cluster: &mut Cluster, what: &str, victims: &[usize], number: u64) -> [Duration; 2] {
    for victim in victims {
        cluster.members[*victim].kill();
    }
    let begin = Instant::now();
    for victim in victims {
        cluster.members[*victim].start(false);
    }
    let mut slowest = [Duration::ZERO; 2];
    for (slowest, serializable) in slowest.iter_mut().zip([true, false]) {
        let mut reads = Vec::new();
        for victim in victims {
            reads.push(first_read(&cluster.members[*victim], number, serializable, begin));
        }
        for read in reads {
            *slowest = read.await.max(*slowest);
        }
    }
    let used = victims.iter().map(|victim| cpu_time(&cluster.members[*victim]));
    println!(
        "{what}: serializable after {:?}, linearizable after {:?}; CPU time {:?}",
        slowest[0],
        slowest[1],
        used.collect::<Vec<_>>()
    );
    slowest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures time, for some minutes: ./dev restart"]
async fn a_node_with_many_keys_reads_again_soon_after_kill_9() {
    let keys = env_number("RESTART_KEYS", 1_000_000);
    let allowed = Duration::from_secs(env_number("RESTART_SECONDS", 2));
    let mut cluster = Cluster::prepare(3, "majority");
    let leader = cluster.bootstrap().await;
    let begin = Instant::now();
    fill(&cluster.members[leader], keys).await;
    println!("{keys} keys written in {:?}", begin.elapsed());

    let [serializable, linearizable] = restart(&mut cluster, "a follower", &[(leader + 1) % 3], keys / 3).await;
    let mut checked = vec![serializable, linearizable];
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        count_only: true,
        ..RangeRequest::default()
    };
    let mut client = cluster.members[leader].client().await.expect("it answers");
    let count = client.range(all).await.expect("a leader").into_inner().count;
    assert_eq!(count, i64::try_from(keys).expect("a small number"));

    let leader = cluster.leader().await;
    let [serializable, _] = restart(&mut cluster, "the leader", &[leader], keys / 2).await;
    checked.push(serializable);
    cluster.leader().await;
    let [serializable, _] = restart(&mut cluster, "all three", &[0, 1, 2], keys - 1).await;
    checked.push(serializable);
    let worst = checked.into_iter().max().unwrap_or_default();
    assert!(worst <= allowed, "{worst:?}, and {allowed:?} were allowed");
}
