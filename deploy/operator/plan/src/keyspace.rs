//! The resource `SynodKeyspace`.
//!
//! A keyspace has one name in the whole cluster, but its resource is in a namespace, and may be applied in several regions. [`Owners`]
//! says which namespace has each name, and what each region asks for. So a tenant cannot move or delete another's keyspace, regions
//! do not undo each other's changes, and a keyspace is deleted only with its last resource.

use std::collections::BTreeMap;

use quorum::{Proposal, SystemSpec};
use serde::{Deserialize, Serialize};

use crate::{Note, Reason, Synod};

/// What a keyspace is to be.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    /// `NAMESPACE/NAME` of the `SynodCluster`.
    pub cluster: String,
    /// The region from which it is led.
    pub home: String,
    /// Without one, Synod chooses when it creates the keyspace.
    pub system: Option<String>,
    /// As `synod keyspace create --accept-risk` names them.
    pub accept_risks: Vec<String>,
    /// What the deletion of the resource means for the data.
    pub when_deleted: WhenDeleted,
}

/// What the deletion of a resource means for the data.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum WhenDeleted {
    /// Nothing.
    #[default]
    Keep,
    /// `synod keyspace delete`, which can be undone for a day.
    Delete,
}

/// A resource.
#[derive(Clone, Debug)]
pub struct Resource {
    /// Its namespace.
    pub namespace: String,
    /// Its name, and that of the keyspace.
    pub name: String,
    /// What it asks for.
    pub spec: Spec,
    /// Whether it is being deleted.
    pub deleting: bool,
    /// Whether it has the operator's finalizer.
    pub held: bool,
}

/// A keyspace in `GET /v1/keyspaces`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Listed {
    /// Its name.
    pub name: String,
    /// The region where it is at home.
    pub home: String,
    /// When it was deleted.
    pub deleted: Option<u64>,
    /// Whether a backup is being restored into it.
    pub restoring: bool,
    /// How its members are to change until they are those of the cluster.
    pub following: Option<String>,
    /// Whether they cannot, until somebody does what `following` says.
    pub blocked: bool,
}

/// A key in Synod: the owners by the names of their keyspaces.
pub type Owners = BTreeMap<String, Owner>;

/// Whose a keyspace is. It stays so for as long as the keyspace exists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Owner {
    namespace: String,
    /// One that has existed is never created again: somebody may be restoring it.
    existed: bool,
    /// Home and system, by the regions that have a resource.
    wishes: BTreeMap<String, (String, Option<String>)>,
}

/// All that an operator ever does for a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The resource gets the finalizer, or loses it.
    Hold(bool),
    /// The owners are replaced if they have not changed since they were read.
    Record(Owners),
    /// The keyspace is created.
    Create,
    /// It gets the resource's home.
    Move,
    /// It gets the resource's quorum system.
    Reconfigure,
    /// It is deleted.
    Delete,
}

/// A cluster as its operator in one region sees it. The list must be read after the owners, and at the same node.
#[derive(Copy, Clone, Debug)]
pub struct Store<'a> {
    /// The operator's region.
    pub region: &'a str,
    /// The namespace of the nodes. Only resources there may take over keyspaces that exist.
    pub namespace: &'a str,
    /// Its logs.
    pub synod: &'a Synod,
    /// Its keyspaces.
    pub listed: &'a [Listed],
    /// Their owners.
    pub owners: &'a Owners,
}

/// The next step for a resource; none if all is as it asks.
///
/// # Errors
/// Why no step is possible now.
pub fn plan(resource: &Resource, store: Store<'_>) -> Result<Option<Step>, Note> {
    if let Some(step) = hold(resource) {
        return Ok(Some(step));
    }
    let step = if resource.deleting {
        store.delete(resource)
    } else {
        store.keep(resource)?
    };
    match step {
        Some(Step::Create | Step::Move | Step::Reconfigure | Step::Delete) if !store.synod.takes_changes => {
            Err(Note::without_token())
        }
        step => Ok(step),
    }
}

/// The step that needs no cluster: only a resource whose deletion deletes data has the finalizer.
#[must_use]
pub fn hold(resource: &Resource) -> Option<Step> {
    let deletes = resource.spec.when_deleted == WhenDeleted::Delete;
    (resource.held != deletes && !(deletes && resource.deleting)).then_some(Step::Hold(deletes))
}

impl Store<'_> {
    /// Whether the keyspace of this name is the resource's.
    #[must_use]
    pub fn is_owned_by(&self, resource: &Resource) -> bool {
        let owner = self.owners.get(&resource.name);
        owner.is_some_and(|owner| owner.namespace == resource.namespace)
    }

    /// The owners without the wishes of resources and regions that are gone, and without names that are free again.
    #[must_use]
    pub fn tidied(&self, resources: &[Resource]) -> Owners {
        let mut owners = self.owners.clone();
        for (name, Owner { namespace, wishes, .. }) in &mut owners {
            let is_here = resources
                .iter()
                .any(|here| here.name == *name && here.namespace == *namespace);
            wishes.retain(|region, _| self.has_region(region) && (region != self.region || is_here));
        }
        owners.retain(|name, owner| !owner.wishes.is_empty() || self.find(name).is_some());
        owners
    }

    fn find(&self, name: &str) -> Option<&Listed> {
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
        if !resource.held {
            return None;
        }
        let Some(owner) = self.owners.get(&resource.name).filter(|_| self.is_owned_by(resource)) else {
            return Some(Step::Hold(false));
        };
        let mut without = owner.clone();
        without.wishes.remove(self.region);
        let is_there = self.find(&resource.name).is_some_and(|listed| listed.deleted.is_none());
        // The wish goes first: of two regions that delete at once, the second then knows that it is the last.
        Some(if without != *owner {
            self.record(&resource.name, without)
        } else if is_there && owner.wishes.is_empty() {
            Step::Delete
        } else {
            Step::Hold(false)
        })
    }

    fn keep(&self, resource: &Resource) -> Result<Option<Step>, Note> {
        let decide = |message: String| Note::new(Reason::NeedsDecision, message);
        let (name, spec) = (&resource.name, &resource.spec);
        let owner = self.claim(resource).map_err(decide)?;
        if self.owners.get(name) != Some(&owner) {
            return Ok(Some(self.record(name, owner)));
        }
        if let Some((region, _)) = owner
            .wishes
            .iter()
            .find(|(_, wish)| **wish != owner.wishes[self.region])
        {
            let message = format!("the resource in {region} has another home or system: apply the same one everywhere");
            return Err(Note::new(Reason::WaitsForRegion, message));
        }
        if !self.has_region(&spec.home) {
            return Err(decide(format!(
                "the cluster has no member in {}: name another home",
                spec.home
            )));
        }
        let Some(listed) = self.find(name) else {
            if owner.existed {
                return Err(decide(
                    "it was erased: restore it, or delete this resource everywhere and apply it again".to_owned(),
                ));
            }
            self.system(spec).map_err(decide)?;
            return Ok(Some(Step::Create));
        };
        if listed.deleted.is_some() {
            return Err(decide(format!(
                "it was deleted. To have it back: synod keyspace undelete {name}"
            )));
        }
        let log = self
            .synod
            .others
            .iter()
            .find(|log| log.name == *name && !listed.restoring);
        let log = log.ok_or_else(|| Note::new(Reason::WaitsForSynod, "it is being opened or restored"))?;
        if listed.home != spec.home {
            return Ok(Some(Step::Move));
        }
        match (self.system(spec).map_err(decide)?, &listed.following) {
            (Some(system), following) if system != *log.newest.spec() && (following.is_none() || listed.blocked) => {
                Ok(Some(Step::Reconfigure))
            }
            (_, Some(following)) if listed.blocked => Err(decide(following.clone())),
            (_, Some(following)) => Err(Note::new(Reason::Reconfiguring, following)),
            (_, None) => Ok(None),
        }
    }

    /// The keyspace's owner with this resource's wish.
    fn claim(&self, resource: &Resource) -> Result<Owner, String> {
        let exists = self.find(&resource.name).is_some();
        let mut owner = self.owners.get(&resource.name).cloned().unwrap_or_default();
        let is_free = owner.wishes.is_empty() && (!exists || resource.namespace == self.namespace);
        if !is_free && !self.is_owned_by(resource) {
            return Err(format!(
                "the keyspace {} is not of this namespace: take another name",
                resource.name
            ));
        }
        owner.namespace.clone_from(&resource.namespace);
        owner.existed = exists || owner.existed && !owner.wishes.is_empty();
        let wish = (resource.spec.home.clone(), resource.spec.system.clone());
        owner.wishes.insert(self.region.to_owned(), wish);
        Ok(owner)
    }

    /// The quorum system that a resource names, if it fits the members of the cluster.
    fn system(&self, spec: &Spec) -> Result<Option<SystemSpec>, String> {
        let (Some(text), cluster) = (&spec.system, &self.synod.default.newest) else {
            return Ok(None);
        };
        let misfit = |reason: String| format!("{reason}. Name a system that fits the members of the cluster");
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
