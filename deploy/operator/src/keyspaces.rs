//! A round for the `SynodKeyspace`s, of all namespaces, that name this cluster.

use anyhow::Result;
use kube::ResourceExt;
use plan::health::{self, Condition};
use plan::keyspace::{self, Listed, Owners, Step, Store};
use plan::{Note, Reason, Synod};
use serde_json::json;

use crate::command::Commands;
use crate::nodes::{Node, Stored};
use crate::resource::{KEYSPACE, Resource};
use crate::view::View;
use crate::{Operator, Pace, cluster};

/// The name of the owners' key.
const OWNERS: &str = "keyspaces";
const FINALIZER: &str = "synod.dev/delete-keyspace";

/// A resource, and what a plan needs of it.
type Tenant = (Resource, keyspace::Resource);

/// The cluster during a round.
struct Desk<'a> {
    operator: &'a Operator,
    region: String,
    synod: Synod,
    listed: Vec<Listed>,
    nodes: Vec<Node>,
    owners: Stored<Owners>,
}

pub(crate) async fn round(operator: &Operator) -> Result<Pace> {
    let namespace = operator.client.default_namespace();
    let clusters = cluster::resources(operator).await?;
    let own = clusters
        .first()
        .map(|cluster| format!("{namespace}/{}", cluster.object.name_any()));
    let all = Resource::list(&operator.client, KEYSPACE, None).await?;
    let mut tenants = Vec::new();
    for tenant in all.into_iter().filter_map(tenant) {
        let named = &tenant.1.spec.cluster;
        if Some(named) == own.as_ref() {
            tenants.push(tenant);
        } else if named.split('/').next() == Some(namespace) {
            let note = Note::new(Reason::WaitsForSynod, format!("there is no SynodCluster {named}"));
            wait(&tenant, "NoCluster", note).await?;
        }
    }
    if clusters
        .first()
        .is_none_or(|cluster| cluster.object.data["spec"]["paused"] == true)
    {
        for tenant in &tenants {
            wait(
                tenant,
                "Paused",
                Note::new(Reason::WaitsForSynod, "the SynodCluster is paused"),
            )
            .await?;
        }
        return Ok(Pace::Idle);
    }
    match Desk::open(operator).await {
        Ok(desk) => desk.serve(&tenants).await,
        Err(reason) => {
            for tenant in &tenants {
                wait(
                    tenant,
                    "NoAnswer",
                    Note::new(Reason::WaitsForSynod, format!("{reason:#}")),
                )
                .await?;
            }
            Ok(Pace::Idle)
        }
    }
}

/// The schema admits no resource whose `spec` cannot be read.
fn tenant(resource: Resource) -> Option<Tenant> {
    let object = &resource.object;
    let planned = keyspace::Resource {
        namespace: object.namespace()?,
        name: object.name_any(),
        spec: resource.spec().ok()?,
        deleting: object.metadata.deletion_timestamp.is_some(),
        held: object.finalizers().iter().any(|finalizer| finalizer == FINALIZER),
    };
    Some((resource, planned))
}

/// Does what needs no cluster, and says why there is none.
async fn wait((resource, planned): &Tenant, reason: &str, note: Note) -> Result<()> {
    if let Some(Step::Hold(held)) = keyspace::hold(planned) {
        hold(resource, held).await?;
    }
    let ready = Condition::new("Ready", false, reason, &note.message);
    resource.report(json!({ "leader": null }), vec![ready], &[note]).await
}

async fn hold(resource: &Resource, held: bool) -> Result<()> {
    let others = resource
        .object
        .finalizers()
        .iter()
        .map(String::as_str)
        .filter(|name| *name != FINALIZER);
    resource
        .set_finalizers(&others.chain(held.then_some(FINALIZER)).collect::<Vec<_>>())
        .await
}

impl<'a> Desk<'a> {
    async fn open(operator: &'a Operator) -> Result<Desk<'a>> {
        let view = View::<Owners>::read(operator, OWNERS).await?;
        Ok(Desk {
            operator,
            region: operator.workload.region().await?,
            owners: view.stored?,
            synod: view.synod,
            listed: view.listed,
            nodes: view.nodes,
        })
    }

    fn store(&self) -> Store<'_> {
        Store {
            region: &self.region,
            namespace: self.operator.client.default_namespace(),
            synod: &self.synod,
            listed: &self.listed,
            owners: &self.owners.value,
        }
    }

    async fn serve(mut self, tenants: &[Tenant]) -> Result<Pace> {
        let planned: Vec<_> = tenants.iter().map(|(_, planned)| planned.clone()).collect();
        let tidied = self.store().tidied(&planned);
        if tidied != self.owners.value {
            self.operator.access.replace(&mut self.owners, tidied).await?;
        }
        let mut pace = Pace::Idle;
        for tenant in tenants {
            let note = match keyspace::plan(&tenant.1, self.store()) {
                Ok(Some(step)) => Some(self.take(tenant, step).await),
                Ok(None) => None,
                Err(note) => Some(note),
            };
            if note.as_ref().is_some_and(|note| note.reason == Reason::Changing) {
                pace = Pace::Busy;
            }
            self.report(tenant, note).await?;
        }
        Ok(pace)
    }

    /// The note says what has happened.
    async fn take(&mut self, (resource, planned): &Tenant, step: Step) -> Note {
        let (name, spec, access) = (&planned.name, &planned.spec, &self.operator.access);
        let commands = Commands {
            access,
            nodes: &self.nodes,
        };
        let retry = |reason: anyhow::Error| Note::new(Reason::Retrying, format!("{reason:#}"));
        let (doing, done) = match step {
            Step::Hold(held) => ("its finalizer is set", hold(resource, held).await.map_err(retry)),
            Step::Record(owners) => (
                "its name is registered",
                access.replace(&mut self.owners, owners).await.map_err(retry),
            ),
            Step::Create => ("it is created", commands.create_keyspace(name, spec).await),
            Step::Move => ("it moves", commands.move_keyspace(name, &spec.home).await),
            Step::Reconfigure => (
                "it gets another quorum system",
                commands.reconfigure_keyspace(name, spec).await,
            ),
            Step::Delete => ("it is deleted", commands.delete_keyspace(name).await),
        };
        done.err().unwrap_or_else(|| Note::new(Reason::Changing, doing))
    }

    async fn report(&self, (resource, planned): &Tenant, note: Option<Note>) -> Result<()> {
        let name = &planned.name;
        let serves = self
            .listed
            .iter()
            .any(|listed| listed.name == *name && !listed.restoring);
        let log = self.synod.others.iter().find(|log| log.name == *name);
        let log = log.filter(|_| serves && self.store().is_owned_by(planned));
        let url = |node: &Node| {
            Some(format!(
                "http://{name}.{}:{}",
                node.domain.as_ref()?,
                node.clients.port()
            ))
        };
        let status = json!({
            "url": log.and_then(|_| self.nodes.iter().find_map(url)),
            "system": log.map(|log| log.newest.spec().to_string()),
            "leader": log.and_then(|log| log.leader_name()),
        });
        let absent = || {
            Condition::new(
                "Ready",
                false,
                "NoKeyspace",
                note.as_ref().map_or("", |note| &note.message),
            )
        };
        resource
            .report(status, vec![log.map_or_else(absent, health::ready)], note.as_slice())
            .await
    }
}
