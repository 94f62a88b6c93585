//! Finds scenarios: runs random commands on a tiny cluster until a property is violated, then removes every command
//! that the violation does not need.

use paxos::ReplicaRole;
use paxos::wire::Message;
use stage::{Cluster, Notation};
use test_common::random::{Random, RandomStream};

use super::{Scenario, ScenarioRun, play};
use crate::mutant::Mutant;
use crate::verification::checker::Property;

/// The relative weights of the events in a search. Message delivery has the weight 100.
#[derive(Copy, Clone, Debug)]
pub(crate) struct EventWeights {
    pub(crate) campaign: u32,
    pub(crate) write: u32,
    pub(crate) read: u32,
    /// The weight of crashes and restarts.
    pub(crate) crash: u32,
    pub(crate) wipe: u32,
    /// The weight of stalling and resuming a disk.
    pub(crate) hold: u32,
    /// The weight of stalling and resuming a state machine.
    pub(crate) stall: u32,
    pub(crate) flush: u32,
    pub(crate) wake: u32,
    /// The percentage of deliveries that leave a duplicate in the network.
    pub(crate) duplicate: u32,
    /// The probability, in percent, that a background message is delivered when the search picks it. Background
    /// messages are heartbeats, heartbeat acknowledgements, commits and pre-votes.
    pub(crate) background_messages: u32,
    pub(crate) commands: usize,
}

impl EventWeights {
    /// Weights for runs with competing candidates and a few writes, and no other events.
    pub(crate) const COMPETING_CANDIDATES: EventWeights = EventWeights {
        campaign: 16,
        write: 12,
        read: 0,
        crash: 0,
        wipe: 0,
        hold: 0,
        stall: 0,
        flush: 0,
        wake: 0,
        duplicate: 0,
        background_messages: 5,
        commands: 40,
    };
}

/// The settings of a search for a scenario.
#[derive(Clone, Debug)]
pub(crate) struct ScenarioSearch {
    /// The cluster, and the commands that every attempt begins with.
    pub(crate) scenario: Scenario,
    pub(crate) weights: EventWeights,
}

impl ScenarioSearch {
    /// Tries up to `attempts` random scenarios, and stops early once `enough` of them have violated the property.
    /// Returns the shortest violating scenario.
    pub(crate) fn search(&self, mutant: Mutant, property: Property, attempts: u64, enough: usize) -> Option<Scenario> {
        let mut best: Option<(usize, Scenario)> = None;
        let mut found = 0;
        for seed in 0..attempts {
            let Some(scenario) = self.attempt(seed, Some(mutant), Some(property)) else {
                continue;
            };
            let scenario = shrink(scenario, mutant, property);
            let length = play(&scenario, Some(mutant), Some(property)).transcript.len();
            if best.as_ref().is_none_or(|(shortest, _)| length < *shortest) {
                best = Some((length, scenario));
            }
            found += 1;
            if found >= enough {
                break;
            }
        }
        best.map(|(_, scenario)| scenario)
    }

    /// Plays random commands. Returns the scenario up to the violation, if one occurs.
    pub(crate) fn attempt(&self, seed: u64, mutant: Option<Mutant>, property: Option<Property>) -> Option<Scenario> {
        let mut random = Random::new(seed, RandomStream::Process);
        let mut performance = ScenarioRun::start(&self.scenario, mutant, property);
        for _ in 0..self.weights.commands {
            if performance.is_over {
                break;
            }
            if let Some(command) = self.draw(&performance.cluster, &mut random) {
                performance.play(&command);
            }
        }
        if let Some(error) = &performance.malformed {
            panic!("a search draws only valid commands: {error}");
        }
        performance.violation.map(|_| self.scenario.with(performance.played))
    }

    /// Draws a command according to the weights.
    fn draw(&self, cluster: &Cluster, random: &mut Random) -> Option<String> {
        let weights = &self.weights;
        let shares = [
            100,
            weights.campaign,
            weights.write,
            weights.read,
            weights.crash,
            weights.wipe,
            weights.hold,
            weights.stall,
            weights.flush,
            weights.wake,
        ];
        let mut at = random.below(shares.iter().map(|share| u64::from(*share)).sum());
        let kind = shares.iter().position(|share| {
            let here = at < u64::from(*share);
            at = at.wrapping_sub(u64::from(*share));
            here
        });
        let mut names: Vec<u64> = cluster.nodes.keys().copied().collect();
        let who = *random.pick(&names);
        let node = &cluster.nodes[&who];
        let leads = |name: &u64| cluster.nodes[name].role() == Some(ReplicaRole::Leading);
        let leaders: Vec<u64> = names.iter().copied().filter(leads).collect();
        let turn = |verb: &str| Some(format!("{verb} {who}"));
        match kind? {
            0 => self.draw_delivery(cluster, random),
            1 => {
                names.retain(|peer| *peer != who && random.chance(700));
                Some(
                    names
                        .iter()
                        .fold(format!("stand {who}"), |command, peer| format!("{command} {peer}")),
                )
            }
            2 if random.chance(850) && leaders.is_empty() => None,
            2 if !leaders.is_empty() && random.chance(850) => Some(format!("propose {}", random.pick(&leaders))),
            2 => turn("propose"),
            3 if !leaders.is_empty() && random.chance(600) => Some(format!("read {}", random.pick(&leaders))),
            3 => turn("read"),
            4 => turn(if node.replica.is_some() { "crash" } else { "restart" }),
            5 => turn("wipe"),
            6 => turn(if node.writes_held { "persist" } else { "hold-writes" }),
            7 => turn(if node.applier_paused { "wake" } else { "sleep" }),
            8 => turn("flush"),
            _ => turn("wait"),
        }
    }

    fn draw_delivery(&self, cluster: &Cluster, random: &mut Random) -> Option<String> {
        if cluster.network.is_empty() {
            return None;
        }
        for _ in 0..8 {
            let envelope = random.pick(&cluster.network);
            let chatter = matches!(
                envelope.message,
                Message::Heartbeat(_)
                    | Message::HeartbeatAck(_)
                    | Message::Commit(_)
                    | Message::Canvass(_)
                    | Message::CanvassReply(_)
            );
            if chatter && !random.chance(self.weights.background_messages * 10) {
                continue;
            }
            let again = random.chance(self.weights.duplicate * 10);
            let verb = if again { "deliver-copy" } else { "deliver-one" };
            let message = Notation::NUMBERS.message(&envelope.message);
            return Some(format!("{verb} {}->{} {message}", envelope.from.node, envelope.to.node));
        }
        None
    }
}

/// Removes every command that the violation does not need.
pub(crate) fn shrink(scene: Scenario, mutant: Mutant, property: Property) -> Scenario {
    let dies = |commands: &[String]| {
        let performance = ScenarioRun::start(&scene.with(commands.to_vec()), Some(mutant), Some(property));
        performance.violation.map(|_| performance.played)
    };
    let mut best = scene.commands.clone();
    loop {
        let before = best.clone();
        // Replay the scenario, which drops the commands that cannot be executed and expands each delivery command to
        // describe its message in full.
        best = dies(&best).unwrap_or(best);
        let mut span = best.len() / 2;
        while span > 0 {
            let mut at = 0;
            while at + span <= best.len() {
                let shorter = [&best[..at], &best[at + span..]].concat();
                if dies(&shorter).is_some() {
                    best = shorter;
                } else {
                    at += 1;
                }
            }
            span /= 2;
        }
        for at in 0..best.len() {
            for simplifications in simplifications(&best[at]) {
                let mut other = best.clone();
                other[at] = simplifications;
                if dies(&other).is_some() {
                    best = other;
                }
            }
        }
        if best == before {
            return scene.with(best);
        }
    }
}

/// Returns simpler variants of a command: a pre-vote with one peer fewer, or a delivery without a duplicate.
fn simplifications(command: &str) -> Vec<String> {
    let words: Vec<&str> = command.split(' ').collect();
    match words[0] {
        "stand" => (2..words.len())
            .map(|at| [&words[..at], &words[at + 1..]].concat().join(" "))
            .collect(),
        "deliver-copy" => vec![command.replacen("copy", "one", 1)],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_finds_a_minimal_scenario() {
        let (mutant, property) = (Mutant::ReadLocally, Property::RealTime);
        let hunt = ScenarioSearch {
            scenario: "> cluster 3 majority alpha 1 untimed"
                .parse()
                .expect("a valid scenario"),
            weights: EventWeights {
                read: 15,
                ..EventWeights::COMPETING_CANDIDATES
            },
        };
        let found = hunt.search(mutant, property, 20_000, 1).expect("a stale read");
        let found: Scenario = found.to_string().parse().expect("a scenario that round-trips");
        let harms = |scene: &Scenario, mutant| play(scene, mutant, Some(property)).violation.is_some();
        assert!(harms(&found, Some(mutant)) && !harms(&found, None), "{found}");
        for at in 0..found.len() {
            let shorter = found.with([&found.commands[..at], &found.commands[at + 1..]].concat());
            assert!(!harms(&shorter, Some(mutant)), "{shorter}");
        }
    }
}
