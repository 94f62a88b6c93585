//! Plays every mutant's scenario with the unmodified core. If a rule is deleted from the core, its scenario fails here.

use simulator::{entries, play};

#[test]
fn no_scenario_violates_a_property_without_its_mutant() {
    let mut played = 0;
    for entry in entries() {
        let Some(scene) = entry.scenario().expect("a valid scenario file") else {
            continue;
        };
        let harm = play(&scene, None, None);
        assert!(
            harm.violation.is_none(),
            "the core breaks the rule that {} is about:\n{}",
            entry.name,
            harm.transcript.text()
        );
        let text = scene.to_string();
        assert!(
            !text.contains(" without-") || text.starts_with("# Without "),
            "the scenario of {} disables a rule, so it must begin with the reason",
            entry.name
        );
        played += 1;
    }
    assert!(played > 50, "only {played} scenarios were found");
}
