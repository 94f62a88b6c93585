//! `list`, `verify` and `drill` account for every keyspace, at its current URL.

use std::fs;
use std::os::unix::fs::FileExt;

use super::{ACCEPT, Node, directories};
use crate::support::admin::{run_failing, synod};
use crate::support::synod_command;

const DRILL_GAUGE: &str = "synod_backup_drill_success_timestamp_seconds";

impl Node {
    async fn with_orders() -> Node {
        let node = Node::start(true).await;
        node.run("keyspace create orders --home region-1").await;
        // The command waits for the first bases.
        assert!(node.run("backup verify").await.contains("/orders-"));
        node.await_archived("orders", "cluster", node.write("old").await).await;
        node.await_archived("default", "cluster", 1).await;
        node
    }

    async fn assert_fails(&self, line: &str, reason: &str) {
        let text = run_failing(&self.cluster, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(text.contains(reason), "{text}");
    }

    /// Runs a command that must succeed, and returns its standard error.
    async fn warnings(&self, line: &str) -> String {
        let output = synod(&self.cluster, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Checks the archives of a stopped cluster whose `orders` has moved to `own`, and destroys that of `default`.
    pub(super) async fn assert_move_is_reported_without_cluster(&self) {
        let (url, own) = (self.url("cluster"), self.url("own"));
        let list = format!("backup list --url {url}");
        let restore = |file| format!("backup restore orders --latest --out {file} --url {url}");
        let moved = format!("orders is now archived to {own}");
        let text = self.run(&list).await;
        assert!(text.contains(&moved) && text.contains(&format!(" at {own}")), "{text}");
        let text = self.warnings(&restore("earlier")).await;
        assert!(text.contains(&moved), "{text}");
        let into_new = format!("backup restore orders --keyspace orders --url {url} --backup none {ACCEPT}");
        let new = Node::start(true).await;
        let text = new.warnings(&into_new).await;
        assert!(text.contains(&moved), "{text}");
        // This archive ends before the placement, which only the catalogue has.
        assert_eq!(new.placement("orders").await[0], serde_json::json!(["region-1"]));
        fs::remove_dir_all(directories(&self.archives.path().join("own"), "orders").remove(0)).expect("removed");
        self.assert_fails(&list, "orders HAS NOTHING TO RESTORE").await;

        let assert_unknown = async |file| {
            let text = self.warnings(&restore(file)).await;
            assert!(
                text.contains("cannot tell whether orders has a newer archive"),
                "{text}"
            );
            let text = self.warnings(&list).await;
            assert!(text.contains("may lack keyspaces"), "{text}");
        };
        let default = directories(&self.archives.path().join("cluster"), "default").remove(0);
        let base = fs::read_dir(default.join("bases")).expect("a directory").flatten();
        let bases: Vec<_> = base
            .map(|base| fs::File::create(base.path()).expect("truncated"))
            .collect();
        assert_unknown("damaged").await;
        for base in bases {
            base.set_len(65 << 20).expect("extended");
        }
        assert!(self.warnings(&list).await.contains("too large"));
        fs::remove_dir_all(default).expect("removed");
        assert_unknown("missing").await;
    }

    async fn last_drill(&self) -> u64 {
        let read = async || {
            let page = self.cluster.members[0].get("/keyspaces/orders/metrics").await?;
            let value = page.lines().find_map(|line| line.strip_prefix(DRILL_GAUGE))?;
            value.trim().parse().ok().filter(|time| *time > 0)
        };
        self.cluster.until("a drill is recorded", read).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_archive_does_not_count_for_a_keyspace_with_a_new_url() {
    let mut node = Node::with_orders().await;
    node.await_gauge(DRILL_GAUGE, 0).await;
    assert!(node.run("backup drill").await.contains("orders: ok"));
    let recorded = node.last_drill().await;
    node.cluster.members[0].kill();
    node.cluster.members[0].start(false);
    node.write("restarted").await;
    node.cluster.leader().await;
    assert_eq!(node.last_drill().await, recorded);

    // A file in place of the directory makes every upload fail.
    let (blocker, own) = (node.archives.path().join("blocked"), node.url("blocked"));
    fs::write(&blocker, "").expect("written");
    let place = format!("keyspace place orders --regions region-1 {ACCEPT}");
    node.run(&format!("{place} --backup-url {own}")).await;
    node.await_gauge(DRILL_GAUGE, 0).await;
    for line in ["list", "verify", "verify orders", "drill", "restore orders --out file"] {
        let mut command = synod_command();
        command.arg("backup").args(line.split(' '));
        command.current_dir(node.cluster.directory.path());
        command.env("SYNOD_ENDPOINTS", format!("127.0.0.1:{}", node.cluster.members[0].http));
        // A node's pod has this variable.
        let output = command
            .env("SYNOD_BACKUP_URL", node.url("cluster"))
            .output()
            .expect("it runs");
        assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
        assert!(format!("{output:?}").contains("blocked"), "{line}: {output:?}");
    }
    node.run("backup verify --skip orders").await;
    node.run(&format!(
        "backup restore orders --out file --url {}",
        node.url("cluster")
    ))
    .await;

    node.run(&format!("{place} --backup none")).await;
    assert!(node.run("backup drill").await.contains("orders: skipped"));
    node.assert_fails("backup verify orders", "orders IS NOT ARCHIVED")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_catalogue_says_which_keyspaces_must_be_restorable() {
    let mut node = Node::with_orders().await;
    node.cluster.members[0].stop();
    let (archive, url) = (node.archives.path().join("cluster"), node.url("cluster"));
    let (verify, hidden) = (
        format!("backup verify --url {url}"),
        node.archives.path().join("hidden"),
    );
    node.run(&verify).await;
    for line in ["list", "restore orders --out file"] {
        let text = node.warnings(&format!("backup {line} --url {url}")).await;
        assert!(!text.contains("warning"), "{text}");
    }
    for name in ["default", "orders"] {
        let directory = directories(&archive, name).remove(0);
        fs::rename(&directory, &hidden).expect("moved");
        node.assert_fails(&verify, &format!("{name} HAS NOTHING TO RESTORE"))
            .await;
        fs::rename(&hidden, &directory).expect("moved");
    }
    let orders = directories(&archive, "orders").remove(0);
    fs::rename(orders.join("keyspace.json"), &hidden).expect("moved");
    node.run(&format!("{verify} orders")).await;
    for file in fs::read_dir(orders.join("bases")).expect("a directory").flatten() {
        if file.path().extension().is_some_and(|end| end == "descriptor") {
            fs::remove_file(file.path()).expect("removed");
        }
    }
    node.assert_fails(&format!("backup list --url {url}"), "orders CANNOT BE RESTORED")
        .await;
    fs::remove_dir_all(&orders).expect("removed");
    fs::create_dir(&orders).expect("created");
    fs::rename(&hidden, orders.join("keyspace.json")).expect("moved");
    node.assert_fails(&format!("{verify} orders"), "orders HAS NOTHING TO RESTORE")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_missing_base_is_reported_although_another_is_usable() {
    let mut node = Node::with_orders().await;
    // A new key causes a second base.
    let key = node.run("backup keygen --out key").await.trim().to_owned();
    node.cluster.members[0].stop();
    node.cluster.members[0]
        .environment
        .push(("SYNOD_BACKUP_RECIPIENTS".to_owned(), key));
    node.cluster.members[0].start(false);
    let find_bases = async |name: &str| {
        let directory = directories(&node.archives.path().join("cluster"), name).pop()?;
        let files = fs::read_dir(directory.join("bases"))
            .ok()?
            .flatten()
            .map(|file| file.path());
        let bases: Vec<_> = files
            .filter(|file| file.extension().is_some_and(|end| end == "snap"))
            .collect();
        (bases.len() > 1).then_some(bases)
    };
    node.cluster
        .until("default has two bases", async || find_bases("default").await)
        .await;
    let mut bases = node
        .cluster
        .until("orders has two bases", async || find_bases("orders").await)
        .await;
    bases.sort();
    node.await_archived("orders", "cluster", node.write("new").await).await;
    let intact = fs::read(&bases[1]).expect("a base");
    // With its size unchanged and without its checksum, the node does not repair the encrypted base.
    let history = bases[1].ancestors().nth(2).expect("a directory");
    fs::rename(history.join("checksums"), node.archives.path().join("checksums")).expect("moved");
    let file = fs::File::options().write(true).open(&bases[1]).expect("a base");
    let last = intact.len() - 1;
    file.write_all_at(&[!intact[last]], last as u64).expect("damaged");
    node.assert_fails("backup drill orders --identity key", "only while older objects remain")
        .await;
    node.cluster.members[0].stop();
    fs::write(&bases[1], intact).expect("repaired");

    let url = node.url("cluster");
    let text = node.warnings(&format!("backup list --url {url}")).await;
    assert!(text.contains("--identity"), "{text}");
    let verify = format!("backup verify orders --identity key --url {url}");
    node.run(&verify).await;
    fs::remove_file(&bases[0]).expect("removed");
    assert!(node.run(&verify).await.contains("without a base"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_base_is_not_listed_as_restorable() {
    let mut node = Node::with_orders().await;
    node.cluster.members[0].stop();
    let orders = directories(&node.archives.path().join("cluster"), "orders").remove(0);
    for base in fs::read_dir(orders.join("bases")).expect("a directory").flatten() {
        fs::write(base.path(), "truncated").expect("written");
    }
    let list = format!("backup list --url {}", node.url("cluster"));
    node.assert_fails(&list, "orders HAS NOTHING TO RESTORE").await;
}
