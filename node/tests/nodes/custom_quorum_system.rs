//! The tree quorum system of `quorum/examples` on real nodes, with the commands of the guide that describes it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use futures_util::future::join_all;
use proto::etcdserverpb::kv_client::KvClient;
use serde_json::Value;

use crate::support::admin::{move_leader, output_text, run_ok};
use crate::support::writer::Writers;
use crate::support::{Cluster, Member, clean_command, put, synod_binary};

static GUIDE: LazyLock<String> = LazyLock::new(|| read("docs/learn/write-a-quorum-system.md"));
const REGIONS: [&str; 7] = ["us", "us", "us", "eu", "eu", "ap", "ap"];
/// How long a write is given to show that a cluster without a quorum acknowledges it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: &str) -> String {
    std::fs::read_to_string(repository().join(path)).expect("a file of the repository")
}

/// Returns the example's program. `cargo test --workspace` has built it already, but `cargo test --test nodes` has not.
fn example() -> PathBuf {
    let program = synod_binary().with_file_name("examples").join("tree");
    if !program.exists() {
        let mut cargo = Command::new(env!("CARGO"));
        // `--workspace` selects the features with which the dependencies are already compiled.
        cargo.args(["build", "--locked", "--offline", "--workspace", "--example", "tree"]);
        cargo.args((!cfg!(debug_assertions)).then_some("--release"));
        let output = cargo.current_dir(repository()).output().expect("cargo runs");
        assert!(output.status.success(), "{}", output_text(&output));
    }
    program
}

/// Returns the guide's blocks in a language.
fn blocks(language: &str) -> Vec<&'static str> {
    let fenced = GUIDE.split("```").skip(1).step_by(2);
    Vec::from_iter(fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')))
}

/// Returns the guide's commands, which run the example, `quorum check`, `demo` and `quorum apply`.
fn commands() -> [&'static str; 4] {
    // The second block compiles the same example in a new crate, which needs a package registry.
    let [example, _new_crate, check, demo, apply] = blocks("sh").try_into().expect("five blocks of commands");
    [example, check, demo, apply]
}

/// Runs commands in one shell, and returns their output. The guide's `cargo run` runs the example that is already
/// built, because it would compile the dependencies again with other features.
fn run_in_shell(commands: &[&str], endpoints: &str) -> String {
    let functions = r#"
        cargo() { [ "$*" = "run -q -p quorum --example tree" ] && "$EXAMPLE"; }
        synod() { "$BINARY" "$@"; }
    "#;
    let output = clean_command("bash")
        .args(["-euc", &format!("{functions}{}", commands.concat())])
        .envs([("EXAMPLE", example()), ("BINARY", synod_binary())])
        .env("SYNOD_ENDPOINTS", endpoints)
        .output()
        .expect("bash runs");
    let text = output_text(&output);
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn the_guide_shows_the_code_and_the_output_of_its_commands() {
    let source = read("quorum/examples/tree.rs");
    for line in blocks("rust").concat().lines() {
        assert!(source.contains(line.trim()), "the example lacks `{line}`");
    }

    let [example, check, demo, _apply] = commands();
    let output = run_in_shell(&[example, check, demo], "");
    let shown = blocks("text");
    assert_eq!(shown.len(), 3);
    // An ellipsis stands for what the guide omits.
    for part in shown.concat().split(['\n', '…']) {
        assert!(output.contains(part.trim()), "`{part}` is missing in\n{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_changes_to_the_example_under_writers_and_survives_what_quorum_check_says() {
    let [example, _check, _demo, apply] = commands();
    let mut cluster = Cluster::prepare_in_regions(&REGIONS, "majority");
    cluster.bootstrap().await;
    let channels = Vec::from_iter(cluster.members.iter().map(Member::channel));
    let writers = Writers::start_with(channels, 3, 20, Duration::from_millis(10));
    writers.wait_for(&cluster, 20).await;

    let endpoint = format!("127.0.0.1:{}", cluster.members[0].http);
    let applied = tokio::task::spawn_blocking(move || run_in_shell(&[example, apply], &endpoint));
    println!("{}", applied.await.expect("the commands succeed"));
    let fatal_sets = fatal_sets(&cluster).await;

    // Majorities would survive the first of the larger losses, but not the second. The first spares the leader, which
    // could commit at once if it had a quorum. The second includes the leader, so three nodes must also elect one.
    let (three, four) = (vec![1, 5, 6], vec![2, 3, 4, 7]);
    let is_fatal = |lost: &[u64]| fatal_sets.iter().any(|set| set.iter().all(|node| lost.contains(node)));
    assert!(is_fatal(&three) && !is_fatal(&four), "{fatal_sets:?}");

    for lost in (1..=7).map(|node| vec![node]).chain([three, four]) {
        println!("stopping {lost:?}");
        if lost.len() > 1 {
            move_leader(&cluster, 2).await;
        }
        for node in &lost {
            cluster.members[*node as usize - 1].kill();
        }

        if is_fatal(&lost) {
            assert_no_write_is_acknowledged(&cluster).await;
        } else {
            writers.wait_for(&cluster, 20).await;
        }

        for node in &lost {
            cluster.members[*node as usize - 1].start(false);
        }
        cluster.leader().await;
        writers.wait_for(&cluster, 20).await;
    }
    writers.stop_and_compare(&cluster).await;
}

/// Returns the minimal sets of nodes that `quorum check` calls fatal to either phase of the running cluster.
async fn fatal_sets(cluster: &Cluster) -> Vec<Vec<u64>> {
    let exported = run_ok(cluster, &["quorum", "show", "--export"]).await;
    std::fs::write(cluster.directory.path().join("tree.toml"), exported).expect("written");
    let report = run_ok(cluster, &["quorum", "check", "tree.toml", "-o", "json"]).await;
    let report: Value = serde_json::from_str(&report).expect("JSON");

    let list = |value: &Value| value.as_array().expect("a list").clone();
    let members = list(&report["members"]);
    let node = |name: &Value| {
        let member = members.iter().find(|member| member["name"] == *name);
        member.and_then(|member| member["node"].as_u64()).expect("a member")
    };
    let sets = ["phase1", "phase2"].map(|phase| list(&report["phases"][phase]["resilience"]["node"]["fatal"]));
    Vec::from_iter(sets.iter().flatten().map(|set| list(set).iter().map(node).collect()))
}

async fn assert_no_write_is_acknowledged(cluster: &Cluster) {
    let running = cluster.members.iter().filter(|member| member.is_running());
    let writes = running.map(async |member| {
        let mut client = KvClient::new(member.connect().await);
        let result = tokio::time::timeout(WRITE_TIMEOUT, client.put(put("without a quorum", "x"))).await;
        assert!(
            !matches!(result, Ok(Ok(_))),
            "node {} acknowledged a write",
            member.node
        );
    });
    join_all(writes).await;
}
