//! Checks that every mutant has the result that the catalogue expects, and that the generated page is up to date. Run
//! it with `cargo test --release -p simulator --features mutants`.

#![cfg(feature = "mutants")]

use simulator::{book, entries, page, page_file, recorded};

/// The number of events that a mutant must survive, or be killed within. `simulate mutants` uses more.
const MAX_EVENTS: u64 = 300_000;

/// Each scenario must violate its property with the mutant enabled, and no property without it. A mutant without a
/// scenario must be killed in the simulated cluster. Recorded seeds become stale whenever the simulator draws an
/// additional random number. For a mutant with a scenario, a stale seed is therefore only reported and does not fail
/// the test.
#[test]
fn every_mutant_has_its_expected_result() {
    let seeds = recorded().expect("the recorded seeds");
    let mut wrong = Vec::new();
    let mut stale = 0;
    for entry in entries() {
        let known = seeds.get(entry.name).map(|known| known.seed);
        let row = entry.test(known, MAX_EVENTS, false).expect("a mutant of this build");
        wrong.extend(row.mismatch);
        stale += u32::from(known.is_some() && row.kill.map(|kill| kill.seed) != known);
    }
    if stale > 0 {
        println!("{stale} recorded seeds no longer kill their mutants; `simulate mutants --record` records new ones");
    }
    assert!(
        wrong.is_empty(),
        "{}\n`simulate mutants --record` looks for new seeds, `simulate mutants --search` for new scenarios",
        wrong.join("\n")
    );
}

#[test]
fn the_generated_page_is_up_to_date() {
    let written = std::fs::read_to_string(page_file()).expect("docs/internals/paxos-made-wrong.md");
    let told = page().expect("every scenario plays");
    let differing = written.lines().zip(told.lines()).position(|(old, new)| old != new);
    assert!(
        written == told,
        "docs/internals/paxos-made-wrong.md differs from line {:?} on; regenerate it with\n\
         cargo run --release -p simulator --features mutants -- explain --page > docs/internals/paxos-made-wrong.md",
        differing.map(|line| line + 1)
    );
}

#[test]
fn the_book_explains_every_mutant() {
    let book = book().expect("every scenario plays, and every rule is documented");
    for entry in entries() {
        assert!(book.contains(&format!("(`{}`)", entry.name)), "{}", entry.name);
    }
}
