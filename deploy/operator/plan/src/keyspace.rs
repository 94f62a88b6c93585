//! Plans the steps for a `SynodKeyspace`.
//!
//! A keyspace's name is unique in the whole cluster, but its resource is namespaced, and may be applied in several
//! regions. [`Owners`] records which namespace owns each name, and what each region requests. As a result, a tenant
//! cannot move or delete another tenant's keyspace, regions do not undo each other's changes, and a keyspace is deleted
//! only with its last resource.

use std::collections::BTreeMap;

use quorum::{Proposal, SystemSpec};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, Reason, StatusNote};

/// The desired state of a keyspace.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    /// `NAMESPACE/NAME` of the `SynodCluster`.
    pub cluster: String,
    /// The home region, where the keyspace's leader runs.
    pub home: String,
    /// The quorum system. If unset, Synod chooses one when it creates the keyspace.
    pub system: Option<String>,
    /// Values for `synod keyspace create --accept-risk`.
    pub accept_risks: Vec<String>,
    /// What happens to the data when the resource is deleted.
    pub when_deleted: WhenDeleted,
}

/// What happens to a keyspace when its last resource is deleted.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum WhenDeleted {
    /// The keyspace is kept.
    #[default]
    Keep,
    /// The operator runs `synod keyspace delete`, which can be undone for a day.
    Delete,
}

/// A `SynodKeyspace` resource.
#[derive(Clone, Debug)]
pub struct Resource {
    /// The resource's namespace.
    pub namespace: String,
    /// The name of both the resource and the keyspace.
    pub name: String,
    /// The desired state.
    pub spec: Spec,
    /// Whether the resource is being deleted.
    pub deleting: bool,
    /// Whether the resource has the operator's finalizer.
    pub has_finalizer: bool,
}

/// An entry of `GET /v1/keyspaces`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct KeyspaceListing {
    /// The keyspace's name.
    pub name: String,
    /// The keyspace's home region.
    pub home: String,
    /// When the keyspace was deleted.
    pub deleted: Option<u64>,
    /// Whether a backup is being restored into the keyspace.
    pub restoring: bool,
    /// Describes the pending change that makes the keyspace's members match the cluster's.
    pub following: Option<String>,
    /// Whether that change needs an administrator to do what `following` describes.
    pub blocked: bool,
}

/// The owner of each keyspace, by name. Stored in a key in Synod.
pub type Owners = BTreeMap<String, Owner>;

/// The namespace that owns a keyspace. Ownership lasts as long as the keyspace exists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Owner {
    namespace: String,
    /// A keyspace that has existed is never recreated, because an administrator may be restoring it.
    existed: bool,
    /// The requested home and quorum system, for each region that has a resource.
    #[serde(rename = "wishes")]
    requests: BTreeMap<String, (String, Option<String>)>,
}

/// An action of the operator on a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Adds or removes the resource's finalizer.
    SetFinalizer(bool),
    /// Compares and swaps the owners.
    Record(Owners),
    /// Creates the keyspace.
    Create,
    /// Moves the keyspace to the resource's home region.
    Move,
    /// Applies the resource's quorum system.
    Reconfigure,
    /// Deletes the keyspace.
    Delete,
}

/// The inputs for planning in one region. The keyspace list must be read after the owners, and from the same node.
#[derive(Copy, Clone, Debug)]
pub struct KeyspaceContext<'a> {
    /// The operator's region.
    pub region: &'a str,
    /// The nodes' namespace. Only resources in it may adopt existing keyspaces.
    pub namespace: &'a str,
    /// The state of the cluster and its keyspaces.
    pub synod: &'a ClusterState,
    /// The keyspace list.
    pub listed: &'a [KeyspaceListing],
    /// The keyspaces' owners.
    pub owners: &'a Owners,
}

/// Returns the next step for a resource, or `None` if the keyspace matches it. An error explains why no step is
/// possible now.
pub fn plan(resource: &Resource, store: KeyspaceContext<'_>) -> Result<Option<Step>, StatusNote> {
    if let Some(step) = finalizer_step(resource) {
        return Ok(Some(step));
    }
    let step = if resource.deleting {
        store.delete(resource)
    } else {
        store.keep(resource)?
    };
    match step {
        Some(Step::Create | Step::Move | Step::Reconfigure | Step::Delete) if !store.synod.has_admin_token => {
            Err(StatusNote::without_token())
        }
        step => Ok(step),
    }
}

/// Returns the step that updates the finalizer, which needs no cluster. Only a resource with `whenDeleted: Delete` has
/// the finalizer.
#[must_use]
pub fn finalizer_step(resource: &Resource) -> Option<Step> {
    let deletes = resource.spec.when_deleted == WhenDeleted::Delete;
    (resource.has_finalizer != deletes && !(deletes && resource.deleting)).then_some(Step::SetFinalizer(deletes))
}

impl KeyspaceContext<'_> {
    /// Returns whether the resource's namespace owns the keyspace of its name.
    #[must_use]
    pub fn is_owned_by(&self, resource: &Resource) -> bool {
        let owner = self.owners.get(&resource.name);
        owner.is_some_and(|owner| owner.namespace == resource.namespace)
    }

    /// Returns the owners without the requests of deleted resources and removed regions, and without names that are
    /// free again.
    #[must_use]
    pub fn pruned_owners(&self, resources: &[Resource]) -> Owners {
        let mut owners = self.owners.clone();
        for (
            name,
            Owner {
                namespace, requests, ..
            },
        ) in &mut owners
        {
            let is_here = resources
                .iter()
                .any(|here| here.name == *name && here.namespace == *namespace);
            requests.retain(|region, _| self.has_region(region) && (region != self.region || is_here));
        }
        owners.retain(|name, owner| !owner.requests.is_empty() || self.find(name).is_some());
        owners
    }

    fn find(&self, name: &str) -> Option<&KeyspaceListing> {
        self.listed.iter().find(|listed| listed.name == name)
    }

    fn has_region(&self, region: &str) -> bool {
        self.synod
            .default
            .newest
            .members()
            .iter()
            .any(|member| member.region == region)
    }

    fn record(&self, name: &str, owner: Owner) -> Step {
        let mut owners = self.owners.clone();
        owners.insert(name.to_owned(), owner);
        Step::Record(owners)
    }

    fn delete(&self, resource: &Resource) -> Option<Step> {
        if !resource.has_finalizer {
            return None;
        }
        let Some(owner) = self.owners.get(&resource.name).filter(|_| self.is_owned_by(resource)) else {
            return Some(Step::SetFinalizer(false));
        };
        let mut without = owner.clone();
        without.requests.remove(self.region);
        let is_there = self.find(&resource.name).is_some_and(|listed| listed.deleted.is_none());
        // The request is removed first: if two regions delete at once, the second then sees that it is the last.
        Some(if without != *owner {
            self.record(&resource.name, without)
        } else if is_there && owner.requests.is_empty() {
            Step::Delete
        } else {
            Step::SetFinalizer(false)
        })
    }

    fn keep(&self, resource: &Resource) -> Result<Option<Step>, StatusNote> {
        let (name, spec) = (&resource.name, &resource.spec);
        let owner = self.claim(resource)?;
        if self.owners.get(name) != Some(&owner) {
            return Ok(Some(self.record(name, owner)));
        }
        if let Some((region, _)) = owner
            .requests
            .iter()
            .find(|(_, request)| **request != owner.requests[self.region])
        {
            let message = format!("the resource in {region} has another home or system: apply the same one everywhere");
            return Err(StatusNote::new(Reason::WaitsForRegion, message));
        }
        if !self.has_region(&spec.home) {
            return Err(StatusNote::needs_decision(format!(
                "the cluster has no member in {}: choose another home region",
                spec.home
            )));
        }
        let Some(listed) = self.find(name) else {
            if owner.existed {
                return Err(StatusNote::needs_decision(
                    "the keyspace was purged: restore it, or delete this resource everywhere and apply it again"
                        .to_owned(),
                ));
            }
            self.system(spec)?;
            return Ok(Some(Step::Create));
        };
        if listed.deleted.is_some() {
            return Err(StatusNote::needs_decision(format!(
                "the keyspace was deleted. To restore it: synod keyspace undelete {name}"
            )));
        }
        let log = self
            .synod
            .others
            .iter()
            .find(|log| log.name == *name && !listed.restoring);
        let log =
            log.ok_or_else(|| StatusNote::new(Reason::WaitsForSynod, "the keyspace is being opened or restored"))?;
        if listed.home != spec.home {
            return Ok(Some(Step::Move));
        }
        match (self.system(spec)?, &listed.following) {
            (Some(system), following) if system != *log.newest.spec() && (following.is_none() || listed.blocked) => {
                Ok(Some(Step::Reconfigure))
            }
            (_, Some(following)) if listed.blocked => Err(StatusNote::needs_decision(following.clone())),
            (_, Some(following)) => Err(StatusNote::new(Reason::Reconfiguring, following)),
            (_, None) => Ok(None),
        }
    }

    /// Returns the keyspace's owner, updated with this resource's request.
    fn claim(&self, resource: &Resource) -> Result<Owner, StatusNote> {
        let exists = self.find(&resource.name).is_some();
        let mut owner = self.owners.get(&resource.name).cloned().unwrap_or_default();
        let is_free = owner.requests.is_empty() && (!exists || resource.namespace == self.namespace);
        if !is_free && !self.is_owned_by(resource) {
            return Err(StatusNote::needs_decision(format!(
                "the keyspace {} is not owned by this namespace: choose another name",
                resource.name
            )));
        }
        owner.namespace.clone_from(&resource.namespace);
        owner.existed = exists || owner.existed && !owner.requests.is_empty();
        let request = (resource.spec.home.clone(), resource.spec.system.clone());
        owner.requests.insert(self.region.to_owned(), request);
        Ok(owner)
    }

    /// Parses the resource's quorum system, and validates it against the cluster's members.
    fn system(&self, spec: &Spec) -> Result<Option<SystemSpec>, StatusNote> {
        let (Some(text), cluster) = (&spec.system, &self.synod.default.newest) else {
            return Ok(None);
        };
        let misfit = |reason: String| {
            StatusNote::needs_decision(format!(
                "{reason}. Choose a system that fits the members of the cluster"
            ))
        };
        let system = SystemSpec::read(text, cluster.members()).map_err(|fault| misfit(fault.to_string()))?;
        let proposal = Proposal {
            system,
            ..cluster.proposal().clone()
        };
        let wanted = cluster
            .followed_by(proposal)
            .map_err(|faults| misfit(faults.to_string()))?;
        Ok(Some(wanted.spec().clone()))
    }
}
