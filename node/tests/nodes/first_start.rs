//! `synod dev`, `synod init` and `synod settings check`, as a new user runs them.

mod directory;
mod git;
mod tls_cluster;

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{TIMEOUT, clean_command, etcdctl_with_retry, free_port, synod_binary};

/// A `synod` process, which is killed when this is dropped.
pub(crate) struct Process {
    child: Child,
    output: tempfile::TempDir,
}

impl Process {
    pub(crate) fn start(dir: &Path, line: &str) -> Process {
        Process::start_binary(&synod_binary(), dir, line)
    }

    /// Like [`Process::start`], with `binary` in place of the first word of `line`.
    fn start_binary(binary: &Path, dir: &Path, line: &str) -> Process {
        let output = tempfile::tempdir().expect("a directory");
        let file = |name| File::create(output.path().join(name)).expect("a file");
        let mut command = clean_command(binary);
        command.args(line.split(' ').skip(1)).current_dir(dir);
        let child = command.stdout(file("stdout")).stderr(file("stderr")).spawn();
        Process {
            child: child.expect("the binary starts"),
            output,
        }
    }

    fn read(&self, stream: &str) -> String {
        fs::read_to_string(self.output.path().join(stream)).expect("text")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}{}", self.read("stdout"), self.read("stderr"));
        }
    }
}

pub(crate) fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let begin = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(begin.elapsed() < TIMEOUT, "timeout: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn run(dir: &Path, line: &str, code: i32) -> Process {
    run_binary(&synod_binary(), dir, line, code)
}

fn run_binary(binary: &Path, dir: &Path, line: &str, code: i32) -> Process {
    let mut process = Process::start_binary(binary, dir, line);
    let status = until(line, || process.child.try_wait().expect("a child"));
    assert_eq!(status.code(), Some(code), "{line}");
    process
}

fn run_json(dir: &Path, line: &str, code: i32) -> Value {
    serde_json::from_str(&run(dir, &format!("{line} -o json"), code).read("stdout")).expect("JSON")
}

fn assert_fails(dir: &Path, line: &str, code: i32, part: &str) {
    let error = run(dir, line, code).read("stderr");
    assert!(error.contains(part), "{line}: {error}");
}

/// Returns a loopback address that only this process uses, on which the nodes' ranges of ports are free.
pub(crate) fn private_host() -> String {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    format!("127.{}.{middle}.{low}", 128 + high)
}

fn dev_command() -> String {
    format!("synod dev --port {} --admin-port {}", free_port(), free_port())
}

/// Returns the process, and the client URL that it prints.
fn start_dev(dir: &Path, line: &str) -> (Process, String) {
    let process = Process::start(dir, &format!("{line} -o json"));
    let ready: Value = until(line, || serde_json::from_str(&process.read("stdout")).ok());
    (process, ready["client_url"].as_str().expect("a URL").to_owned())
}

#[test]
fn dev_keeps_its_keys_after_a_kill_and_a_move() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    // A first start was killed, and has left partial files.
    for part in ["synod-data/certificates", "synod-data/data/making"] {
        fs::create_dir_all(dir.join(part)).expect("created");
    }
    for part in ["synod-data/synod-dev", "synod-data/certificates/node.key"] {
        fs::write(dir.join(part), "").expect("written");
    }
    let (node, url) = start_dev(dir, &dev_command());
    etcdctl_with_retry(&url, &["put", "hello", "world"]);
    assert_fails(dir, &dev_command(), 1, "another `synod dev` is using synod-data");
    drop(node);
    run(dir, "synod disk check synod-data", 0);
    assert_fails(
        dir,
        &format!("{} --data-dir synod-data/data", dev_command()),
        1,
        "give its parent",
    );

    fs::rename(dir.join("synod-data"), dir.join("moved")).expect("moved");
    let (_node, url) = start_dev(dir, &format!("{} --data-dir moved", dev_command()));
    assert_eq!(etcdctl_with_retry(&url, &["get", "hello"]), "hello\nworld\n");
    until("the new port is advertised", || {
        etcdctl_with_retry(&url, &["member", "list"])
            .contains(&url)
            .then_some(())
    });
}

#[test]
fn a_refused_start_says_what_to_do_and_writes_nothing() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    fs::create_dir_all(dir.join("other/journal")).expect("created");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("bound");
    for (flags, code, part) in [
        (
            format!("--set listen.clients={address}").as_str(),
            1,
            "choose another --port",
        ),
        (
            &format!("--set listen.http={address}"),
            1,
            "choose another --admin-port",
        ),
        ("--data-dir .", 1, "is not empty (it has \"other\")"),
        ("--data-dir=~/x", 1, "begins with ~"),
        ("--data-dir other", 1, "the data of another node"),
        ("--set data_dir=other", 2, "cannot change data_dir"),
    ] {
        assert_fails(dir, &format!("{} {flags}", dev_command()), code, part);
    }
    assert_fails(dir, "synod start", 2, "synod dev");
    assert_fails(dir, "synod start --bootstrap --data-dir new", 2, "synod init");
    assert_fails(dir, "synod start --set cluster=shop", 2, "data_dir is missing");
    for unchanged in [dir, &dir.join("other")] {
        assert_eq!(fs::read_dir(unchanged).expect("a directory").count(), 1);
    }
}

#[test]
fn the_printed_commands_bootstrap_restart_and_replace_a_lost_disk() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let host = private_host();
    let init =
        format!("synod init shop --base-port 9700 --survive region --node {host},us --node {host},eu --node {host},ap");
    let report = run_json(dir, &init, 0);
    assert_fails(dir, &init, 1, "nothing is overwritten");
    let field = |index: usize, name: &str| report["nodes"][index][name].as_str().expect(name);
    let start = |index| Process::start(dir, field(index, "command"));
    let assert_has_key = |index| {
        assert_eq!(
            etcdctl_with_retry(field(index, "client_endpoint"), &["get", "k"]),
            "k\nv\n"
        )
    };
    let [_first, _second, third] = [0, 1, 2].map(start);
    let admin = field(0, "admin_endpoint");
    run(
        dir,
        &format!("synod bootstrap --endpoints {admin} --token-file shop/admin.token"),
        0,
    );
    etcdctl_with_retry(field(2, "client_endpoint"), &["put", "k", "v"]);

    let log_level = format!("synod log-level info --endpoints {}", field(2, "admin_endpoint"));
    assert_fails(dir, &log_level, 1, "admin token");
    run(dir, &format!("{log_level} --token-file shop/admin.token"), 0);

    drop(third);
    let third = start(2);
    (0..3).for_each(assert_has_key);
    drop(third);
    let data = dir.join("shop/n3/data");
    fs::remove_dir_all(&data).expect("removed");
    let _third = start(2);
    assert_has_key(2);
    assert!(data.join("join.toml").exists(), "the node has a new identity");
}

#[test]
fn settings_check_finds_invalid_values_and_wrong_certificates() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    for name in ["shop", "second"] {
        run(
            dir,
            &format!("synod init shop --node localhost,us --node localhost,eu --dir {name}"),
            0,
        );
    }
    let check = "synod settings check shop/n1/synod.toml";
    assert_eq!(run_json(dir, check, 0)["valid"], true);
    for (flags, key) in [
        ("--set log.format=xml", "log.format"),
        ("--set listen.keyspaces=orders=0.0.0.0:7480", "listen.keyspaces"),
        ("--set data_dir=~/synod", "data_dir"),
        ("--node n2", "certificates"),
        ("--set certificates.ca_file=second/ca/ca.pem", "certificates"),
        (
            "--set certificates.key_file=shop/n2/certificates/node.key",
            "certificates",
        ),
        ("--set http_tls.cert_file=none --set http_tls.key_file=none", "http_tls"),
    ] {
        let report = run_json(dir, &format!("{check} {flags}"), 1);
        assert_eq!(report["faults"][0]["key"], key, "{flags}: {report}");
    }
    run(dir, &format!("{check} --node n2 --skip-certificates"), 0);
    assert_fails(dir, "synod settings check none.toml", 2, "none.toml");
    for (setting, count) in [
        ("audit.file=shop/n1/data/audit", 0),
        ("audit.file=none/audit", 1),
        ("audit.file=shop", 1),
        ("data_dir=./~/synod", 1),
    ] {
        let report = run_json(dir, &format!("{check} --set {setting}"), 0);
        assert_eq!(report["warnings"].as_array().map(Vec::len), Some(count), "{report}");
    }
    let edit = |file: &str, from: &str, to: &str| {
        let path = dir.join("shop/n1").join(file);
        fs::write(&path, fs::read_to_string(&path).expect("text").replacen(from, to, 1)).expect("written");
    };
    edit("certificates/ca.pem", "-", "\u{feff}-");
    run(dir, check, 0);
    edit("synod.toml", "cluster = ", "cluster =\u{a0}");
    assert_fails(dir, check, 1, "U+00A0");
    assert!(!dir.join("shop/n1/data").exists());
}
