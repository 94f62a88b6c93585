//! Helpers for tests that play commands of the `stage` crate, with and without a mutant.

use paxos::mutant::Mutant;
use stage::Cluster;

/// Plays commands that are separated by semicolons, and returns their transcript.
pub(crate) fn play(cluster: &mut Cluster, commands: &str) -> String {
    for command in commands.split(';').map(str::trim) {
        if let Err(error) = cluster.play(command) {
            panic!("{command}: {error}\n{}", cluster.transcript().join("\n"));
        }
    }
    let transcript = cluster.transcript().join("\n");
    println!("> {commands}\n{transcript}");
    transcript
}

/// Cuts all links between two groups of nodes.
pub(crate) fn split(cluster: &mut Cluster, left: &[u64], right: &[u64]) {
    for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (a, b))) {
        play(cluster, &format!("cut {a}->{b}; cut {b}->{a}"));
    }
}

/// Returns whether a write through `node` succeeds after half a minute without further faults.
pub(crate) fn recovers(cluster: &mut Cluster, node: u64) -> bool {
    play(cluster, &format!("run 30s {node} 1000; propose {node} probe; deliver")).contains("probe is done")
}

pub(crate) fn status(cluster: &mut Cluster, node: u64) -> paxos::Status {
    cluster.node(node).replica.as_ref().expect("the node runs").status()
}

/// Runs `scenario` on a cluster that node 1 leads. It must return true and violate no invariant, unless `mutant` is
/// enabled.
pub(crate) fn check(setup: &str, mutant: Mutant, scenario: impl Fn(&mut Cluster) -> bool) {
    let run = || {
        let mut cluster = Cluster::expecting_violations(setup.parse().expect("a valid setup"), None);
        play(&mut cluster, "quietly elect 1; run 1s 1 1000");
        let holds = scenario(&mut cluster);
        println!("violations: {:?}", cluster.checker.violations());
        holds && cluster.checker.violations().is_empty()
    };
    assert!(run(), "rule {} does not hold", mutant.rule());
    #[cfg(feature = "mutants")]
    {
        paxos::mutant::set(Some(mutant));
        assert!(!run(), "the mutant {} survives", mutant.name());
        paxos::mutant::set(None);
    }
}
