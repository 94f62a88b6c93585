//! U11: records in a keyspace's log that it has its own client CA, and reports when this node lacks that CA.

use std::sync::Arc;
use std::time::Duration;

use api::ClientCaGate;
use api::listen::stopped;
use base::audit::{Event, Outcome};
use control::serving::client_ca::{CaAction, is_waived_by_all, next_action, requirement_to_record};
use engine::current_state::StateHandle;
use engine::metrics::RenewalMetrics;
use engine::requests::RequestHandle;
use status::NodeStatus;
use storage::machine::reply::Reply;
use storage::machine::{ClientCaRequirement, PolicyCommand};
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tracing::{debug, error};

use super::ServingCheck;
use crate::group::GroupHandles;

/// The minimum time between two steps.
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// Creates the gate of a keyspace, and maintains the keyspace's requirement until `stop` becomes true.
pub(crate) fn start(
    check: &Arc<ServingCheck>,
    name: &str,
    handles: &GroupHandles,
    metrics: RenewalMetrics,
    stop: watch::Receiver<bool>,
) -> Arc<ClientCaGate> {
    let (cas, state, log) = (
        check.cas.clone(),
        handles.current_state.clone(),
        handles.requests.clone(),
    );
    let gate = ClientCaGate::new(name, move |name| cas.state(name), state.clone(), log.clone());
    let task = RequirementTask {
        check: check.clone(),
        name: name.to_owned(),
        gate: gate.clone(),
        state,
        log,
        metrics,
    };
    tokio::spawn(async move {
        tokio::select! {
            () = task.reconcile() => {}
            () = task.report_closures() => {}
            () = task.gate.monitor() => {}
            () = stopped(stop) => {}
        }
        task.set_usable(true);
    });
    gate
}

struct RequirementTask {
    check: Arc<ServingCheck>,
    name: String,
    gate: Arc<ClientCaGate>,
    state: Arc<StateHandle>,
    log: RequestHandle,
    metrics: RenewalMetrics,
}

impl RequirementTask {
    async fn report_closures(&self) {
        loop {
            self.log.wait_for_status(|_| self.gate.check().is_err()).await;
            if let Err(reason) = self.gate.check() {
                error!(keyspace = %self.name, %reason, "keyspace is closed to clients");
                self.set_usable(false);
            }
            self.log.wait_for_status(|_| self.gate.check().is_ok()).await;
            self.set_usable(true);
        }
    }

    fn set_usable(&self, is_usable: bool) {
        self.metrics.usable(&format!("keyspace {}", self.name), is_usable);
    }

    async fn reconcile(&self) {
        loop {
            self.log.wait_for_status(|status| self.plan(status).is_some()).await;
            match self.plan(&self.log.status()) {
                Some((known, CaAction::Record)) => {
                    let reason = "a replica has a CA file for the keyspace";
                    self.replace(
                        known,
                        requirement_to_record(self.check.cas.has_waiver(&self.name)),
                        reason,
                    )
                    .await;
                }
                Some((known, CaAction::DropIfWaivedByAll)) => self.drop_if_waived(known).await,
                Some((_, CaAction::Unlist)) => block_in_place(|| self.check.cas.set_listed(&self.name, false)),
                None => {}
            }
            sleep(STEP_INTERVAL).await;
        }
    }

    /// Returns the next step, and the requirement on which it is based.
    fn plan(&self, status: &NodeStatus) -> Option<(ClientCaRequirement, CaAction)> {
        let (cas, known) = (&self.check.cas, self.state.policy().client_ca);
        let action = next_action(known, cas.state(&self.name), cas.is_listed(&self.name))?;
        if action == CaAction::Record && known == requirement_to_record(cas.has_waiver(&self.name)) {
            return None;
        }
        let is_current = status.has_healthy_leader() && !status.state_incomplete && !status.may_be_behind();
        let is_responsible = action != CaAction::DropIfWaivedByAll || status.leader == Some(status.node);
        (is_current && is_responsible).then_some((known, action))
    }

    async fn drop_if_waived(&self, known: ClientCaRequirement) {
        let members = self.check.collect_cas(&self.name, &self.log.status()).await;
        if is_waived_by_all(&Vec::from_iter(members.into_values())) {
            let reason = format!("every member has the file {}.none", self.name);
            self.replace(known, ClientCaRequirement::Dropped, &reason).await;
        }
    }

    /// Proposes a change. After a failure, the next step plans it again.
    async fn replace(&self, expected: ClientCaRequirement, new: ClientCaRequirement, reason: &str) {
        let action = admin_api::keyspaces::client_ca_action(new.is_required());
        let event = Event::automatic(action, reason).keyspace(&self.name);
        let command = PolicyCommand::ReplaceClientCa { expected, new }.encode();
        let proposal = self.log.propose(command, self.check.settings.timing.request_timeout);
        match event.during(proposal).await {
            (event, Ok(applied)) if applied.result == Ok(Reply::Policy { changed: true }) => {
                event.record(Outcome::Succeeded);
            }
            (event, Err(engine::requests::RequestError::Unknown(_))) => event.record(Outcome::Unknown),
            (_, Err(error)) => debug!(keyspace = %self.name, %error, "failed to change the client CA requirement"),
            (_, Ok(_)) => {}
        }
    }
}
