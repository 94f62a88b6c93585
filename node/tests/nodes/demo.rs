//! The first steps of a new user: `synod demo`, `etcdctl`, a killed leader and Ctrl-C.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::{HttpResponse, TIMEOUT, etcdctl_with_retry, http_request, run_synod, synod_command};

/// A running `synod demo`. Dropping it kills the process, and its nodes exit with it.
struct Demo {
    process: Child,
    lines: BufReader<ChildStdout>,
}

impl Demo {
    fn start(directory: &Path) -> Demo {
        let mut process = synod_command()
            .args(["demo", "--no-compare", "--samples", "2", "--dir"])
            .arg(directory)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let lines = BufReader::new(process.stdout.take().expect("it is piped"));
        Demo { process, lines }
    }

    /// Returns the demo's output up to and including the line that begins with `last`.
    fn read_to(&mut self, last: &str) -> Vec<String> {
        let mut read = Vec::new();
        loop {
            let mut line = String::new();
            let length = self.lines.read_line(&mut line).expect("the demo prints text");
            assert!(length > 0, "the demo ended before it printed '{last}':\n{read:#?}");
            read.push(line.trim_end().to_owned());
            if line.starts_with(last) {
                return read;
            }
        }
    }

    /// Interrupts the demo like Ctrl-C, and returns whether it reports success.
    fn interrupt(&mut self) -> bool {
        signal("-INT", self.process.id());
        let begin = Instant::now();
        loop {
            if let Some(status) = self.process.try_wait().expect("it is a child") {
                return status.success();
            }
            assert!(begin.elapsed() < TIMEOUT, "the demo does not exit");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        // This fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn signal(which: &str, process: u32) {
    let done = Command::new("kill").args([which, &process.to_string()]).status();
    assert!(
        done.expect("there is a kill command").success(),
        "kill {which} {process}"
    );
}

/// Returns the id of the process that the demo started for a node.
fn node_process(demo: &Demo, node: u64) -> u32 {
    let threads = format!("/proc/{}/task", demo.process.id());
    let threads = std::fs::read_dir(threads).expect("the demo runs").flatten();
    let children = threads.map(|thread| std::fs::read_to_string(thread.path().join("children")).unwrap_or_default());
    let children = children.collect::<Vec<String>>().join(" ");
    let settings = format!("node-{node}.toml");
    let of_node = |process: &u32| {
        let arguments = std::fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&arguments).contains(&settings)
    };
    let mut processes = children.split_whitespace().filter_map(|text| text.parse().ok());
    processes
        .find(of_node)
        .unwrap_or_else(|| panic!("none of the demo's processes {children} is node {node}'s"))
}

fn page(address: &str, path: &str) -> HttpResponse {
    let port = address.parse::<SocketAddr>().expect("an address").port();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let response = runtime.block_on(http_request(port, &format!("GET {path}"), &[], ""));
    response.expect("the node responds")
}

fn status(address: &str) -> serde_json::Value {
    serde_json::from_str(&page(address, "/v1/status").body).expect("the status is JSON")
}

fn leader(address: &str) -> Option<u64> {
    status(address)["leader"].as_u64()
}

/// Returns the output of `synod status` for one endpoint.
fn overview(address: &str) -> Vec<String> {
    let asked = run_synod(&["status", "--endpoints", address]);
    let text = String::from_utf8(asked.stdout).expect("text");
    text.lines().map(str::to_owned).collect()
}

/// Starts a write load from clients that are given only one node's address.
fn load(client: &str) -> Child {
    let arguments = [
        "bench",
        "put",
        "--clients",
        "4",
        "--warm-up",
        "0s",
        "--total",
        "4000",
        "--rate",
        "1000",
        "-o",
        "json",
    ];
    let mut command = synod_command();
    let command = command.args(arguments).args(["--endpoints", client]);
    command.stdout(Stdio::piped()).spawn().expect("the binary starts")
}

/// Polls until `ask` succeeds; panics with its last error after the timeout.
fn until<T>(mut ask: impl FnMut() -> Result<T, String>) -> T {
    let begin = Instant::now();
    loop {
        match ask() {
            Ok(found) => return found,
            Err(last) => assert!(begin.elapsed() < TIMEOUT, "{last}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn demo_cluster_serves_etcdctl_and_survives_the_loss_of_its_leader() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut demo = Demo::start(&directory.path().join("demo"));
    let printed = demo.read_to("Settings, logs and data");
    let word_after = |line: &str, mark: &str| {
        let rest = line.split_once(mark)?.1;
        rest.split_whitespace().next().map(str::to_owned)
    };
    let clients: Vec<String> = printed
        .iter()
        .filter_map(|line| word_after(line, "etcdctl --endpoints "))
        .collect();
    assert_eq!(clients.len(), 3, "an endpoint for each region: {printed:#?}");
    let status_hint = printed.iter().find(|line| line.contains("synod status"));
    let pages: Vec<&str> = status_hint
        .expect("the demo says how to ask for the status")
        .split("--endpoints ")
        .skip(1)
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .collect();
    assert_eq!(pages.len(), 5, "two nodes, two nodes and one");

    for address in &pages {
        for probe in ["/livez", "/readyz"] {
            let HttpResponse { status, body, .. } = page(address, probe);
            assert_eq!(status, 200, "{probe} of {address}: {body}");
        }
    }
    assert_eq!(etcdctl_with_retry(&clients[0], &["put", "greeting", "hello"]), "OK\n");
    for client in &clients {
        assert_eq!(
            etcdctl_with_retry(client, &["get", "greeting"]),
            "greeting\nhello\n",
            "{client}"
        );
    }

    // The demo waits for a common leader, but not until every pair of nodes is connected.
    until(|| {
        let text = overview(pages[4]);
        let rows = text
            .iter()
            .filter(|line| line.contains("127.0.0.1:") && line.contains(" ok "));
        let summary =
            "writes work; a new leader can be elected; any 1 node may still be lost, but no region; no node is down";
        let is_complete = text.first().is_some_and(|line| line == summary) && rows.count() == 5;
        is_complete.then_some(()).ok_or(format!("{text:#?}"))
    });

    // If a node of another region wins the first election, it transfers the leadership to the first region.
    let first = until(|| {
        let leader = leader(pages[0]);
        leader.filter(|node| *node <= 2).ok_or(format!("{leader:?} leads"))
    });
    let load = load(&clients[0]);
    let before = status(pages[0])["revision"].as_i64();
    let begin = Instant::now();
    while status(pages[0])["revision"].as_i64() < before.map(|before| before + 100) {
        assert!(begin.elapsed() < TIMEOUT, "no load");
        std::thread::sleep(Duration::from_millis(20));
    }
    signal("-KILL", node_process(&demo, first));
    let ended = demo.read_to(&format!("node {first} "));
    assert!(ended.last().expect("it was read").contains("has exited"), "{ended:?}");
    // The nodes of the first region come first, and the demo's leader is one of them.
    assert_eq!(
        etcdctl_with_retry(&clients[2], &["put", "greeting", "still here"]),
        "OK\n"
    );
    assert_eq!(
        etcdctl_with_retry(&clients[1], &["get", "greeting"]),
        "greeting\nstill here\n"
    );
    let second = leader(pages[pages.len() - 1]).expect("there is a leader again");
    assert_ne!(second, first);
    // The other nodes must first detect the leader's failure.
    let begin = Instant::now();
    while !overview(pages[4])[0].contains("no further node may be lost; down: us-east-1-") {
        assert!(begin.elapsed() < TIMEOUT, "{:#?}", overview(pages[4]));
        std::thread::sleep(Duration::from_millis(100));
    }
    // The clients of the killed node fail over to other nodes.
    let done = load.wait_with_output().expect("it ends");
    let report: serde_json::Value = serde_json::from_slice(&done.stdout).expect("JSON");
    let puts = report["latency_ms"]["writes"]["requests"].as_u64().unwrap_or_default();
    assert!(done.status.success() && puts > 3000, "{report:#}");

    assert!(demo.interrupt(), "the demo exits successfully when interrupted");
    for address in pages {
        assert!(
            std::net::TcpStream::connect(address).is_err(),
            "a node still listens on {address}"
        );
    }
}
