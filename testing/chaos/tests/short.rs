//! Runs the binary briefly: a normal run passes, a sabotaged one fails, and no process is left running.

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use parking_lot::{RwLock, RwLockWriteGuard};

/// The timeout for every wait in these tests.
const TEST_TIMEOUT: Duration = Duration::from_secs(600);

/// A run without sabotage must meet the timeouts of its liveness checks, so it runs alone. This lock serves `cargo test`;
/// `.ci/nextest.toml` has the same rule.
static MACHINE: RwLock<()> = RwLock::new(());

fn serialize_tests() -> RwLockWriteGuard<'static, ()> {
    MACHINE.write()
}

fn chaos(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod-chaos"));
    command.args(arguments).stdout(Stdio::piped());
    command
}

fn run(arguments: &[&str]) -> (Output, serde_json::Value) {
    let output = chaos(&[arguments, &["-o", "json"]].concat())
        .output()
        .expect("the binary runs");
    let report = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    (output, report)
}

#[test]
fn a_minute_of_faults_violates_nothing() {
    let _alone = serialize_tests();
    let (output, report) = run(&["--minutes", "1", "--seed", "1"]);
    assert!(output.status.success(), "{report:#}");
    let count = |report: &serde_json::Value| {
        report
            .as_object()
            .map_or(0, |all| all.values().filter_map(serde_json::Value::as_u64).sum())
    };
    let done = report["operations_done"].as_u64().expect("a number");
    let faults: u64 = count(&report["faults"]);
    assert!(done > 100 && faults > 3, "a run in which nothing happened: {report:#}");
    for what in [
        "events told",
        "watches begun",
        "leases kept alive",
        "leases ended",
        "locks held",
        "locks retried",
    ] {
        let times = report["watches_and_leases"][what].as_u64();
        assert!(times > Some(0), "{what}: {report:#}");
    }
    let keys = report["keys_judged"].as_u64().expect("a number");
    let undecided = report["keys_undecided"].as_u64().expect("a number");
    assert!(keys > 8 && undecided * 2 < keys, "{report:#}");
    println!("{done} operations done, {faults} faults, {keys} keys checked");
}

#[test]
fn writes_resume_after_a_kill_during_each_quorum_change() {
    let _alone = serialize_tests();
    let (output, report) = run(&["--quorum-changes", "3", "--seed", "2"]);
    assert!(output.status.success(), "{report:#}");
    let changes = report["changes"].as_object().expect("a map");
    let with_kill = changes.iter().filter(|(name, _)| name.ends_with("with a kill"));
    let done: u64 = with_kill.filter_map(|(_, counts)| counts["done"].as_u64()).sum();
    assert_eq!(done, 3, "{report:#}");
}

#[test]
fn keyspaces_survive_the_failures_that_the_cluster_allows() {
    let _alone = serialize_tests();
    let (output, report) = run(&["--verdicts", "5", "--seed", "2"]);
    assert!(output.status.success(), "{report:#}");
    let promises = report["promises"].as_object().expect("a map");
    let total = |field: &str| -> u64 { promises.values().filter_map(|counts| counts[field].as_u64()).sum() };
    assert_eq!((total("failures"), total("broken")), (5, 0), "{report:#}");
    assert!(total("kept") > 5, "{report:#}");
}

/// Runs a lifetime drill that must pass, and returns its report. Returns `None` if this machine cannot run it.
fn run_lifetime(arguments: &str) -> Option<serde_json::Value> {
    let _alone = serialize_tests();
    let mut unshare = Command::new("unshare");
    let isolated = unshare
        .args(["--user", "--map-root-user", "--mount", "--net", "ip", "link"])
        .output();
    if !isolated.is_ok_and(|output| output.status.success()) {
        eprintln!("LEFT OUT: the lifetime drill needs user namespaces, unshare and ip");
        return None;
    }

    let (output, report) = run(&Vec::from_iter(arguments.split(' ')));
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}\n{report:#}");

    if let Some(line) = log.lines().find(|line| line.starts_with("LEFT OUT: ")) {
        eprintln!("{line}");
    } else {
        for what in ["kube-apiserver requests served", "kube-apiserver events received"] {
            let count = report["watches_and_leases"][what].as_u64();
            assert!(count > Some(50), "{what}: {report:#}");
        }
    }
    Some(report)
}

#[test]
fn a_cluster_stays_as_its_administrator_asks_through_a_series_of_procedures() {
    let Some(report) = run_lifetime("--lifetime 12 --seed 13") else {
        return;
    };
    let changes = report["changes"].as_object().expect("a map");
    let done: u64 = changes.values().filter_map(|counts| counts["done"].as_u64()).sum();
    assert!(
        done >= 8 && report["operations_done"].as_u64() > Some(100),
        "{report:#}"
    );
}

/// 0.6.0 fails this test.
#[test]
fn kube_apiserver_loses_nothing_during_a_restart_or_while_one_disk_is_full() {
    let Some(report) = run_lifetime("--lifetime 2 --seed 13 --only restart,fill-disk") else {
        return;
    };
    for procedure in ["restart", "fill-disk"] {
        assert_eq!(report["changes"][procedure]["done"], 1, "{report:#}");
    }
}

/// One test for each kind of sabotage, with the properties that it may violate first.
mod sabotage_is_detected {
    macro_rules! tests {
        ($($kind:ident: $properties:expr,)*) => {$(
            #[test]
            fn $kind() {
                super::assert_detected(&stringify!($kind).replace('_', "-"), &$properties);
            }
        )*};
    }

    tests! {
        lost_write: ["linearizable", "revisions agree with one order"],
        doubled_append: ["linearizable", "appends happen once", "revisions agree with one order"],
        stale_read: ["answers are not older than what was seen before"],
        rollback: [
            "answers are not older than what was seen before",
            "a revision has one write",
            "nodes with the same applied slots have the same state",
            "all watchers receive the same events",
            "no event is repeated or out of order",
            "no event is missed",
            "no lease ends before its time",
            "a lock is held until it is unlocked or its lease ends",
        ],
        diverged_replica: ["nodes with the same applied slots have the same state"],
        missed_event: ["no event is missed"],
        repeated_event: ["no event is repeated or out of order"],
        swapped_events: ["no event is repeated or out of order", "no event is missed"],
        early_end: ["no lease ends before its time"],
        kept_key: ["no key of an ended lease stays"],
        shared_lock: ["no two hold a lock at once"],
        released_lock: ["a lock is held until it is unlocked or its lease ends"],
        forced_leave: ["no automatic action stops a cluster that commits"],
        lost_tenant_key: ["a keyspace keeps what it acknowledged, or what its backup held"],
        early_backup: ["a migration loses no acknowledged write"],
        kept_replica: ["no node outside the placement has the keyspace"],
        isolated_region: ["writes resume without an administrator"],
        full_disk_write: ["linearizable", "appends happen once", "revisions agree with one order"],
        hanging_disk_read: ["answers are not older than what was seen before"],
        failed_link_read: ["answers are not older than what was seen before"],
        default_only_verdict: ["a keyspace survives what it was promised to survive"],
    }
}

/// Asserts that a kind of sabotage is reported as a violation of one of these properties.
fn assert_detected(kind: &str, properties: &[&str]) {
    let _shared = MACHINE.read();
    // Only rounds with an odd seed have keyspaces other than `default`.
    let seed = if matches!(kind, "lost-tenant-key" | "early-backup") {
        "1"
    } else {
        "2"
    };
    if kind == "early-backup" && Command::new("etcd").arg("--version").output().is_err() {
        eprintln!("LEFT OUT: etcd is not installed (Debian: etcd-server, etcd-client)");
        return;
    }
    // Residency is checked only at the end of a round, so that round has hardly any faults.
    let round: &[&str] = match kind {
        "kept-replica" => &["--minutes", "0.005", "--placements"],
        "isolated-region" => &["--quorum-changes", "1"],
        "default-only-verdict" => &["--verdicts", "50"],
        // A round ends at its first violation, and only the clients of one node can cause these.
        "full-disk-write" | "hanging-disk-read" => &["--minutes", "2"],
        "failed-link-read" => &["--minutes", "2", "--partial-partitions"],
        // All nodes restart twice before the violation.
        "rollback" => &["--minutes", "2"],
        _ => &["--minutes", "0.5"],
    };
    let (output, report) = run(&[round, &["--seed", seed, "--rounds", "1", "--sabotage", kind]].concat());
    assert_eq!(output.status.code(), Some(1), "{kind}: {report:#}");
    let found = report["violations"].as_array().expect("a list");
    let first = found[0]["property"].as_str().expect("a text");
    assert!(properties.contains(&first), "{kind}: {report:#}");
    let history = report["failed"]["history"].as_str().expect("a path");
    assert!(Path::new(history).is_file(), "{kind}: {history}");
    let directory = Path::new(history).parent().expect("a directory");
    println!("{kind}: {}", found[0]["text"]);
    std::fs::remove_dir_all(directory).expect("a failed round's directory is kept");
}

#[test]
fn nothing_is_left_running_however_it_ends() {
    let _alone = serialize_tests();
    for signal in ["INT", "KILL"] {
        let directory = tempfile::tempdir().expect("a directory");
        let dir = directory.path().join("run").display().to_string();
        let mut process = chaos(&["--minutes", "5", "--dir", &dir])
            .spawn()
            .expect("the binary runs");
        wait_for("nodes", || !nodes(&dir).is_empty());
        let sent = Command::new("kill")
            .args(["-s", signal, &process.id().to_string()])
            .status();
        assert!(sent.expect("kill is there").success());
        let code = wait_for_exit(&mut process);
        if signal == "INT" {
            assert_eq!(code, Some(130));
            assert_eq!(nodes(&dir), Vec::<String>::new());
        }
        wait_for("the end of all nodes", || nodes(&dir).is_empty());
    }
}

fn wait_for_exit(process: &mut Child) -> Option<i32> {
    let mut code = None;
    wait_for("the end of the command", || {
        let status = process.try_wait().expect("a child");
        code = status.and_then(|status| status.code());
        status.is_some()
    });
    code
}

fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < TEST_TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Returns the command lines of all running `synod start` processes in this directory.
fn nodes(directory: &str) -> Vec<String> {
    let processes = std::fs::read_dir("/proc").expect("Linux").flatten();
    let lines = processes.filter_map(|process| {
        let line = std::fs::read(process.path().join("cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        (line.contains("start --exit-with-stdin") && line.contains(directory)).then_some(line)
    });
    lines.collect()
}
