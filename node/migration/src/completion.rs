//! The ways in which a migration ends: the keyspace opens, the migration is aborted or rolled back, or it fails with an
//! error.

use std::time::Instant;

use client::admin::import::{CopyError, STEP_RETRY_TIMEOUT, retry_until};
use client::admin::{RETRY_DELAY, RetryPolicy, calls};
use indicatif::HumanCount;
use serde_json::json;
use storage::machine::{CopyProgress, MirrorRejection, MirrorStep};

use super::etcd::EtcdClient;
use super::replicator::{CHECK_INTERVAL, Replicator};
use super::report::format_clients;
use super::switch::CutoverSummary;
use super::{Migration, MigrationMode, TargetKeyspace};

impl Migration<'_> {
    /// Runs `--abort`. The abort is recorded in the log before the fences are lifted (B11).
    pub(super) fn abort<T: TargetKeyspace>(
        &self,
        target: &T,
        mut follower: Replicator<'_>,
        copied: Option<&CopyProgress>,
    ) -> Result<(), T::Error> {
        let name = self.name;
        if copied.is_none() && self.keyspace().is_none_or(|keyspace| !keyspace.restoring) {
            return Err(CopyError::Fatal(format!("{name} is not being migrated, so there is nothing to abort")).into());
        }
        if copied.is_none() {
            // The first run exited before it proposed its first step.
            follower.claim(&self.origin()).map_err(|error| self.explain(error))?;
        }
        match follower.end_turn(&MirrorStep::Abandon) {
            Ok(()) | Err(CopyError::Rejected(MirrorRejection::Abandoned)) => follower.mirror.abandoned = true,
            Err(error) => return Err(self.explain(error).into()),
        }
        let lifted = retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || follower.lift_fences());
        lifted.map_err(|error| {
            CopyError::Fatal(format!(
                "{name} will never open, but the old etcd may still be blocked: {error}. Repeat the command"
            ))
        })?;
        self.reporter.line(
            "copy",
            &format!("aborted: {name} will never open, and the old etcd is not blocked"),
        );
        let clients = self.clients();
        if !clients.is_empty() && !self.options.ignore_clients {
            // Do not delete the keyspace yet. Clients still use it, and the error for a deleted keyspace would not make
            // them fail over to their next endpoint.
            self.reporter
                .line("clients", &format!("at {name}: {}", format_clients(&clients)));
            let next = format!(
                "1. remove the address of {name} from these clients   2. a minute later, run this command again to delete the copy"
            );
            self.reporter.line("next", &next);
            return Ok(());
        }
        target.delete_and_purge()?;
        self.reporter.line("next", &format!("nothing: {name} is deleted"));
        Ok(())
    }

    /// Stops writes to a migrated keyspace, so that its clients return to their old addresses.
    pub fn roll_back(&self) -> Result<(), CopyError> {
        let name = self.name;
        if self.keyspace().is_none_or(|keyspace| keyspace.deleted.is_some()) {
            return Err(CopyError::Fatal(format!(
                "there is no keyspace {name}: see `synod keyspace list`"
            )));
        }
        let call = calls::roll_back_migration(RetryPolicy::For(STEP_RETRY_TIMEOUT));
        let revision = match self.sender()?.call(&call) {
            Ok(revision) => HumanCount(revision),
            Err(CopyError::Fatal(reason)) => return Err(CopyError::Fatal(reason)),
            Err(error) => {
                return Err(CopyError::Fatal(format!(
                    "{error}. {name} may still accept writes: repeat the command"
                )));
            }
        };
        let copy = format!(
            "{name} is frozen at revision {revision}; `etcdctl alarm disarm` at its address would open it again"
        );
        self.reporter
            .line_with("copy", &copy, json!({ "open": false, "revision": revision.0 }));
        self.warn_of_unfrozen_nodes();
        let next = format!(
            "1. `etcdctl snapshot save` at {name}; `etcdutl snapshot status` must show that revision   2. `etcdutl snapshot restore` into new \
             directories for the old members   3. start them"
        );
        self.reporter.line("next", &next);
        Ok(())
    }

    /// Warns about the nodes that may not yet treat the keyspace as rolled back.
    fn warn_of_unfrozen_nodes(&self) {
        let (name, deadline) = (self.name, Instant::now() + CHECK_INTERVAL);
        let has_applied = |endpoint: &str| loop {
            let all = self.admin.list_keyspaces_at(endpoint).unwrap_or_default();
            let has_applied = all.iter().any(|one| one.name == name && one.handed_back);
            if has_applied || Instant::now() > deadline {
                return has_applied;
            }
            std::thread::sleep(RETRY_DELAY);
        };
        let mut unconfirmed = Vec::new();
        let members = self.live.newest().members().iter();
        for member in members.filter(|member| self.is_placed_in(&member.region)) {
            let node = self.live.nodes.iter().find(|(_, node)| node.node == member.node);
            if !node.is_some_and(|(endpoint, _)| has_applied(endpoint)) {
                unconfirmed.push(member.name.as_str());
            }
        }
        if !unconfirmed.is_empty() {
            let nodes = unconfirmed.join(", ");
            let risk = "A node that is cut off still answers serializable reads with old data";
            self.reporter
                .line("warning", &format!("{nodes}: not confirmed. {risk}"));
        }
    }

    /// Prints the final status of a keyspace that was opened to clients at `revision`, and what the administrator
    /// should do next.
    pub(super) fn report_opened(
        &self,
        etcd: &EtcdClient,
        is_trial: bool,
        revision: i64,
        opened: Option<CutoverSummary>,
    ) -> Result<(), CopyError> {
        let fields = json!({ "open": true, "revision": revision });
        let (name, aim, revision) = (self.name, self.options.mode, HumanCount(revision.cast_unsigned()));
        if is_trial {
            let end = format!("`synod keyspace delete {name}` ends the trial");
            if aim != MigrationMode::Trial {
                return Err(CopyError::Fatal(format!(
                    "{name} is open for a trial, and has writes of its own: {end}"
                )));
            }
            self.reporter.line_with(
                "copy",
                &format!("{name} is open for a trial, with the keys of revision {revision}"),
                fields,
            );
            self.reporter
                .line("next", &format!("give its address to test clients only; {end}"));
            return Ok(());
        }
        if matches!(aim, MigrationMode::Abort | MigrationMode::Trial) {
            return Err(self.explain(CopyError::Rejected(MirrorRejection::Open)));
        }
        let pause = opened
            .as_ref()
            .map(|opened| format!("; writes paused for {:.2} s", opened.paused.as_secs_f64()));
        self.reporter.line_with(
            "copy",
            &format!("{name} is open since revision {revision}{}", pause.unwrap_or_default()),
            fields,
        );
        let running: Vec<&str> = etcd
            .reachable_members()
            .into_iter()
            .map(|member| etcd.url(member))
            .collect();
        let urgency = opened.and_then(|opened| opened.shortest_lease);
        let urgency = urgency.map_or("now".to_owned(), |ttl| {
            format!("now, because its shortest lease has a TTL of {ttl} s")
        });
        let next = if running.is_empty() {
            "no member of the old etcd answers: keep them stopped, and remove their addresses from the clients"
                .to_owned()
        } else {
            format!(
                "stop the old etcd {urgency}, and keep it stopped. Stale data can still be read at {}",
                running.join(", ")
            )
        };
        self.reporter.line("next", &next);
        Ok(())
    }

    /// Turns an error into a message that includes a suggested fix.
    pub(super) fn explain(&self, error: CopyError) -> CopyError {
        let name = self.name;
        let message = match error {
            CopyError::Rejected(MirrorRejection::NotEmpty) => {
                format!("{name} has data, and a migration needs an empty keyspace: choose another name")
            }
            CopyError::Rejected(MirrorRejection::OtherSource) => format!(
                "{name} is the copy of another etcd, with another cluster id (see `synod keyspace list`): check the address, or choose another name"
            ),
            CopyError::Rejected(MirrorRejection::Open) => format!(
                "{name} is open, and may have writes that the old etcd lacks: keep the old etcd blocked. To return to etcd, use --rollback"
            ),
            CopyError::Rejected(MirrorRejection::Abandoned) => {
                format!(
                    "the migration into {name} was aborted: run the command with --abort to delete the copy, and then start again"
                )
            }
            CopyError::Rejected(MirrorRejection::Diverged) => format!(
                "the old etcd contradicts the history that {name} has of it: it was recreated or restored, or its members differ \
                 (`etcdctl endpoint hashkv --cluster`). Run the command with --abort to delete the copy, and then start again"
            ),
            CopyError::Fatal(reason) => reason,
            error => format!("{error}. The old etcd is unchanged: repeat the command"),
        };
        CopyError::Fatal(message)
    }
}
