//! Golden tests that demonstrate the protocol with real replicas.
//!
//! Each file in `tests/scripts/` is named after the behaviour that it shows. Lines that begin with `> ` are commands,
//! the lines below a command are the replicas' actions, and `#` and blank lines are comments. The test runs the
//! commands and compares the output. `UPDATE_SCRIPTS=1 cargo test --release -p paxos --test protocol scripts::` rewrites the files
//! instead; review the diff before committing it. `paxos/stage/src/commands.rs` lists the commands.

use std::error::Error;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use stage::Cluster;

const NODE_PANIC: &str = "a node panicked, see above";

/// Plays a command and returns its transcript.
fn play(cluster: &mut Option<Cluster>, command: &str) -> Result<Vec<String>, Box<dyn Error>> {
    if let Some(setup) = command.strip_prefix("cluster ") {
        return Ok(cluster.insert(Cluster::new(setup.parse()?)).transcript());
    }
    let cluster = cluster.as_mut().ok_or("a script begins with `cluster`")?;
    cluster.play(command)?;
    Ok(cluster.transcript())
}

/// Runs a script, and returns its text with the actual output.
fn replay(path: &std::path::Path) -> String {
    let script = fs::read_to_string(path).expect("a script can be read");
    let mut cluster = None;
    let mut seen = String::new();
    for (number, line) in script.lines().enumerate() {
        if let Some(command) = line.strip_prefix("> ") {
            seen += &format!("{line}\n");
            let output = catch_unwind(AssertUnwindSafe(|| play(&mut cluster, command)));
            let output = output.unwrap_or_else(|panic| {
                let is_verdict = panic
                    .downcast_ref::<String>()
                    .is_some_and(|text| text.contains(" is violated: "));
                Err(if is_verdict {
                    "the checker found a violation, see above"
                } else {
                    NODE_PANIC
                }
                .into())
            });
            let output = output.unwrap_or_else(|fault| vec![format!("! line {}: {fault}", number + 1)]);
            for line in output {
                seen += &format!("{line}\n");
            }
        } else if line.is_empty() || line.starts_with('#') {
            seen += &format!("{line}\n");
        }
    }
    seen
}

/// Returns the first difference between two texts, with context.
fn difference(expected: &str, seen: &str) -> String {
    let expected: Vec<&str> = expected.lines().collect();
    let seen: Vec<&str> = seen.lines().collect();
    let same = expected.iter().zip(&seen).take_while(|(a, b)| a == b).count();
    let mut lines: Vec<String> = seen[same.saturating_sub(6)..same]
        .iter()
        .map(|line| format!("    {line}"))
        .collect();
    lines.extend(expected[same..].iter().take(8).map(|line| format!("  - {line}")));
    lines.extend(seen[same..].iter().take(8).map(|line| format!("  + {line}")));
    lines.join("\n")
}

/// Returns the paths of all scripts, or of those whose path contains the value of the `SCRIPT` environment variable.
fn scripts() -> Vec<PathBuf> {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let mut paths: Vec<PathBuf> = fs::read_dir(directory)
        .expect("the scripts are there")
        .map(|entry| entry.expect("an entry").path())
        .collect();
    paths.sort();
    let only = std::env::var("SCRIPT").unwrap_or_default();
    paths.retain(|path| path.extension().is_some_and(|ext| ext == "txt") && path.to_string_lossy().contains(&only));
    assert!(!paths.is_empty(), "there are no scripts");
    paths
}

#[test]
fn replicas_do_what_the_scripts_say() {
    let update = std::env::var("UPDATE_SCRIPTS").is_ok();
    let mut faults = Vec::new();
    for path in scripts() {
        let expected = fs::read_to_string(&path).expect("a script can be read");
        let seen = replay(&path);
        if update {
            fs::write(&path, &seen).expect("a script can be written");
        }
        if let Some(fault) = seen.lines().find(|line| line.starts_with("! ")) {
            faults.push(format!("{}\n{fault}", path.display()));
        } else if expected != seen && !update {
            faults.push(format!("{}\n{}", path.display(), difference(&expected, &seen)));
        }
    }
    assert!(
        faults.is_empty(),
        "the output differs from the script (-: expected, +: actual; UPDATE_SCRIPTS=1 rewrites):\n\n{}",
        faults.join("\n\n")
    );
}

/// Breaking these rules, such as those for elections and resource limits, violates no safety invariant. No checker
/// detects that, so a script must.
#[cfg(feature = "mutants")]
#[test]
fn scripts_see_the_rules_that_no_checker_can() {
    use paxos::mutant::{Mutant, set};
    let quiet = [
        Mutant::MachineOutrun,
        Mutant::TrimmedAlone,
        Mutant::TrimmedUntold,
        Mutant::SpaceIgnored,
        Mutant::RejectIgnored,
        Mutant::CanvassSkipped,
        Mutant::CanvassGranted,
        Mutant::NoBackOff,
        Mutant::RanksIgnored,
        Mutant::HintBelieved,
        Mutant::FalseHintForgotten,
        Mutant::AilingUnnoticed,
        Mutant::AilingFollowed,
        Mutant::LeaseByHeads,
        Mutant::GrantIgnored,
        Mutant::GrantForgotten,
        Mutant::DriftIgnored,
        Mutant::WrongClockTrusted,
        Mutant::WrongClockForgotten,
        Mutant::ImplicitLeaseForgotten,
        Mutant::LeaseKept,
        Mutant::ReleaseForEver,
        Mutant::BreakIgnored,
        Mutant::PassedOverForgotten,
        Mutant::SilenceEndured,
        Mutant::OvertakenForgotten,
        Mutant::FetchedInFlight,
        Mutant::RelayTrusted,
        Mutant::VotesDetoured,
        Mutant::PayloadsGuessed,
        Mutant::OverloadTaken,
        Mutant::StuckCounted,
        Mutant::WaitingUnbounded,
        Mutant::HorizonClaimed,
        Mutant::WitnessForgotten,
        Mutant::RetiredCounted,
        Mutant::LatecomerBelieved,
        Mutant::RoundOutlived,
        Mutant::GrantOutvoted,
        Mutant::GrantReplaced,
        Mutant::MemberReturns,
        Mutant::FormerForgotten,
        Mutant::RemovedForgotten,
        Mutant::UnknownConfirmed,
        Mutant::ReadsLentEarly,
        Mutant::ChangedLending,
        Mutant::CommitDetoured,
    ];
    let mut unseen = Vec::new();
    for mutant in quiet {
        let seen = scripts().into_iter().find(|path| {
            set(Some(mutant));
            let seen = replay(path);
            set(None);
            // A panic alone does not show the effect of the rule.
            let written = fs::read_to_string(path).expect("a script can be read");
            let first_difference = seen
                .lines()
                .zip(written.lines())
                .find(|(seen, written)| seen != written);
            seen != written && !first_difference.is_some_and(|(seen, _)| seen.ends_with(NODE_PANIC))
        });
        match seen {
            Some(path) => println!("{:<20} is seen by {}", mutant.name(), path.display()),
            None => unseen.push(mutant.name()),
        }
    }
    assert!(unseen.is_empty(), "no script sees {}", unseen.join(", "));
}
