//! Recovers on one node, and then keeps the original side.

use std::fs;

use anyhow::Context;
use layout::Ports;
use tokio::time::sleep;

use super::join_names;
use crate::lifetime::deployment::{ARCHIVE, BACKUP_INTERVAL, CLUSTER};
use crate::lifetime::{DrillResult, Lifetime};

impl Lifetime {
    pub(in crate::lifetime) async fn abandon_recovery(&mut self) -> DrillResult<bool> {
        // The models describe the original side, so no client that they check may reach the other.
        self.pause_application().await?;
        self.application = None;
        self.stop_workload().await;
        self.pause_writers().await;

        let survivor = self.pick_running();
        let others = Vec::from_iter(self.intent.present().into_iter().filter(|node| *node != survivor));
        let original = self.await_check(async |this| this.check_history_id().await).await?;
        self.run_only(&[survivor])?;
        let line = format!(
            "recover --lost {} --yes --accept-risk lost-writes --accept-risk no-quorum",
            join_names(&others, ",")
        );
        self.log(&format!("  synod {line}"));
        let abandoned = self
            .await_check(async |this| this.check_new_history(&line, &original).await)
            .await?;
        // The ledger reports this key if it ever appears on the original side.
        self.require_etcdctl("put abandoned write", None).await?;
        sleep(2 * BACKUP_INTERVAL).await;

        self.run_only(&others)?;
        self.join_with_empty_disk(survivor).await?;
        self.converge().await?;

        // As long as the abandoned history is in the archive, only the running cluster tells which one to use.
        let archive = self.deployment.directory.join(ARCHIVE);
        let offline = format!(
            "--url file://{} --endpoints https://{}:{}",
            archive.display(),
            self.deployment.new_host().name(),
            Ports::DEFAULT.http
        );
        for name in self.written_keyspaces() {
            self.await_check(async |this| this.check_newest_write(&name, "", &original).await)
                .await?;
        }
        self.await_check(async |this| this.check_refusal_to_choose(&offline, &original).await)
            .await?;

        let directory = format!("{CLUSTER}-{abandoned}");
        self.log(&format!("  {directory} is moved out of the archive"));
        fs::rename(archive.join(&directory), self.deployment.directory.join(&directory))
            .context("cannot move the abandoned history")?;
        // The sides of an earlier recovery still need a choice.
        let histories = fs::read_dir(&archive).context("cannot list the archive")?.flatten();
        let histories = histories.filter(|entry| entry.file_name().to_string_lossy().starts_with(CLUSTER));
        let offline = match histories.count() {
            1 => offline,
            _ => format!("{offline} --cluster {original}"),
        };
        self.await_check(async |this| this.check_newest_write("default", &offline, &original).await)
            .await?;

        self.resume_writers();
        self.start_workload().await?;
        Ok(true)
    }
}
