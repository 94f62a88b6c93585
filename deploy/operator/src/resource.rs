//! The operator's custom resources, and their status.

use anyhow::{Context, Result};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch};
use kube::{Api, Client, ResourceExt};
use plan::StatusNote;
use plan::health::{self, Condition};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tracing::info;

use crate::workload::patch_params;

pub(crate) const CLUSTER: &str = "SynodCluster";
pub(crate) const KEYSPACE: &str = "SynodKeyspace";

/// A custom resource. It is untyped, so that one unparsable resource, or a status written by another version, does not
/// fail the whole list.
pub(crate) struct Resource {
    pub(crate) object: DynamicObject,
    api: Api<DynamicObject>,
}

impl Resource {
    /// Lists the resources of a kind in one namespace or in all, oldest first.
    pub(crate) async fn list(client: &Client, kind: &str, namespace: Option<&str>) -> Result<Vec<Resource>> {
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("synod.dev", "v1alpha1", kind));
        let within = |namespace: &str| Api::namespaced_with(client.clone(), namespace, &kind);
        let api: Api<DynamicObject> = namespace.map_or_else(|| Api::all_with(client.clone(), &kind), within);
        let mut objects = api.list(&ListParams::default()).await?.items;
        objects.sort_by_key(|object| (object.creation_timestamp(), object.name_any()));
        let resource = |object: DynamicObject| Resource {
            api: within(&object.namespace().unwrap_or_default()),
            object,
        };
        Ok(objects.into_iter().map(resource).collect())
    }

    pub(crate) fn spec<T: DeserializeOwned>(&self) -> Result<T> {
        Ok(Deserialize::deserialize(&self.object.data["spec"])?)
    }

    /// Returns the reference with which Kubernetes deletes an object together with this resource.
    pub(crate) fn reference(&self) -> OwnerReference {
        let types = self.object.types.clone().unwrap_or_default();
        OwnerReference {
            api_version: types.api_version,
            kind: types.kind,
            name: self.object.name_any(),
            uid: self.object.uid().unwrap_or_default(),
            controller: Some(true),
            block_owner_deletion: None,
        }
    }

    pub(crate) fn owns(&self, object: &impl ResourceExt) -> bool {
        let uid = self.object.metadata.uid.as_ref();
        object.owner_references().iter().any(|owner| Some(&owner.uid) == uid)
    }

    /// Replaces the finalizers, unless the resource has changed since it was read.
    pub(crate) async fn set_finalizers(&self, finalizers: &[&str]) -> Result<()> {
        let patch =
            json!({ "metadata": { "resourceVersion": self.object.resource_version(), "finalizers": finalizers } });
        self.api
            .patch(&self.object.name_any(), &patch_params(), &Patch::Merge(patch))
            .await?;
        Ok(())
    }

    /// Writes the status if it has changed. A field that is null is removed.
    pub(crate) async fn report(
        &self,
        mut status: Value,
        mut conditions: Vec<Condition>,
        notes: &[StatusNote],
    ) -> Result<()> {
        let (before, name) = (&self.object.data["status"], self.object.name_any());
        conditions.extend(health::progress(notes));
        let doing = notes.iter().min_by_key(|note| note.reason).map(|note| &note.message);
        status["doing"] = json!(doing);
        status["observedGeneration"] = json!(self.object.metadata.generation);
        status["conditions"] = conditions
            .iter()
            .map(|condition| self.condition_json(condition))
            .collect();
        if status
            .as_object()
            .into_iter()
            .flatten()
            .all(|(field, value)| before[field] == *value)
        {
            return Ok(());
        }
        if before["doing"] != status["doing"] {
            info!(
                resource = name,
                activity = doing.map_or("none", String::as_str),
                "status changed"
            );
        }
        match self
            .api
            .patch_status(&name, &patch_params(), &Patch::Merge(json!({ "status": status })))
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            done => done
                .map(drop)
                .with_context(|| format!("cannot update the status of {name}")),
        }
    }

    /// Serializes a condition, and keeps its `lastTransitionTime` if its status is unchanged.
    fn condition_json(&self, condition: &Condition) -> Value {
        let holds = condition.status();
        let mut before = self.object.data["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        let same = before.find(|before| before["type"] == condition.kind && before["status"] == holds);
        json!({
            "type": condition.kind,
            "status": holds,
            "reason": condition.reason,
            "message": condition.message,
            "observedGeneration": self.object.metadata.generation,
            "lastTransitionTime": same.map_or_else(|| json!(format!("{:.0}", Timestamp::now())), |same| same["lastTransitionTime"].clone()),
        })
    }
}
