//! Output that cannot be written: to a full disk, or to a pipe without a reader.

use std::fs::File;
use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::support::{Cluster, TIMEOUT, put, synod_command};

fn full_device() -> Stdio {
    File::create("/dev/full").expect("Linux has it").into()
}

fn closed_pipe() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unwritable_output_fails_a_command_but_not_a_node() {
    let cluster = Cluster::prepare(1, "majority");
    let member = &cluster.members[0];
    let command = |line: &str| {
        let mut command = synod_command();
        command.args(line.split(' ')).current_dir(cluster.directory.path());
        command.env("SYNOD_ENDPOINTS", format!("127.0.0.1:{}", member.http));
        command
    };
    for (log, more) in [(full_device(), " --bootstrap"), (closed_pipe(), "")] {
        let mut node = command(&format!("start --settings n1.toml --exit-with-stdin{more}"));
        let mut node = node.stdin(Stdio::piped()).stderr(log).spawn().expect("it starts");
        let begin = Instant::now();
        while !member.status().await.is_some_and(|status| status.has_healthy_leader()) {
            let ended = node.try_wait().expect("a child");
            assert!(ended.is_none() && begin.elapsed() < TIMEOUT, "{ended:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let mut client = member.client().await.expect("it listens");
        client.put(put("k", "v")).await.expect("written");
        for line in [
            "status",
            "member list -o json",
            "keyspace list",
            "quorum show",
            "--help",
        ] {
            let output = command(line).stdout(full_device()).output().expect("it runs");
            let text = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(1), "{line}: {text}");
            assert!(text.contains("its result could not be written"), "{line}: {text}");
            // A reader such as `head` closes the pipe on purpose, so that is not an error.
            let output = command(line).stdout(closed_pipe()).output().expect("it runs");
            assert!(
                output.status.success() && output.stderr.is_empty(),
                "{line}: {output:?}"
            );
        }
        drop(node.stdin.take());
        assert!(node.wait().expect("it ends").success());
    }
    for (line, code) in [
        ("start --settings nowhere.toml", 2),
        ("snapshot status nowhere", 1),
        ("nothing", 2),
    ] {
        for place in [full_device, closed_pipe] {
            let ended = command(line).stdout(place()).stderr(place()).status();
            assert_eq!(ended.expect("it runs").code(), Some(code), "{line}");
        }
    }
}
