//! The first steps of a new user: `synod demo`, `etcdctl`, a killed leader and Ctrl-C.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

/// Timeout for everything in this test.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running `synod demo`. Dropping it kills the process, and its nodes exit with it.
struct Demo {
    process: Child,
    lines: BufReader<ChildStdout>,
}

impl Demo {
    fn start(directory: &Path) -> Demo {
        let mut process = Command::new(env!("CARGO_BIN_EXE_synod"))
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

/// Runs `etcdctl` until it succeeds, and returns its output.
fn etcdctl(endpoint: &str, arguments: &[&str]) -> String {
    let begin = Instant::now();
    loop {
        let output = Command::new("etcdctl")
            .env("ETCDCTL_API", "3")
            .args(["--endpoints", endpoint, "--command-timeout", "2s"])
            .args(arguments)
            .output()
            .expect("etcdctl is installed; ./dev setup installs it");
        if output.status.success() {
            return String::from_utf8(output.stdout).expect("it prints text");
        }
        assert!(
            begin.elapsed() < TIMEOUT,
            "etcdctl {arguments:?} at {endpoint}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

/// Returns the status line and the body of an HTTP page.
fn page(address: &str, path: &str) -> (String, String) {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(address).expect("the node listens");
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    )
    .expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers with text");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    (head.lines().next().unwrap_or_default().to_owned(), body.to_owned())
}

fn status(address: &str) -> serde_json::Value {
    serde_json::from_str(&page(address, "/v1/status").1).expect("the status is JSON")
}

fn leader(address: &str) -> Option<u64> {
    status(address)["leader"].as_u64()
}

/// Returns the output of `synod status` for one endpoint.
fn overview(address: &str) -> Vec<String> {
    let asked = Command::new(env!("CARGO_BIN_EXE_synod"))
        .args(["status", "--endpoints", address])
        .output();
    let said = String::from_utf8(asked.expect("the binary runs").stdout).expect("text");
    said.lines().map(str::to_owned).collect()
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
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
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
            let (status, body) = page(address, probe);
            assert_eq!(status, "HTTP/1.1 200 OK", "{probe} of {address}: {body}");
        }
    }
    assert_eq!(etcdctl(&clients[0], &["put", "greeting", "hello"]), "OK\n");
    for client in &clients {
        assert_eq!(etcdctl(client, &["get", "greeting"]), "greeting\nhello\n", "{client}");
    }

    // The demo waits for a common leader, but not until every pair of nodes is connected.
    until(|| {
        let said = overview(pages[4]);
        let rows = said
            .iter()
            .filter(|line| line.contains("127.0.0.1:") && line.contains(" ok "));
        let summary =
            "writes work; a new leader can be elected; any 1 node may still be lost, but no region; no node is down";
        let is_complete = said.first().is_some_and(|line| line == summary) && rows.count() == 5;
        is_complete.then_some(()).ok_or(format!("{said:#?}"))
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
    assert_eq!(etcdctl(&clients[2], &["put", "greeting", "still here"]), "OK\n");
    assert_eq!(etcdctl(&clients[1], &["get", "greeting"]), "greeting\nstill here\n");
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
