//! Restores keyspaces from the continuous backup, and rolls them back.

use std::time::Duration;

use anyhow::Context;
use tokio::time::sleep;

use crate::lifetime::command::CommandLine;
use crate::lifetime::intent::KeyspaceIntent;
use crate::lifetime::ledger::Ledger;
use crate::lifetime::writer::Access;
use crate::lifetime::{DrillResult, Lifetime};

impl Lifetime {
    /// Returns a revision in the archive, and the flags that select it.
    async fn pick_point(&mut self, name: &str) -> DrillResult<(i64, String)> {
        self.await_check(async |this| this.check_backup(name).await).await?;
        let ledger = self.writers[name].writer.ledger().clone();
        let mut points = ledger.restore_points();
        points.extend(ledger.restorable_from.filter(|_| points.is_empty()));
        let point = *self.timing.pick(&points);
        // The newest point may not be uploaded yet.
        sleep(Duration::from_secs(2)).await;
        let flags = self.await_check(async |this| this.archive_flags(name).await).await?;
        Ok((point, format!("{flags} --revision {point}")))
    }

    pub(in crate::lifetime) async fn roll_back(&mut self) -> DrillResult<bool> {
        let name = self.random.pick(&self.written_keyspaces()).clone();
        let (point, flags) = self.pick_point(&name).await?;
        let writer = self.writers[&name].writer.clone();
        let before = writer.ledger().highest();
        self.require(&format!("backup rollback {name} {flags} --yes --again"))
            .await?;
        writer.ledger().discard_after(point, before);
        Ok(true)
    }

    /// Restores a copy of an earlier state, or purges a keyspace and restores it under its own name.
    pub(in crate::lifetime) async fn restore(&mut self) -> DrillResult<bool> {
        let tenant = self.pick(self.tenant_keyspaces());
        if let Some(name) = tenant.filter(|_| !self.has_room_for_keyspace() || self.random.chance(500)) {
            self.await_check(async |this| this.check_backup(&name).await).await?;
            let flags = self.await_check(async |this| this.archive_flags(&name).await).await?;
            self.require(&format!("keyspace delete {name}")).await?;
            return self.purge_and_restore(&name, &flags, None).await.map(|()| true);
        }
        let name = self.random.pick(&self.written_keyspaces()).clone();
        let (point, flags) = self.pick_point(&name).await?;
        let (copy, access) = (self.new_name("copy"), self.intent.keyspaces[&name].access);
        if access == Access::Certificate {
            self.deployment.install_tenant(&copy)?;
        }
        // The copy's ledger continues at the revision of that point.
        self.restore_into(&copy, access, &format!("{name} {flags} --keep-revisions"))
            .await?;
        let ledger = self.writers[&name].writer.ledger().copy_at(point);
        self.start_writer(&copy, access, ledger);
        Ok(true)
    }

    /// Replaces a deleted keyspace with the end of its archive. If it had no quorum to upload its last writes,
    /// `archived` is a revision that the archive is known to have.
    pub(super) async fn purge_and_restore(&mut self, name: &str, flags: &str, archived: Option<i64>) -> DrillResult {
        let (writer, earlier) = (self.writers[name].writer.clone(), self.intent.keyspaces[name].clone());
        self.require(&format!("keyspace purge {name}")).await?;
        let mut ledger: Ledger = writer.ledger().clone();
        if let Some(archived) = archived {
            let restored = self
                .require(&format!("backup restore {name} {flags} --latest --out {name}.snap"))
                .await?;
            let revision = restored.json()["revision"]
                .as_i64()
                .context("a restore without a revision")?;
            std::fs::remove_file(self.deployment.directory.join(format!("{name}.snap"))).context("no restored file")?;
            ledger.discard_after(revision.max(archived), 0);
        }
        self.restore_into(name, earlier.access, &format!("{name} {flags} --latest"))
            .await?;
        (self.intent.keyspaces.entry(name.to_owned())).and_modify(|intent| intent.size_limit = earlier.size_limit);
        ledger.restorable_from = None;
        self.start_writer(name, earlier.access, ledger);
        Ok(())
    }

    async fn restore_into(&mut self, name: &str, access: Access, source: &str) -> DrillResult {
        let (home, flags) = (self.pick_home(&self.intent.present()), self.flags_for_present_nodes());
        let login = if access == Access::Password { "" } else { " --no-auth" };
        let line = format!("backup restore {source} --keyspace {name} --home {home}{login} {flags}");
        self.require(&line).await?;
        let mut intent = KeyspaceIntent::new(access);
        // It gets the limits of that point.
        (intent.write_limit, intent.size_limit) = (None, None);
        intent.apply_flags(&CommandLine::parse(&line));
        self.intent.add_keyspace(name, intent);
        Ok(())
    }
}
