//! A round for the `SynodCluster` of this namespace.

use anyhow::{Context, Result};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use plan::health::{self, Condition};
use plan::{Ledger, Note, Reason, Spec, Step};
use serde_json::{Value, json};
use tracing::info;

use crate::command::Commands;
use crate::resource::{CLUSTER, Resource};
use crate::view::{View, first_expiry};
use crate::workload::Sight;
use crate::{Operator, Pace};

/// The name of the ledger's key.
pub(crate) const LEDGER: &str = "cluster";
/// The leave for a restart. The pod asks again before it stops, and the leave ends when its successor has caught up.
const LEAVE_SECONDS: u32 = 600;

/// The resources of the operator's namespace. Only the first counts: a namespace holds one store.
pub(crate) async fn resources(operator: &Operator) -> Result<Vec<Resource>> {
    Resource::list(&operator.client, CLUSTER, Some(operator.client.default_namespace())).await
}

pub(crate) async fn round(operator: &Operator) -> Result<Pace> {
    let resources = resources(operator).await?;
    let Some((resource, further)) = resources.split_first() else {
        return Ok(Pace::Idle);
    };
    for other in further {
        let message = format!(
            "the nodes of this namespace are those of {}: delete this resource",
            resource.object.name_any()
        );
        idle(other, "Duplicate", Note::new(Reason::NeedsDecision, message)).await?;
    }
    let spec: Spec = match resource.spec() {
        Ok(spec) => spec,
        Err(reason) => {
            return idle(
                resource,
                "Unreadable",
                Note::new(Reason::NeedsDecision, reason.to_string()),
            )
            .await;
        }
    };
    let mut view = View::<Ledger>::read(operator, LEDGER).await;
    let mut sight = match operator.workload.see().await {
        Ok(sight) => sight,
        Err(reason) => {
            return idle(
                resource,
                "NoAnswer",
                Note::new(Reason::WaitsForPod, format!("{reason:#}")),
            )
            .await;
        }
    };
    sight.seen.ran = resource.object.data["status"]["image"].as_str().map(str::to_owned);
    let shared = view
        .as_ref()
        .and_then(|view| Ok((&view.synod, &view.stored.as_ref()?.value)));
    let shared = shared.map_err(|reason| format!("{reason:#}"));
    let mut plan = plan::plan(&spec, &sight.seen, shared.as_ref().copied().map_err(String::as_str));

    let mut pace = if plan.notes.is_empty() { Pace::Idle } else { Pace::Busy };
    for step in plan.steps {
        if let Err(note) = take(operator, &spec, &sight, view.as_mut().ok(), step).await {
            pace = if note.reason == Reason::WaitsForLeave {
                pace
            } else {
                Pace::Failed
            };
            plan.notes.insert(0, note);
        }
    }
    let (mut status, conditions) = state(operator, view.as_ref()).await?;
    status["image"] = json!(sight.seen.runs());
    resource.report(status, conditions, &plan.notes).await?;
    Ok(pace)
}

/// Reports that nothing is done for a resource.
async fn idle(resource: &Resource, reason: &str, note: Note) -> Result<Pace> {
    let ready = Condition::new("Ready", false, reason, &note.message);
    resource
        .report(json!({ "spare": null, "leader": null }), vec![ready], &[note])
        .await?;
    Ok(Pace::Idle)
}

async fn take(
    operator: &Operator,
    spec: &Spec,
    sight: &Sight,
    view: Option<&mut View<Ledger>>,
    step: Step,
) -> Result<(), Note> {
    let (workload, access) = (&operator.workload, &operator.access);
    let retry = |reason: anyhow::Error| Note::new(Reason::Retrying, format!("{reason:#}"));
    let view = view.context("no node answers").map_err(retry);
    match step {
        Step::TakeOver => workload.take_over().await.map_err(retry),
        Step::SetImage(image) => workload.set_image(&image).await.map_err(retry),
        Step::Scale(replicas) => workload.scale(replicas).await.map_err(retry),
        Step::Enlarge(index, size) => workload.enlarge(index, size).await.map_err(|reason| match reason {
            kube::Error::Api(status) if [403, 422].contains(&status.code) => {
                let remedy = "Allow volume expansion in its StorageClass, or remove storage from the resource";
                Note::new(Reason::NeedsDecision, format!("{}. {remedy}", status.message))
            }
            reason => retry(reason.into()),
        }),
        Step::Renew(index) => {
            info!(pod = index, "deleting an outdated pod that does not run");
            workload.delete(sight, index, true).await.map_err(retry)
        }
        Step::Restart(index) => {
            let member = sight.seen.member(index);
            let leave = access.ask_leave(&view?.nodes, &member, LEAVE_SECONDS).await;
            leave.map_err(|reason| Note::new(Reason::WaitsForLeave, format!("{member} gets no leave: {reason:#}")))?;
            info!(pod = index, "deleting an outdated pod");
            workload.delete(sight, index, false).await.map_err(retry)
        }
        Step::Reconfigure(goal) => {
            let nodes = &view?.nodes;
            Commands { access, nodes }
                .reconfigure(&goal, &spec.quorums.accept_risks)
                .await
        }
        Step::Record(ledger) => match &mut view?.stored {
            Ok(stored) => access.replace(stored, ledger).await.map_err(retry),
            Err(reason) => Err(Note::new(Reason::WaitsForSynod, format!("{reason:#}"))),
        },
    }
}

/// The fields and conditions of the status that say how the cluster is.
async fn state(operator: &Operator, view: Result<&View<Ledger>, &anyhow::Error>) -> Result<(Value, Vec<Condition>)> {
    let now = Timestamp::now().as_second();
    let backup = operator.workload.last_backup().await?;
    let backed_up = backup.map(|last| health::backed_up(last.map(|last| now - last.as_second())));
    let View { synod, nodes, .. } = match view {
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
    conditions.extend(health::reserves(synod).into_iter().chain(backed_up));
    if let Some(expiry) = first_expiry(nodes).await {
        conditions.push(health::certificates_valid(
            expiry - now,
            &Timestamp::from_second(expiry)?.to_string(),
        ));
    }
    Ok((
        json!({ "spare": health::spare(synod), "leader": synod.default.leader_name() }),
        conditions,
    ))
}
