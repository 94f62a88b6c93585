//! The search settings for each mutant's scenario: the smallest cluster and the event weights that quickly lead to its
//! violation.

use crate::scenario::{EventWeights, Scenario, ScenarioSearch};

/// Returns the settings of the scenario search for a mutant. By default, the search lets candidates compete in a
/// cluster of three nodes.
pub(super) fn search_profile(name: &str) -> ScenarioSearch {
    let scene = initial_scenario(name);
    let weights = weights(name);
    ScenarioSearch {
        scenario: scene,
        weights,
    }
}

fn initial_scenario(name: &str) -> Scenario {
    let text = match name {
        "phase-2-twice" => "4 counts 3/2",
        "columns-twice" => "4 grid 2x2 rows/columns",
        "heads-counted" => "6 grid 2x3 columns/rows",
        "partial-promise" => "3 majority page 1",
        "trimmed-unflushed" | "claim-flushed" | "applied-before-durable" => "3 majority cache 0",
        _ => "3 majority",
    };
    format!("> cluster {text} alpha 2 untimed")
        .parse()
        .expect("the text above is a valid scenario")
}

fn weights(name: &str) -> EventWeights {
    let duel = EventWeights::COMPETING_CANDIDATES;
    let disks = EventWeights {
        crash: 12,
        hold: 10,
        ..duel
    };
    let catching_up = EventWeights {
        wake: 20,
        background_messages: 50,
        commands: 60,
        ..duel
    };
    match name {
        "ballot-reused" | "forget-promise" | "forget-votes" | "lose-synced" => EventWeights { crash: 14, ..duel },
        "amnesia" | "earlier-lives-counted" => EventWeights { wipe: 10, ..duel },
        "promise-before-write"
        | "vote-before-write"
        | "own-vote-early"
        | "acknowledge-before-sync"
        | "sync-off-by-one"
        | "prepare-before-write" => disks,
        "answer-overtakes" => EventWeights {
            duplicate: 30,
            wake: 5,
            ..disks
        },
        "duplicates-counted" | "promise-counted-twice" | "old-promise-counted" | "ballots-summed" => {
            EventWeights { duplicate: 30, ..duel }
        }
        "two-values" => EventWeights { wake: 20, ..duel },
        "learned-outranked" | "learned-contradicted" | "overtaken-unnoticed" | "chosen-overwritten" => EventWeights {
            crash: 4,
            commands: 90,
            ..catching_up
        },
        "any-vote-blessed" | "votes-served" | "hole-skipped" | "decided-ignored" | "prefix-unreported"
        | "prefix-over-gaps" => catching_up,
        "apply-twice" | "skip-entry" => EventWeights {
            crash: 10,
            flush: 10,
            background_messages: 60,
            ..duel
        },
        "trimmed-unflushed" | "claim-flushed" => EventWeights {
            crash: 5,
            flush: 12,
            wake: 10,
            background_messages: 90,
            commands: 80,
            ..duel
        },
        "applied-before-durable" => EventWeights {
            flush: 12,
            background_messages: 60,
            commands: 90,
            wake: 15,
            ..disks
        },
        "read-unconfirmed"
        | "read-locally"
        | "prefix-not-awaited"
        | "heads-counted"
        | "heartbeat-always-answered"
        | "round-before-read" => EventWeights {
            read: 15,
            background_messages: 80,
            wake: 8,
            commands: 60,
            ..duel
        },
        "horizon-ignored" => EventWeights {
            read: 12,
            background_messages: 60,
            wake: 8,
            crash: 3,
            commands: 60,
            ..duel
        },
        "read-before-applied" => EventWeights {
            read: 15,
            background_messages: 80,
            stall: 8,
            commands: 60,
            ..duel
        },
        "forward-taken-twice"
        | "repeat-refused"
        | "earlier-process-refuses"
        | "repeat-applied"
        | "doubt-forgotten"
        | "doubt-refused"
        | "unknown-is-refused" => EventWeights {
            write: 25,
            duplicate: 25,
            background_messages: 60,
            crash: 6,
            wake: 6,
            commands: 70,
            ..duel
        },
        _ => duel,
    }
}

#[cfg(test)]
mod tests {
    use super::search_profile;
    use crate::mutant::entries;

    #[test]
    fn no_search_finds_a_violation_without_a_mutant() {
        for entry in entries() {
            let hunt = search_profile(entry.name);
            for seed in 0..100 {
                let harm = hunt.attempt(seed, None, None);
                assert!(
                    harm.is_none(),
                    "attempt {seed} of the search for {}:\n{}",
                    entry.name,
                    harm.map_or(String::new(), |scene| scene.to_string())
                );
            }
        }
    }
}
