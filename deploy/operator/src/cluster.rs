//! Reconciles the `SynodCluster` of this namespace.

use anyhow::{Context, Result};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use plan::certificates::CertificateState;
use plan::health::{self, Condition};
use plan::verdict::cluster_health;
use plan::{Reason, RecoveryState, SharedState, Spec, StatusNote, Step};
use serde_json::{Value, json};
use tracing::info;

use crate::command::CliRunner;
use crate::resource::{CLUSTER, Resource};
use crate::view::{ClusterView, read_metrics, read_verdict};
use crate::workload::WorkloadSnapshot;
use crate::{Operator, PollRate};

/// The name of the key that holds the [`SharedState`].
pub(crate) const SHARED_STATE_KEY: &str = "cluster";
/// The duration of the maintenance permit for a restart. The pod renews the permit before it stops, and the permit ends
/// once the replacement pod has caught up.
const PERMIT_SECONDS: u32 = 600;

/// Lists the `SynodCluster`s of the operator's namespace. Only the first is reconciled, because a namespace holds one
/// cluster.
pub(crate) async fn resources(operator: &Operator) -> Result<Vec<Resource>> {
    Resource::list(&operator.client, CLUSTER, Some(operator.client.default_namespace())).await
}

pub(crate) async fn reconcile(operator: &Operator) -> Result<PollRate> {
    let resources = resources(operator).await?;
    let Some((resource, duplicates)) = resources.split_first() else {
        return Ok(PollRate::Idle);
    };
    for other in duplicates {
        let message = format!(
            "the nodes of this namespace are already managed by {}: delete this resource",
            resource.object.name_any()
        );
        report_blocked(other, "Duplicate", StatusNote::new(Reason::NeedsDecision, message)).await?;
    }
    let spec: Spec = match resource.spec() {
        Ok(spec) => spec,
        Err(reason) => {
            return report_blocked(
                resource,
                "Unreadable",
                StatusNote::new(Reason::NeedsDecision, reason.to_string()),
            )
            .await;
        }
    };
    let mut view = ClusterView::<SharedState>::read(operator, SHARED_STATE_KEY).await;
    let mut snapshot = match operator.workload.observe().await {
        Ok(snapshot) => snapshot,
        Err(reason) => {
            return report_blocked(
                resource,
                "NoAnswer",
                StatusNote::new(Reason::WaitsForPod, format!("{reason:#}")),
            )
            .await;
        }
    };
    snapshot.seen.last_ready_image = resource.object.data["status"]["image"].as_str().map(str::to_owned);
    let shared = view
        .as_ref()
        .and_then(|view| Ok((&view.synod, &view.stored.as_ref()?.value)));
    let mut plan = plan::plan(&spec, &snapshot.seen, shared.map_err(|error| error.as_ref()));

    let mut pace = if plan.notes.is_empty() {
        PollRate::Idle
    } else {
        PollRate::Busy
    };
    for step in plan.steps {
        let own_entry = |state: &SharedState| state.regions.get(&snapshot.seen.region).cloned();
        let new_entry = match &step {
            Step::Record(state) => own_entry(state),
            _ => None,
        };
        if let Err(note) = execute(operator, &spec, &snapshot, view.as_mut().ok(), step).await {
            pace = if note.reason == Reason::WaitsForLeave {
                pace
            } else {
                PollRate::Failed
            };
            plan.notes.insert(0, note);
        } else if new_entry.is_some()
            && let Ok(ClusterView { stored: Ok(stored), .. }) = &view
            && own_entry(&stored.value) != new_entry
        {
            // Another operator wrote first. A generation must not be reported as observed before it is recorded, because
            // the plan for the next one depends on that entry.
            return Ok(PollRate::Busy);
        }
    }
    let (mut status, conditions) = cluster_status(operator, view.as_ref()).await?;
    status["image"] = json!(snapshot.seen.ready_image());
    resource.report(status, conditions, &plan.notes).await?;
    Ok(pace)
}

/// Reports that a resource cannot be reconciled.
async fn report_blocked(resource: &Resource, reason: &str, note: StatusNote) -> Result<PollRate> {
    let ready = Condition::new("Ready", false, reason, &note.message);
    resource
        .report(json!({ "spare": null, "leader": null }), vec![ready], &[note])
        .await?;
    Ok(PollRate::Idle)
}

async fn execute(
    operator: &Operator,
    spec: &Spec,
    snapshot: &WorkloadSnapshot,
    view: Option<&mut ClusterView<SharedState>>,
    step: Step,
) -> Result<(), StatusNote> {
    let (workload, node_client) = (&operator.workload, &operator.node_client);
    let retry = |reason: anyhow::Error| StatusNote::new(Reason::Retrying, format!("{reason:#}"));
    let view = view.context("no node responds").map_err(retry);
    match step {
        Step::UseOnDeleteStrategy => workload.use_on_delete_strategy().await.map_err(retry),
        Step::SetImage(image) => workload.set_image(&image).await.map_err(retry),
        Step::Scale(replicas) => workload.scale(replicas).await.map_err(retry),
        Step::ExpandVolume(index, size) => workload
            .expand_volume(index, size)
            .await
            .map_err(|reason| match reason {
                kube::Error::Api(status) if [403, 422].contains(&status.code) => {
                    let remedy = "Allow volume expansion in its StorageClass, or remove storage from the resource";
                    StatusNote::new(Reason::NeedsDecision, format!("{}. {remedy}", status.message))
                }
                reason => retry(reason.into()),
            }),
        Step::DeleteDeadPod(index) => {
            info!(pod = index, "deleting an outdated pod that is not running");
            workload.delete(snapshot, index, true).await.map_err(retry)
        }
        Step::Restart(index) => {
            let member = snapshot.seen.member(index);
            let permit = node_client.request_permit(&view?.nodes, &member, PERMIT_SECONDS).await;
            permit.map_err(|reason| {
                StatusNote::new(
                    Reason::WaitsForLeave,
                    format!("maintenance permit for {member} denied: {reason:#}"),
                )
            })?;
            info!(pod = index, "deleting an outdated pod");
            workload.delete(snapshot, index, false).await.map_err(retry)
        }
        Step::Reconfigure(target) => {
            let nodes = &view?.nodes;
            CliRunner { node_client, nodes }
                .reconfigure(&target, &spec.quorums)
                .await
        }
        Step::SetGoal(goal) => {
            let (nodes, risks) = (&view?.nodes, &spec.quorums.accept_risks);
            CliRunner { node_client, nodes }.set_goal("default", &goal, risks).await
        }
        Step::Record(shared_state) => match &mut view?.stored {
            Ok(stored) => node_client.replace(stored, shared_state).await.map_err(retry),
            Err(reason) => Err(StatusNote::new(Reason::WaitsForSynod, format!("{reason:#}"))),
        },
    }
}

/// Returns the status fields and conditions that describe the cluster's health.
async fn cluster_status(
    operator: &Operator,
    view: Result<&ClusterView<SharedState>, &anyhow::Error>,
) -> Result<(Value, Vec<Condition>)> {
    let now = Timestamp::now().as_second();
    let backup = operator.workload.last_backup().await?;
    let backed_up = backup.map(|last| health::backed_up(last.map(|last| now - last.as_second())));
    let ClusterView {
        synod, nodes, listed, ..
    } = match view {
        Ok(view) => view,
        Err(reason) => {
            let ready = Condition::new("Ready", false, "NoAnswer", format!("{reason:#}"));
            return Ok((
                json!({ "spare": null, "leader": null }),
                [ready].into_iter().chain(backed_up).collect(),
            ));
        }
    };
    let mut conditions = vec![health::ready(&synod.default)];
    let (spare, of_keyspaces) = cluster_health(read_verdict(nodes).await.as_ref(), synod, listed);
    conditions.extend(of_keyspaces.into_iter().chain(backed_up));
    conditions.extend(health::continuous_backup(synod));
    conditions.extend(synod.recovery.as_ref().map(RecoveryState::condition));
    if let Some(certificates) = CertificateState::from_metrics(&read_metrics(nodes).await) {
        let until = Timestamp::from_second(certificates.first_expiry)?;
        conditions.push(certificates.condition(&until.to_string()));
    }
    let (leader, goal) = (synod.default.leader_name(), synod.default.describe_goal());
    let status = json!({ "spare": spare, "leader": leader, "goal": goal });
    Ok((status, conditions))
}
