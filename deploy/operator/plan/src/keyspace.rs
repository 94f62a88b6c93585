//! Plans the steps for a `SynodKeyspace`.
//!
//! A keyspace's name is unique in the whole cluster, but its resource is namespaced, and may be applied in several
//! regions. [`Owners`] records which namespace owns each name, and what each region requests. As a result, a tenant
//! cannot move or delete another tenant's keyspace, regions do not undo each other's changes, and a keyspace is deleted
//! only with its last resource.

use std::collections::BTreeMap;

use quorum::goal::{SurvivalGoal, Survive};
use quorum::{Proposal, SystemSpec};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, KeyspaceState, Reason, StatusNote, goal};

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
    /// The survival goal, which excludes `system`. If unset, the current one is kept.
    pub survive: Option<Survive>,
    /// Whether the goal adapts to lost nodes.
    pub adapt: bool,
    /// Values for `synod keyspace create --accept-risk`.
    pub accept_risks: Vec<String>,
    /// What happens to the data when the resource is deleted.
    pub when_deleted: WhenDeleted,
}

impl Spec {
    /// Returns the survival goal. It has no home region, because the keyspace's own applies.
    #[must_use]
    pub fn goal(&self) -> Option<SurvivalGoal> {
        let (home, adapt) = (None, self.adapt);
        self.survive.map(|survive| SurvivalGoal { survive, home, adapt })
    }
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
    /// The requested survival goal, for each region whose resource has one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    goals: BTreeMap<String, SurvivalGoal>,
    /// The goal that all regions request, once the keyspace has had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    applied_goal: Option<SurvivalGoal>,
}

impl Owner {
    /// Returns a region whose request differs from that of `here`.
    fn differing_region(&self, here: &str) -> Option<&String> {
        let request = |region: &str| (self.requests.get(region), self.goals.get(region));
        self.requests.keys().find(|region| request(region) != request(here))
    }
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
    /// Sets the survival goal.
    SetGoal(SurvivalGoal),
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
        Some(Step::Create | Step::Move | Step::Reconfigure | Step::SetGoal(_) | Step::Delete)
            if !store.synod.has_admin_token =>
        {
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
        for (name, owner) in &mut owners {
            let (namespace, requests) = (&owner.namespace, &mut owner.requests);
            let is_here = resources
                .iter()
                .any(|here| here.name == *name && here.namespace == *namespace);
            requests.retain(|region, _| self.has_region(region) && (region != self.region || is_here));
            owner.goals.retain(|region, _| requests.contains_key(region));
        }
        owners.retain(|name, owner| !owner.requests.is_empty() || self.find(name).is_some());
        owners
    }

    fn find(&self, name: &str) -> Option<&KeyspaceListing> {
        self.listed.iter().find(|listed| listed.name == name)
    }

    fn log(&self, name: &str) -> Option<&KeyspaceState> {
        self.synod.others.iter().find(|log| log.name == name)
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
        if let Some(region) = owner.differing_region(self.region) {
            let message =
                format!("the resource in {region} has another home, system or goal: apply the same one everywhere");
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
            self.check_goal(spec)?;
            return Ok(Some(Step::Create));
        };
        if listed.deleted.is_some() {
            return Err(StatusNote::needs_decision(format!(
                "the keyspace was deleted. To restore it: synod keyspace undelete {name}"
            )));
        }
        let log = self.log(name).filter(|_| !listed.restoring);
        let log =
            log.ok_or_else(|| StatusNote::new(Reason::WaitsForSynod, "the keyspace is being opened or restored"))?;
        self.change(spec, &owner, listed, log)
    }

    /// Returns the next step for a keyspace that exists, and on whose resource all regions agree.
    fn change(
        &self,
        spec: &Spec,
        owner: &Owner,
        listed: &KeyspaceListing,
        log: &KeyspaceState,
    ) -> Result<Option<Step>, StatusNote> {
        if listed.home != spec.home {
            return Ok(Some(Step::Move));
        }
        if spec.system.is_some() {
            log.check_no_goal("system")?;
        }
        if let Some(goal) = spec.goal() {
            if !log.has_goal(&goal) {
                if owner.applied_goal.is_some() {
                    return Err(log.goal_overridden(&goal));
                }
                self.check_goal(spec)?;
                return Ok(Some(Step::SetGoal(goal)));
            }
            log.check_goal_in_force()?;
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
        let goal = resource.spec.goal();
        let was_applied = !owner.requests.is_empty() && owner.applied_goal == goal;
        owner.requests.insert(self.region.to_owned(), request);
        owner.goals.remove(self.region);
        owner
            .goals
            .extend(goal.clone().map(|goal| (self.region.to_owned(), goal)));
        // Regions that disagree would overwrite each other's record.
        if let (None, Some(log)) = (owner.differing_region(self.region), self.log(&resource.name)) {
            owner.applied_goal = log.applied_goal(goal, was_applied);
        }
        Ok(owner)
    }

    /// Checks that the cluster's members can meet the resource's survival goal, if it has one.
    fn check_goal(&self, spec: &Spec) -> Result<(), StatusNote> {
        let Some(mut goal) = spec.goal() else { return Ok(()) };
        goal.home = Some(spec.home.clone());
        goal::check_members(&goal, self.synod.default.newest.members())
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
