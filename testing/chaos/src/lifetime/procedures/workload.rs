//! The keyspace of the clients whose histories are checked. Those checks allow no lost write, so a recovery that
//! announces one ends the workload, and another begins in a new keyspace.

use std::sync::Arc;

use anyhow::Context;

use crate::key_history::KeyHistory;
use crate::lifetime::application::KUBERNETES;
use crate::lifetime::connector::{APPLICATION, WorkloadTarget};
use crate::lifetime::writer::Access;
use crate::lifetime::{DrillResult, Lifetime};
use crate::watch_history::WatchHistory;
use crate::wire::Connection;
use crate::workload::Workload;

/// How often the checks of access run at the end, each time with other nodes and credentials.
const FINAL_SAMPLES: usize = 6;

impl Lifetime {
    /// Replaces the keyspace of a workload that has stopped, and starts the clients.
    pub(super) async fn start_workload(&mut self) -> DrillResult {
        let mut unused = self.intent.keyspace_names(false);
        unused.retain(|name| !self.writers.contains_key(name) && name != KUBERNETES);
        for name in unused {
            self.require(&format!("keyspace delete {name} --accept-risk lost-writes"))
                .await?;
            self.require(&format!("keyspace purge {name}")).await?;
        }
        let keyspace = self.new_name("workload");
        let flags = self.flags_for_present_nodes();
        let is_created = self.create_keyspace(&keyspace, Access::Certificate, &flags).await?;
        is_created
            .then_some(())
            .context("the workload's keyspace was refused")?;
        let history = Arc::new(KeyHistory::open(
            &self.deployment.directory.join(format!("{keyspace}.jsonl")),
        )?);
        history.measure(true);
        let connector = self.deployment.connector.clone();
        let target = Arc::new(WorkloadTarget { connector, keyspace });
        let watches = Arc::new(WatchHistory::new(history.clone()));
        self.workload = Some(Workload::start(
            &history,
            &watches,
            &target,
            self.random.next_u64(),
            None,
        ));
        Ok(())
    }

    /// Stops the clients, and keeps their statistics and violations.
    pub(in crate::lifetime) async fn stop_workload(&mut self) {
        let Some(mut workload) = self.workload.take() else {
            return;
        };
        workload.stop().await;
        let (tally, violations) = workload.history.close();
        self.tally.merge(&tally);
        for (kind, count) in workload.watches.counts() {
            *self.watch_counts.entry(kind).or_default() += count;
        }
        violations.into_iter().for_each(|it| self.history.report_violation(it));
    }

    /// Takes all lost nodes back, finishes the workload, and checks every replica and every backup.
    pub(in crate::lifetime) async fn run_final_checks(&mut self) -> DrillResult {
        while !self.intent.lost.is_empty() {
            self.rejoin().await?;
            self.converge().await?;
        }
        // Nodes of different releases do not compare their rows.
        while self.deployment.has_mixed_releases() {
            self.restart(true).await?;
            self.converge().await?;
        }
        self.pause_application().await?;
        self.application = None;

        let workload = self.workload.as_mut().context("no workload runs")?;
        workload.finish_operations().await;
        let (name, connector) = (workload.target.keyspace.clone(), &self.deployment.connector);
        let node = self.intent.replicas(&name)[0];
        let mut connection = Connection::new(node, connector.connect(node, &name, Some(APPLICATION)).await?);
        // The linearizable read makes the local state current.
        connection.all_keys().await.context("cannot read the workload's keys")?;
        let (revision, content) = connection.read_all().await.context("cannot read the workload's keys")?;
        if !workload.history.has_violation() {
            workload.check(revision, &content).await;
        }
        for name in self.intent.keyspace_names(false) {
            self.await_check(async |this| this.check_replicas(&name).await).await?;
        }
        for name in self.written_keyspaces() {
            self.await_check(async |this| this.check_backup(&name).await).await?;
        }
        for _ in 0..FINAL_SAMPLES {
            self.sample = self.timing.next_u64();
            self.await_check(async |this| this.check_access().await).await?;
        }
        self.check_violations()
    }
}
