//! Checks which history a restore selects after a recovery was abandoned.

use std::fs;

use anyhow::Context;
use serde_json::Value;
use tokio::time::sleep;

use super::{CheckError, CheckResult, HEALTHY, expect, mismatch};
use crate::faults::DrillError;
use crate::key_history::Violation;
use crate::lifetime::Lifetime;
use crate::lifetime::deployment::BACKUP_INTERVAL;

const RESTORES_CONTINUED: &str = "a restore returns the history that was continued, or refuses to choose";

/// How many intervals of the backup an attempt waits for a write to be archived.
const ARCHIVE_INTERVALS: usize = 8;

impl Lifetime {
    /// Returns the ID under which the running nodes archive, once `default` can be restored from it.
    pub(in crate::lifetime) async fn check_history_id(&self) -> CheckResult<String> {
        let histories: Vec<Value> = self.fetch("backup list default").await?;
        let current = histories
            .iter()
            .find(|it| it["lag_seconds"].is_number() && it["windows"][0].is_object());
        let id = current.and_then(|it| it["cluster_id"].as_str()).map(str::to_owned);
        id.ok_or_else(|| mismatch(HEALTHY, "default is not archived".to_owned()))
    }

    /// Runs a recovery that the models do not follow. Returns the ID that replaces the `original` one in the archive.
    pub(in crate::lifetime) async fn check_new_history(&self, recovery: &str, original: &str) -> CheckResult<String> {
        let reply = self.query(recovery).await?;
        expect(reply.is_success(), HEALTHY, || {
            format!("synod {recovery}: {}", reply.describe())
        })?;

        let id = self.check_history_id().await?;
        expect(id != original, HEALTHY, || "the recovery has no history".to_owned())?;
        Ok(id)
    }

    /// Writes a key, and checks that a restore with these `flags` soon returns it from the `continued` history. The
    /// writers must be paused.
    pub(in crate::lifetime) async fn check_newest_write(
        &self,
        name: &str,
        flags: &str,
        continued: &str,
    ) -> CheckResult {
        let node = *self.sampler().pick(&self.intent.replicas(name));
        let written = self.write_at(name, node).await;
        written.map_err(|error| mismatch(HEALTHY, format!("cannot write to {name} at n{node}: {error:#}")))?;
        let (revision, keys) = self.read_at(name, node).await?;

        let (file, id) = ("newest.snap", self.archive_flags(name).await?);
        let line = format!("backup restore {name} {id} --latest --out {file} {flags}");
        let mut restored = Value::Null;
        for _ in 0..ARCHIVE_INTERVALS {
            sleep(BACKUP_INTERVAL).await;
            let reply = self.query(&line).await?;
            expect(reply.is_success(), RESTORES_CONTINUED, || {
                format!("synod {line}: {}", reply.describe())
            })?;
            let removed = fs::remove_file(self.deployment.directory.join(file)).context("no restored file");
            removed.map_err(DrillError::from)?;

            restored = reply.json();
            if restored["archive_cluster_id"] != continued {
                return Err(violation(format!(
                    "synod {line} returns {restored}, instead of {continued}"
                )));
            }
            if restored["revision"] == revision && restored["keys"] == keys {
                self.log(&format!("  synod {line}: returns the newest write"));
                return Ok(());
            }
        }
        let text = format!("{name} has {keys} keys at revision {revision}, and the archive ends with {restored}");
        Err(mismatch(RESTORES_CONTINUED, text))
    }

    /// Checks that a restore which reaches no node is refused, and names the `continued` history as a choice.
    pub(in crate::lifetime) async fn check_refusal_to_choose(&self, flags: &str, continued: &str) -> CheckResult {
        let line = format!("backup restore --all --out refused {flags}");
        let reply = self.query(&line).await?;
        if reply.is_success() || !reply.stderr.contains(&format!("--cluster {continued}")) {
            return Err(violation(format!("synod {line}: {}", reply.describe())));
        }
        self.log(&format!("  synod {line}: refuses to choose"));
        Ok(())
    }
}

fn violation(text: String) -> CheckError {
    CheckError::Fatal(Violation::new(RESTORES_CONTINUED, text).into())
}
