//! The commands that `backup restore --all` prints for the keyspaces that it leaves out restore the right state.

use std::fs;
use std::time::Duration;

use archive::Timestamp;
use serde_json::Value;

use super::{ACCEPT, Node, directories};
use crate::support::admin::synod;

impl Node {
    /// Returns a time after all earlier changes, and at least a second before the next.
    async fn idle_time(&self) -> String {
        self.await_archived("default", "cluster", 1).await;
        let time = Timestamp(Timestamp::now().0 + 1500);
        tokio::time::sleep(Duration::from_secs(3)).await;
        time.to_string().replace(' ', "T")
    }

    /// Runs `backup restore --all`, and returns the command that it prints for `orders`.
    async fn printed_command(&self, options: &str) -> String {
        let line = format!("backup restore --all --out all {options}");
        self.run_until_it_succeeds(&line).await;
        let text = self.run(&line).await;
        let start = text.find("backup restore orders").expect(&text);
        text[start..].lines().next().expect("a line").to_owned()
    }

    async fn restored_revision(&self, command: &str) -> Value {
        let words: Vec<_> = command.split(' ').chain(["-o", "json"]).collect();
        let output = synod(&self.cluster, &words).await;
        assert!(output.status.success(), "{command}: {output:?}");
        serde_json::from_slice::<Value>(&output.stdout).expect("JSON")["revision"].take()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_keyspace_gets_no_later_write_and_no_other_history() {
    let node = Node::start(true).await;
    let own = node.url("own");
    let create = format!("keyspace create orders --home region-1 --regions region-1 --backup-url {own} {ACCEPT}");
    node.run(&create).await;
    let revision = node.write("before").await;
    node.await_archived("orders", "own", revision).await;
    let at = node.idle_time().await;
    node.run("keyspace create later --home region-1").await;

    // Another history of the same keyspace, which comes first in a listing.
    let history = directories(&node.archives.path().join("own"), "orders").remove(0);
    let cluster = history.parent().expect("a parent").display().to_string();
    let (prefix, id) = cluster.split_at(cluster.len() - 16);
    let other = format!("{prefix}{:016x}/{}", 1, history.file_name().expect("a name").display());
    fs::create_dir_all(&other).expect("created");
    fs::copy(history.join("keyspace.json"), format!("{other}/keyspace.json")).expect("copied");

    let command = node.printed_command(&format!("--at {at} --cluster {id}")).await;
    assert!(command.contains(&format!("--cluster {id}")), "{command}");
    node.await_archived("orders", "own", node.write("after").await).await;
    assert_eq!(node.restored_revision(&command).await, revision);

    // The keyspace's own URL knows of a recovery, which the running cluster has not continued.
    fs::create_dir(format!("{other}/chain")).expect("created");
    fs::write(format!("{other}/chain/replaces-{id}"), "").expect("written");
    let command = node.printed_command(&format!("--at {at}")).await;
    let command = command.replace("orders.snap", "again.snap");
    assert_eq!(node.restored_revision(&command).await, revision);

    // A cluster that does not reach a member may be the lost side, so a command without --cluster is not enough.
    let port = testkit::free_port();
    node.run(&format!("member add n2 --region region-2 --address 127.0.0.1:{port}"))
        .await;
    let output = synod(
        &node.cluster,
        &["backup", "restore", "--all", "--out", "all", "--at", &at],
    )
    .await;
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && text.contains(&format!("add --cluster {id}")),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_keyspace_is_restored_from_the_previous_url() {
    let mut node = Node::start(true).await;
    node.run("keyspace create orders --home region-1").await;
    let revision = node.write("first").await;
    node.await_archived("orders", "cluster", revision).await;
    node.run("keyspace delete orders").await;
    let at = node.idle_time().await;
    let (new, previous) = (node.url("new"), node.url("cluster"));
    node.cluster.members[0].stop();
    node.cluster.members[0].set(&format!("backup.url={new}"));
    node.cluster.members[0].start(false);
    node.await_archived("default", "new", 1).await;

    let command = node
        .printed_command(&format!("--at {at} --previous-url {previous}"))
        .await;
    assert_eq!(node.restored_revision(&command).await, revision);
}
