//! Faults of the network between nodes.

use std::time::Duration;

use quorum::NodeId;
use test_common::random::Random;

use super::FaultContext;
use crate::cluster::leader;
use crate::node_process::NodeState;
use crate::plan::{REGIONS, RoundPlan};

/// Cuts links, delays them and makes them lossy.
pub(crate) struct NetworkFaults {
    pub(crate) context: FaultContext,
    pub(crate) random: Random,
}

impl NetworkFaults {
    /// Injects faults until the fault phase ends, and then heals all links.
    pub(crate) async fn run(mut self) {
        let millis = Duration::from_millis;
        while !self.context.is_over() {
            let pause = self.random.duration_between(millis(300), millis(4000));
            self.context.sleep(pause).await;
            if self.context.is_over() {
                break;
            }
            let is_partial = self.context.cluster.plan.partial_partitions || self.random.chance(250);
            if is_partial {
                self.partition_partially().await;
            } else {
                self.inject().await;
            }
            if self.random.chance(250) {
                // Sometimes combine two faults.
                self.inject().await;
            }
            // A partial partition often outlasts the idle timeout of its connections, and reaches the verdict.
            let longest = millis(if is_partial { 12_000 } else { 5000 });
            let length = self.random.duration_between(millis(200), longest);
            self.context.sleep(length).await;
            self.context.cluster.heal();
        }
        self.context.cluster.heal();
    }

    async fn inject(&mut self) {
        let victim = self.victim().await;
        let region = self.random.index(REGIONS.len());
        match self.random.below(10) {
            0 => self.cut("a node cut off", &format!("node {victim}"), |from, to| {
                from == victim || to == victim
            }),
            1 => self.cut("a node that is not heard", &format!("node {victim}"), |from, _| {
                from == victim
            }),
            2 => self.cut("a node that does not hear", &format!("node {victim}"), |_, to| {
                to == victim
            }),
            3 => self.cut("a region cut off", REGIONS[region], |from, to| {
                is_in(from, region) != is_in(to, region)
            }),
            4 => self.cut("a region that is not heard", REGIONS[region], |from, to| {
                is_in(from, region) && !is_in(to, region)
            }),
            5 => {
                let side: Vec<NodeId> = self.nodes().into_iter().filter(|_| self.random.chance(500)).collect();
                self.cut("a split", &format!("{side:?} and the others"), |from, to| {
                    side.contains(&from) != side.contains(&to)
                });
            }
            6 => {
                let other = self.victim().await;
                self.cut("one way cut", &format!("{victim} to {other}"), |from, to| {
                    (from, to) == (victim, other)
                });
            }
            7 => {
                let probability = self.random.between(2, 30) as f64 / 100.0;
                self.context
                    .record_fault("loss", &format!("{probability} of {}", REGIONS[region]));
                for (from, to) in self.context.cluster.pairs() {
                    if is_in(from, region) || is_in(to, region) {
                        self.context.cluster.relay.set_loss(from, to, probability);
                    }
                }
            }
            8 => {
                let delay = self
                    .random
                    .duration_between(Duration::from_millis(30), Duration::from_millis(400));
                self.context
                    .record_fault("delay", &format!("{delay:?} to {}", REGIONS[region]));
                for (from, to) in self.context.cluster.pairs() {
                    if is_in(to, region) && !is_in(from, region) {
                        self.context.cluster.relay.set_delay(from, to, delay);
                    }
                }
            }
            _ => self.flap(victim).await,
        }
    }

    /// Cuts links such that some node still reaches both of their ends.
    async fn partition_partially(&mut self) {
        let (victim, nodes) = (self.victim().await, self.nodes());
        let hub = *self.random.pick(&nodes);
        let one = self.random.index(REGIONS.len());
        let other = (one + 1 + self.random.index(REGIONS.len() - 1)) % REGIONS.len();
        let regions = format!("{} to {}", REGIONS[one], REGIONS[other]);
        let crosses = |from, to| is_in(from, one) && is_in(to, other);
        let avoids_hub = |from, to| from != hub && to != hub;
        match self.random.below(5) {
            0 => self.cut("a link between regions", &regions, |from, to| {
                crosses(from, to) || crosses(to, from)
            }),
            1 => self.cut("one way between regions", &regions, crosses),
            2 => self.cut("only a hub is reachable", &format!("node {hub}"), avoids_hub),
            3 if victim != hub => self.cut("a node with one link", &format!("{victim} to {hub}"), |from, to| {
                (from == victim || to == victim) && avoids_hub(from, to)
            }),
            _ => {
                let mut links = self.context.cluster.pairs();
                links.retain(|(from, to)| avoids_hub(*from, *to) && self.random.chance(300));
                self.cut("random links", &format!("{links:?}"), |from, to| {
                    links.contains(&(from, to))
                });
            }
        }
    }

    /// Repeatedly isolates and reconnects a node.
    async fn flap(&mut self, victim: NodeId) {
        self.context.record_fault("flapping", &format!("node {victim}"));
        let (shortest, longest) = (Duration::from_millis(80), Duration::from_millis(900));
        for _ in 0..self.random.between(3, 8) {
            for cut in [true, false] {
                for (from, to) in self.context.cluster.pairs() {
                    if from == victim || to == victim {
                        if cut {
                            self.context.cluster.relay.cut(from, to);
                        } else {
                            self.context.cluster.relay.heal(from, to);
                        }
                    }
                }
                let pause = self.random.duration_between(shortest, longest);
                self.context.sleep(pause).await;
            }
        }
    }

    fn cut(&self, kind: &'static str, whom: &str, which: impl Fn(NodeId, NodeId) -> bool) {
        self.context.record_fault(kind, whom);
        for (from, to) in self.context.cluster.pairs() {
            if which(from, to) {
                self.context.cluster.relay.cut(from, to);
            }
        }
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.context.cluster.nodes_in(&NodeState::MEMBERS)
    }

    /// Returns the leader in 40 % of the calls, and otherwise a random node.
    async fn victim(&mut self) -> NodeId {
        if self.random.chance(400)
            && let Some(leader) = leader(&self.context.cluster.client_statuses().await)
        {
            return leader.node;
        }
        let nodes = self.nodes();
        *self.random.pick(&nodes)
    }
}

fn is_in(node: NodeId, region: usize) -> bool {
    RoundPlan::region(node) == REGIONS[region]
}
