//! A quick randomized test: a few replicas take random steps while the checker verifies the invariants.
//!
//! The simulator does this at length and with realistic faults. This test finds out within a second or two that a
//! change broke something.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use paxos::RiskWaivers;
use quorum::Role;
use stage::{Cluster, ClusterSetup, Node, next_configuration};

const RUNS: u64 = 60;
const STEPS: usize = 2000;

/// The nodes that are permanently shut down.
type RemovedNodes = BTreeSet<u64>;

/// A seeded xorshift generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 16) as usize % bound
    }
}

/// Counts events over all runs, because a run in which nothing happens proves nothing.
#[derive(Debug, Default)]
struct Coverage {
    chosen: usize,
    elections: usize,
    stepped_down: usize,
    restarts: usize,
    learned: usize,
    reads: usize,
    unknown: usize,
    changes: usize,
    retired: usize,
    dismissed: usize,
    void: usize,
}

impl Coverage {
    fn count(&mut self, trace: &[String]) {
        for line in trace {
            self.elections += usize::from(line.contains(" leads under "));
            self.stepped_down += usize::from(line.contains(" steps down: "));
            self.learned += usize::from(line.contains(" learned "));
            self.reads += usize::from(line.contains(": read at "));
            self.unknown += usize::from(line.contains(": unknown, "));
            self.changes += usize::from(line.contains(" chosen in s") && line.contains(" has epoch "));
            self.retired += usize::from(line.contains(" retired"));
            self.void += usize::from(line.contains("that takes no effect"));
        }
    }
}

/// Handles one message: usually it is delivered in order, and sometimes out of order, twice or never.
fn random_delivery(cluster: &mut Cluster, rng: &mut Rng) {
    if cluster.network.is_empty() {
        return;
    }
    let at = if rng.below(3) == 0 {
        rng.below(cluster.network.len())
    } else {
        0
    };
    match rng.below(20) {
        0 => {
            cluster.network.remove(at);
        }
        1 => {
            let copy = cluster.network[at].clone();
            cluster.deliver(copy);
        }
        _ => {
            let envelope = cluster.network.remove(at);
            cluster.deliver(envelope);
        }
    }
}

/// Requests a random configuration change at node `name`.
fn reconfigure(cluster: &mut Cluster, rng: &mut Rng, name: u64) {
    let Some(replica) = &cluster.node(name).replica else {
        return;
    };
    let newest = replica.configuration().clone();
    let mut members: Vec<(u64, u64, Role)> = newest
        .members()
        .iter()
        .map(|member| (member.node.0, member.incarnation.0, member.role))
        .collect();
    let at = rng.below(members.len());
    match rng.below(6) {
        0 => {
            let absent = (1..=7).find(|node| members.iter().all(|(member, ..)| member != node));
            let Some(node) = absent else { return };
            // A node number that was used before gets a new incarnation (R9).
            members.push((node, newest.epoch().0 + 1, Role::Learner));
        }
        1 => members[at].2 = Role::Voter,
        2 if members.len() > 2 => drop(members.remove(at)),
        3 => members.iter_mut().for_each(|(.., role)| *role = Role::Voter),
        4 => members[at].2 = Role::Acceptor,
        _ => {}
    }
    let voters = members.iter().filter(|(.., role)| role.votes()).count();
    let phase2 = 1 + rng.below(voters.max(1));
    let system = match rng.below(2) {
        0 => "majority".to_string(),
        _ => format!("counts {}/{phase2}", voters + 1 - phase2),
    };
    let Ok(next) = next_configuration(&newest, &system, &members) else {
        return;
    };
    let strict = rng.below(4) == 0;
    let waivers = RiskWaivers {
        behind: !strict && rng.below(3) == 0,
        one_disk: !strict,
        one_zone: !strict,
    };
    cluster.change(name, next, waivers);
}

/// Shuts down removed members immediately and discards their disks (R6), and starts new members.
fn sync_membership(cluster: &mut Cluster, gone: &mut RemovedNodes) {
    let newest = cluster.checker.newest().clone();
    for id in std::mem::take(&mut cluster.removed) {
        let node = id.node.0;
        if cluster.nodes.get(&node).is_some_and(|known| known.id == id) {
            cluster.crash(node);
            gone.insert(node);
        }
    }
    for member in newest.members() {
        let (node, life) = (member.node.0, member.incarnation.0);
        let known = cluster.nodes.get(&node);
        if known.is_none_or(|known| known.id.incarnation.0 < life && gone.remove(&node)) {
            cluster.join(node, life, Some(newest.clone()));
        }
    }
}

fn random_step(cluster: &mut Cluster, gone: &mut RemovedNodes, rng: &mut Rng, step: usize, seen: &mut Coverage) {
    sync_membership(cluster, gone);
    let names: Vec<u64> = cluster.nodes.keys().copied().collect();
    let size = names.len();
    let name = names[rng.below(size)];
    let other = names[rng.below(size)];
    match rng.below(200) {
        0 => cluster.crash(name),
        1..5 => {
            if cluster.node(name).replica.is_none() && !gone.contains(&name) {
                seen.restarts += 1;
                cluster.restart(name);
            }
        }
        5 => cluster.hold_writes(name, true),
        6..8 => cluster.hold_writes(name, false),
        8 => {
            cluster.cuts.insert((name, other));
        }
        9 => {
            let peers = names.iter().copied();
            match rng.below(3) {
                0 => cluster.cuts.extend(peers.map(|peer| (name, peer))),
                1 => cluster.cuts.extend(peers.map(|peer| (peer, name))),
                _ => cluster.cuts.extend(peers.flat_map(|peer| [(name, peer), (peer, name)])),
            }
        }
        10 => cluster.cuts.clear(),
        11 => cluster.flush(name),
        12 => {
            let asleep = cluster.node(name).applier_paused;
            cluster.pause_applier(name, !asleep);
        }
        62..64 => reconfigure(cluster, rng, name),
        13..30 if cluster.node(name).replica.is_some() => cluster.propose(name, &format!("c{step}"), 0),
        30..36 if cluster.node(name).replica.is_some() => cluster.read(name),
        36..60 => cluster.tick(name, Duration::from_millis(1 + rng.below(60) as u64)),
        60..62 => cluster.tick(name, Duration::from_millis(rng.below(2500) as u64)),
        _ => random_delivery(cluster, rng),
    }
}

/// Advances all clocks by 10 ms, and delivers the messages in flight.
fn advance_all(cluster: &mut Cluster) {
    let names: Vec<u64> = cluster.nodes.keys().copied().collect();
    for name in names {
        cluster.tick(name, Duration::from_millis(10));
    }
    for _ in 0..cluster.network.len() {
        let envelope = cluster.network.remove(0);
        cluster.deliver(envelope);
    }
}

/// Returns whether all nodes have applied the same slots, and no client is waiting.
fn is_quiet(cluster: &Cluster) -> bool {
    let newest = cluster.checker.newest();
    let mut statuses = cluster
        .nodes
        .values()
        .filter(|node| newest.index_of(node.id.node, node.id.incarnation).is_some())
        .filter_map(|node| node.replica.as_ref())
        .map(paxos::Replica::status);
    let Some(first) = statuses.next() else { return false };
    let same = |status: paxos::Status| {
        status.leader == first.leader
            && status.applied == first.applied
            && status.configurations.entries() == [first.configurations.entries()[0].clone()]
    };
    let settled = first.configurations.newest() == newest && first.configurations.entries().len() == 1;
    settled && first.leader.is_some() && first.healthy && statuses.all(same) && cluster.unanswered() == 0
}

/// Heals all faults. Eventually there must be a leader, equal logs and no waiting client, and a new command must
/// succeed.
fn heal(cluster: &mut Cluster, gone: &mut RemovedNodes) {
    cluster.cuts.clear();
    sync_membership(cluster, gone);
    let names: Vec<u64> = cluster.nodes.keys().copied().collect();
    for name in &names {
        if cluster.node(*name).replica.is_none() && !gone.contains(name) {
            cluster.restart(*name);
        }
        cluster.hold_writes(*name, false);
        cluster.pause_applier(*name, false);
    }
    let recovered = (0..6000).any(|_| {
        advance_all(cluster);
        sync_membership(cluster, gone);
        is_quiet(cluster)
    });
    assert!(
        recovered,
        "a minute after everything was healed: {:#?}",
        statuses(cluster)
    );
    let shown = cluster.checker.observed();
    let member = cluster.checker.newest().members()[0].node.0;
    cluster.propose(member, "last", 0);
    let done = (0..300).any(|_| {
        advance_all(cluster);
        is_quiet(cluster)
    });
    assert!(
        done && cluster.checker.observed() > shown,
        "a fresh command is not done: {:#?}",
        statuses(cluster)
    );
}

fn statuses(cluster: &Cluster) -> Vec<String> {
    let standing = |(name, node): (&u64, &Node)| {
        let status = node.replica.as_ref().map(paxos::Replica::status);
        format!("{name} {status:?}")
    };
    cluster.nodes.iter().map(standing).collect()
}

fn run(seed: u64, seen: &mut Coverage) {
    let mut rng = Rng(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);
    let (size, system) = [
        (3, "majority"),
        (4, "counts 3/2"),
        (5, "counts 4/2"),
        (5, "majority"),
        (5, "counts 2/4"),
    ][rng.below(5)];
    let alpha = [1, 4, 16][rng.below(3)];
    let mut setup: ClusterSetup = format!("{size} {system} alpha {alpha}").parse().expect("a cluster");
    setup.seed = seed;
    let (mut cluster, mut gone) = (Cluster::new(setup), RemovedNodes::new());
    for step in 0..STEPS {
        random_step(&mut cluster, &mut gone, &mut rng, step, seen);
        let trace = cluster.transcript();
        if std::env::var("CHAOS_TRACE").is_ok() {
            trace.iter().for_each(|line| eprintln!("{line}"));
        }
        seen.count(&trace);
    }
    heal(&mut cluster, &mut gone);
    seen.chosen += cluster.checker.chosen();
    seen.dismissed += gone.len();
}

#[test]
fn whatever_happens_no_rule_is_broken() {
    let only: Option<u64> = std::env::var("CHAOS_SEED").ok().and_then(|seed| seed.parse().ok());
    let runs = std::env::var("CHAOS_RUNS")
        .ok()
        .and_then(|runs| runs.parse().ok())
        .unwrap_or(RUNS);
    let mut seen = Coverage::default();
    for seed in only.map_or(1..=runs, |seed| seed..=seed) {
        let outcome = catch_unwind(AssertUnwindSafe(|| run(seed, &mut seen)));
        if let Err(fault) = outcome {
            eprintln!("reproduce with CHAOS_SEED={seed} cargo test --release -p paxos --test protocol chaos::");
            resume_unwind(fault);
        }
    }
    eprintln!("{seen:?}");
    if only.is_none() {
        let Coverage {
            chosen,
            elections,
            stepped_down,
            restarts,
            learned,
            reads,
            unknown,
            changes,
            retired,
            dismissed,
            void: _,
        } = seen;
        assert!(
            [
                chosen,
                elections,
                stepped_down,
                restarts,
                learned,
                reads,
                unknown,
                changes,
                retired,
                dismissed
            ]
            .iter()
            .all(|count| *count > 5)
        );
    }
}
