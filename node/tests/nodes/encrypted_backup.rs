//! Encrypted archives and backup files of a real node, checked with the program `age`.

use std::path::{Path, PathBuf};
use std::process::Command;

use status::BackupStatus;

use crate::support::admin::{run_failing, run_ok};
use crate::support::{Cluster, put, synod_command};

const MARKER: &str = "confidential-4711";

/// A cluster of one node, with the private keys `old.key` and `new.key` in its directory.
struct Node(Cluster);

impl Node {
    /// Returns the node, which is not started yet, and the two public keys.
    async fn prepare() -> (Node, String, String) {
        let node = Node(Cluster::prepare_with(
            1,
            "majority",
            &[],
            "[backup]\ninterval = \"100ms\"\n",
        ));
        let old = node.run("backup keygen --out old.key").await;
        let new = node.run("backup keygen --out new.key").await;
        (node, old.trim().to_owned(), new.trim().to_owned())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.directory.path().join(name)
    }

    async fn restart(&mut self, recipients: &str) {
        let url = format!("file://{}", self.path("archive").display());
        let member = &mut self.0.members[0];
        let is_new = !member.is_running();
        if !is_new {
            member.kill();
        }
        member.environment = vec![
            ("SYNOD_BACKUP_URL".to_owned(), url),
            ("SYNOD_BACKUP_RECIPIENTS".to_owned(), recipients.to_owned()),
        ];
        member.start(is_new);
        self.0.leader().await;
    }

    async fn run(&self, line: &str) -> String {
        run_ok(&self.0, &line.split(' ').collect::<Vec<_>>()).await
    }

    async fn assert_refused(&self, line: &str, words: &str) {
        let text = run_failing(&self.0, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(text.contains(words), "{text}");
    }

    /// Writes the marker, and returns the revision.
    async fn write(&self) -> i64 {
        let write = async || {
            self.0.members[0]
                .client()
                .await?
                .put(put(MARKER, MARKER))
                .await
                .ok()?
                .into_inner()
                .header
        };
        self.0.until("a put succeeds", write).await.revision
    }

    async fn await_backup(&self, condition: impl Fn(&BackupStatus) -> bool) {
        let check = async || self.0.members[0].status().await?.backup.filter(&condition);
        self.0.until("the backup has the expected status", check).await;
    }

    async fn write_and_archive(&self) {
        let revision = self.write().await;
        self.await_backup(|backup| backup.archived_revision >= revision).await;
    }

    /// Waits until the archive has this many bases, and returns the newest.
    async fn await_base(&self, count: usize) -> PathBuf {
        let find = async || {
            let all = files(&self.path("archive")).into_iter();
            all.filter(|file| file.extension().is_some_and(|end| end == "snap"))
                .nth(count - 1)
        };
        self.0.until("a base is uploaded", find).await
    }

    fn decrypt_with_age(&self, key: &str, file: &Path) -> Vec<u8> {
        let output = Command::new("age")
            .args(["--decrypt", "--identity"])
            .arg(self.path(key))
            .arg(file)
            .output();
        let output = output.expect("`./dev test` installs age");
        assert!(output.status.success(), "{}: {output:?}", file.display());
        output.stdout
    }
}

/// Returns the files below `path`, in order.
fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(path) else {
        return vec![path.to_owned()];
    };
    let mut found: Vec<_> = entries.flatten().flat_map(|entry| files(&entry.path())).collect();
    found.sort();
    found
}

fn has_marker(bytes: &[u8]) -> bool {
    String::from_utf8_lossy(bytes).contains(MARKER)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_archive_never_gets_plaintext_and_its_key_can_be_rotated() {
    let (mut node, old, new) = Node::prepare().await;
    node.restart(&old).await;
    node.await_base(1).await;
    node.write_and_archive().await;
    node.restart("").await;
    node.write().await;
    node.await_backup(|backup| {
        backup
            .error
            .as_ref()
            .is_some_and(|error| error.contains("backup.recipients"))
    })
    .await;
    node.restart(&format!("{old},{new}")).await;
    assert!(has_marker(&node.decrypt_with_age("new.key", &node.await_base(2).await)));
    node.write_and_archive().await;

    let restore = "backup restore default --keyspace rescued";
    node.assert_refused(restore, "--identity").await;
    node.assert_refused(&format!("{restore} --revision 2 --identity new.key"), &old[..16])
        .await;
    assert!(!node.run("keyspace list").await.contains("rescued"));
    node.run("backup list").await;
    node.run("backup verify --identity old.key").await;
    node.run(&format!("{restore} --identity new.key")).await;

    node.0.members[0].kill();
    for file in files(&node.path("archive")) {
        assert!(
            !has_marker(&std::fs::read(&file).expect("a file")),
            "{}",
            file.display()
        );
        if file.extension().is_some_and(|end| end == "seg" || end == "snap") {
            assert!(node.decrypt_with_age("old.key", &file).starts_with(b"synod s"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_keyspace_gets_a_base_when_encryption_is_enabled_or_disabled() {
    let (mut node, key, _) = Node::prepare().await;
    node.restart("").await;
    node.write_and_archive().await;
    node.restart(&key).await;
    assert!(has_marker(&node.decrypt_with_age("old.key", &node.await_base(2).await)));
    node.restart("none").await;
    assert!(has_marker(&std::fs::read(node.await_base(3).await).expect("a file")));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_snapshot_command_handles_an_encrypted_file() {
    let (mut node, key, _) = Node::prepare().await;
    node.assert_refused("backup keygen --out old.key", "exists").await;
    node.restart("").await;
    node.write().await;
    let client_port = format!("--endpoints 127.0.0.1:{}", node.0.members[0].clients);
    let url = format!("file://{}", node.path("b.snap").display());
    for (name, target, source) in [
        ("a.snap", "a.snap", &*client_port),
        ("b.snap", &url, "--keyspace default"),
    ] {
        let saved = node
            .run(&format!("snapshot save {target} {source} --recipient {key}"))
            .await;
        assert!(has_marker(&node.decrypt_with_age("old.key", &node.path(name))));
        assert_eq!(
            node.run(&format!("snapshot status {target} --identity old.key")).await,
            saved
        );
    }
    for command in [
        "snapshot restore a.snap --keyspace rescued",
        "snapshot convert a.snap a.db --to etcd",
    ] {
        node.assert_refused(&format!("{command} --identity new.key"), &key[..16])
            .await;
        node.run(&format!("{command} --identity new.key --identity old.key"))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_removes_the_temporary_files_of_a_command() {
    let (mut node, key, _) = Node::prepare().await;
    node.restart(&key).await;
    let descriptor = node.await_base(1).await.with_extension("descriptor");
    node.0.members[0].kill();
    // A pipe without a writer blocks each command in its replay.
    std::fs::remove_file(&descriptor).expect("a descriptor");
    let descriptor = descriptor.with_file_name("../keyspace.json");
    std::fs::remove_file(&descriptor).expect("a descriptor");
    assert!(
        Command::new("mkfifo")
            .arg(descriptor)
            .status()
            .expect("mkfifo")
            .success()
    );
    let work = tempfile::tempdir().expect("a directory");
    let leftover = || std::fs::read_dir(work.path()).expect("a directory").next();
    for line in ["backup restore default --out plain.snap", "backup verify --work-dir ."] {
        let mut command = tokio::process::Command::from(synod_command())
            .args(line.split(' '))
            .arg(format!("--url=file://{}", node.path("archive").display()))
            .env("SYNOD_BACKUP_IDENTITY_FILE", node.path("old.key"))
            .env("SYNOD_ENDPOINTS", format!("127.0.0.1:{}", node.0.members[0].http))
            .current_dir(work.path())
            .kill_on_drop(true)
            .spawn()
            .expect("a process");
        let _ = node.0.until("a temporary file appears", async || leftover()).await;
        let pid = command.id().expect("a running process").to_string();
        Command::new("kill").args(["-s", "TERM", &pid]).status().expect("kill");
        assert_eq!(command.wait().await.expect("an exit").code(), Some(143), "{line}");
        assert!(leftover().is_none(), "{line}");
    }
}
