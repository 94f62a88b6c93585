//! Checks what clients can write and read, and what the backup restores.

use std::fs;
use std::time::Instant;

use anyhow::Context;
use futures_util::future::join_all;
use status::KeyspaceStatus;

use super::{CheckError, CheckResult, HEALTHY, expect, mismatch};
use crate::faults::DrillError;
use crate::key_history::Violation;
use crate::lifetime::Lifetime;
use crate::lifetime::advice::DISTURBANCE_TIMEOUT;
use crate::lifetime::connector::APPLICATION;
use crate::lifetime::deployment::BACKUP_INTERVAL;
use crate::wire::Connection;

const STATUS_AGREES: &str = "synod status --check agrees with what clients see";
const BACKUP_RESTORES: &str = "the backup restores what clients have read";

impl Lifetime {
    /// Writes to a keyspace at a node.
    pub(super) async fn write_at(&self, name: &str, node: u64) -> anyhow::Result<()> {
        if let Some(running) = self.writers.get(name) {
            return running
                .writer
                .write(&running.writer.connect(node).await?)
                .await
                .map(drop);
        }
        // The workload's history allows no other keys, so this takes a lease instead.
        let channel = self.deployment.connector.share(node, name, Some(APPLICATION)).await?;
        let lease = Connection::new(node, channel).grant(0, 1).await;
        lease
            .map(drop)
            .map_err(|status| anyhow::anyhow!("{}", status.message()))
    }

    /// Reads and checks all keys at a node. Returns their revision and their number.
    pub(super) async fn read_at(&self, name: &str, node: u64) -> CheckResult<(i64, usize)> {
        let writer = &self.writers[name].writer;
        let read = async { writer.read(&writer.connect(node).await?).await }.await;
        read.map_err(|error| mismatch(STATUS_AGREES, format!("cannot read {name} at n{node}: {error:#}")))
    }

    /// Checks that every replica serves clients, and that one of each keyspace has the right keys.
    pub(super) async fn check_clients(&self) -> CheckResult {
        for name in self.intent.keyspace_names(false) {
            let replicas = self.intent.replicas(&name);
            if self.writers.contains_key(&name) {
                let node = *self.sampler().pick(&replicas);
                self.read_at(&name, node).await?;
            }
            for node in replicas {
                let written = self.write_at(&name, node).await;
                let text = |error| format!("cannot write to {name} at n{node}: {error:#}");
                written.map_err(|error| mismatch(STATUS_AGREES, text(error)))?;
            }
        }
        Ok(())
    }

    /// During a failure: checks that `synod status --check` passes just if every keyspace accepts a write at some
    /// node. Returns whether they do.
    pub(in crate::lifetime) async fn check_agreement(&self) -> CheckResult<bool> {
        let status = self.query("status --check").await?;
        let nodes = self.deployment.running();
        let names = self.intent.keyspace_names(false);
        let stopped = join_all(names.iter().map(async |name| {
            let writes = join_all(nodes.iter().map(|node| self.write_at(name, *node))).await;
            writes.iter().all(Result::is_err).then_some(name)
        }));
        let stopped = Vec::from_iter(stopped.await.into_iter().flatten());
        expect(status.is_success() == stopped.is_empty(), STATUS_AGREES, || {
            format!(
                "clients cannot write to {stopped:?}, and the check says: {}",
                status.describe()
            )
        })?;
        Ok(stopped.is_empty())
    }

    /// Checks that a damaged replica is repaired, and then removes its old state, as the manual says.
    pub(super) async fn check_repair(&mut self, keyspaces: &[KeyspaceStatus]) -> CheckResult {
        let Some((name, node)) = self.damaged.clone() else {
            return Ok(());
        };
        self.check_replicas(&name).await?;
        self.read_at(&name, node).await?;
        for keyspace in keyspaces.iter().filter(|keyspace| keyspace.name == name) {
            let directory = self.deployment.replica_directory(node, keyspace.number);
            if fs::remove_dir_all(directory.join("state.diverged")).is_ok() {
                self.counters.count_fault("replica repaired");
            }
        }
        self.writers[&name].writer.ledger().restorable_from = None;
        self.damaged = None;
        Ok(())
    }

    /// Checks that the replicas of a keyspace that are not lost have the same data.
    pub(in crate::lifetime) async fn check_replicas(&self, name: &str) -> CheckResult {
        let reply = self.query(&format!("keyspace compare {name} --wait 20s")).await?;
        expect(reply.is_success(), HEALTHY, || {
            format!("synod keyspace compare: {}", reply.json()["text"])
        })
    }

    /// Returns the flags that select the present log of a keyspace in the archive.
    pub(in crate::lifetime) async fn archive_flags(&self, name: &str) -> CheckResult<String> {
        let keyspaces = self.list_keyspaces().await?;
        let id = keyspaces.iter().find(|it| it.name == name).and_then(|it| it.id);
        let id = id.ok_or_else(|| mismatch(HEALTHY, format!("{name} is not listed with an ID")))?;
        Ok(format!("--id {id:016x}"))
    }

    /// Reads a keyspace, and checks that the archive soon restores that revision with as many keys.
    pub(in crate::lifetime) async fn check_backup(&self, name: &str) -> CheckResult {
        let node = *self.sampler().pick(&self.intent.replicas(name));
        let (revision, keys) = self.read_at(name, node).await?;
        let (file, flags) = ("check.snap", self.archive_flags(name).await?);
        let (line, begun) = (
            format!("backup restore {name} {flags} --revision {revision} --out {file}"),
            Instant::now(),
        );
        let restored = loop {
            tokio::time::sleep(BACKUP_INTERVAL).await;
            let reply = self.query(&line).await?;
            if reply.is_success() {
                break reply.json();
            }
            let is_early = begun.elapsed() < DISTURBANCE_TIMEOUT;
            expect(is_early, BACKUP_RESTORES, || {
                format!("synod {line}: {}", reply.describe())
            })?;
        };
        let removed = fs::remove_file(self.deployment.directory.join(file));
        removed
            .context("cannot remove a restored file")
            .map_err(DrillError::from)?;
        if restored["keys"] != keys || restored["revision"] != revision {
            let text = format!("{name} had {keys} keys at revision {revision}, and the archive has {restored}");
            return Err(CheckError::Fatal(Violation::new(BACKUP_RESTORES, text).into()));
        }
        self.writers[name]
            .writer
            .ledger()
            .restorable_from
            .get_or_insert(revision);
        Ok(())
    }
}
