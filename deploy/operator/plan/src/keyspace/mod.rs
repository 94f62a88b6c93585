//! Plans the steps for a `SynodKeyspace`.
//!
//! A keyspace's name is unique in the whole cluster, but its resource is namespaced, and may be applied in several
//! regions. [`Owners`] records which namespace owns each name, and what each region requests. As a result, a tenant
//! cannot move or delete another tenant's keyspace, regions do not undo each other's changes, and a keyspace is deleted
//! only with its last resource.

mod change;
mod size_limit;
mod system;

use std::collections::{BTreeMap, BTreeSet};

use quorum::NodeId;
use quorum::goal::{SurvivalGoal, Survive};
use serde::{Deserialize, Serialize};

use crate::goal::CurrentGoal;
use crate::health::{self, Condition};
use crate::{ClusterState, GoalState, KeyspaceState, PlacementSpec, PlacementState, Reason, StatusNote};
pub use size_limit::{SizeLimit, SizeLimitError};
use system::AppliedSystem;

/// The desired state of a keyspace.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    /// `NAMESPACE/NAME` of the `SynodCluster`.
    pub cluster: String,
    /// The home region, where the keyspace's leader runs.
    pub home: String,
    /// The only regions that may have the keyspace. If there are none, the current placement is kept.
    pub regions: BTreeSet<String>,
    /// Whether the keyspace is on all nodes, which excludes `regions`.
    pub all_nodes: bool,
    /// The continuous backup that goes with `regions` or `all_nodes`: `cluster`, `none` or a URL.
    pub backup: Option<String>,
    /// The quorum system. If unset, Synod chooses one when it creates the keyspace.
    pub system: Option<String>,
    /// The survival goal, which excludes `system`. If unset, the current one is kept.
    pub survive: Option<Survive>,
    /// Whether the goal adapts to lost nodes.
    pub adapt: bool,
    /// The size limit. If unset, the current one is kept.
    pub size_limit: Option<SizeLimit>,
    /// Values for `synod keyspace create --accept-risk`.
    pub accept_risks: Vec<String>,
    /// What happens to the data when the resource is deleted.
    pub when_deleted: WhenDeleted,
    /// The Secret for the keyspace's clients.
    pub secret: Option<SecretSpec>,
    /// Whether a new keyspace without `secret` may accept clients without a login, although `default` requires one.
    pub no_auth: bool,
}

/// A request for a Secret with the keyspace's endpoint, CA and credentials.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SecretSpec {
    /// The name of the Secret, in the resource's namespace.
    pub name: String,
    /// Raising it by one changes the password.
    pub password_version: u32,
}

impl Spec {
    /// Returns the survival goal. It has no home region, because the keyspace's own applies.
    #[must_use]
    pub fn goal(&self) -> Option<SurvivalGoal> {
        let (home, adapt) = (None, self.adapt);
        self.survive.map(|survive| SurvivalGoal { survive, home, adapt })
    }

    /// Returns the placement, if the resource requests one.
    #[must_use]
    pub fn placement(&self) -> Option<PlacementSpec> {
        let (regions, backup) = (self.regions.clone(), self.backup.clone());
        (self.all_nodes || !regions.is_empty()).then_some(PlacementSpec { regions, backup })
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
    /// Whether clients must log in.
    pub auth_enabled: bool,
    /// Describes the pending change that makes the keyspace's members match the cluster's.
    pub following: Option<String>,
    /// Whether that change needs an administrator to do what `following` describes.
    pub blocked: bool,
    /// The names of the keyspace's members.
    pub members: Vec<String>,
    /// The placement, if the keyspace has one.
    pub placement: Option<PlacementState>,
    /// Whether the responding node is outside the placement and has no replica. A replica then provides the other
    /// fields.
    pub remote: bool,
    /// The reason why the node does not serve the keyspace, or, if it is `remote`, why no replica has responded.
    pub unserved: Option<String>,
    /// The leader.
    pub leader: Option<NodeId>,
    /// Whether the leader cannot commit.
    pub leader_lacks_quorum: bool,
    /// The current quorum system.
    pub quorum_system: String,
    /// The survival goal, if any.
    pub goal: Option<GoalState>,
    /// The size limit in bytes, if any.
    pub size_limit: Option<u64>,
}

/// The part of a resource's status that depends on whether this region has a replica.
#[derive(Clone, Debug)]
pub struct KeyspaceSummary {
    /// The condition `Ready`.
    pub ready: Condition,
    /// Whether the nodes of this region serve the keyspace's clients.
    pub is_local: bool,
    /// The current quorum system.
    pub system: String,
    /// The survival goal, and the nodes that count as lost.
    pub goal: Option<String>,
    /// The leader's name.
    pub leader: Option<String>,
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
    /// The quorum system that all regions request, once the keyspace has had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    applied_system: Option<AppliedSystem>,
    /// The requested survival goal, for each region whose resource has one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    goals: BTreeMap<String, SurvivalGoal>,
    /// The goal that all regions request, once the keyspace has had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    applied_goal: Option<SurvivalGoal>,
    /// The requested placement, for each region whose resource has one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    placements: BTreeMap<String, PlacementSpec>,
    /// The placement that all regions request, once the keyspace has had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    applied_placement: Option<PlacementSpec>,
    /// The requested size limit, for each region whose resource has one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    size_limits: BTreeMap<String, u64>,
    /// The size limit that all regions request, once the keyspace has had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    applied_size_limit: Option<u64>,
}

impl Owner {
    /// Returns a region whose request differs from that of `here`.
    fn differing_region(&self, here: &str) -> Option<&String> {
        let request = |region: &str| {
            (
                self.requests.get(region),
                self.goals.get(region),
                self.placements.get(region),
                self.size_limits.get(region),
            )
        };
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
    /// Creates the keyspace, or finishes an interrupted creation.
    Create,
    /// Moves the keyspace to the resource's home region.
    Move,
    /// Starts the move to this placement, with the resource's home and quorum system.
    Place(PlacementSpec),
    /// Applies the resource's quorum system.
    Reconfigure,
    /// Sets the survival goal.
    SetGoal(SurvivalGoal),
    /// Sets or removes the size limit.
    LimitSize(SizeLimit),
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
    /// The backup URLs that resources in other namespaces may choose.
    pub backup_urls: &'a [String],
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
        Some(
            Step::Create
            | Step::Move
            | Step::Place(_)
            | Step::Reconfigure
            | Step::SetGoal(_)
            | Step::LimitSize(_)
            | Step::Delete,
        ) if !store.synod.has_admin_token => Err(StatusNote::without_token()),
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
            owner.placements.retain(|region, _| requests.contains_key(region));
            owner.size_limits.retain(|region, _| requests.contains_key(region));
        }
        owners.retain(|name, owner| !owner.requests.is_empty() || self.find(name).is_some());
        owners
    }

    /// Returns the list's entry for the resource's keyspace, unless it is deleted or another namespace owns it.
    #[must_use]
    pub fn listing(&self, resource: &Resource) -> Option<&KeyspaceListing> {
        let listed = self.find(&resource.name).filter(|_| self.is_owned_by(resource));
        listed.filter(|listed| listed.deleted.is_none())
    }

    /// Returns whether the resource may get credentials now: its namespace owns the keyspace, and this region serves it.
    #[must_use]
    pub fn may_write_secret(&self, resource: &Resource) -> bool {
        !resource.deleting && self.summary(resource).is_some_and(|summary| summary.is_local)
    }

    /// Summarizes the resource's keyspace, or returns `None` if it has none that is open.
    #[must_use]
    pub fn summary(&self, resource: &Resource) -> Option<KeyspaceSummary> {
        let listed = self.listing(resource).filter(|listed| !listed.restoring)?;
        if let Some(log) = self.log(&listed.name) {
            return Some(KeyspaceSummary {
                ready: health::ready(log),
                is_local: true,
                system: log.newest.spec().to_string(),
                goal: log.describe_goal(),
                leader: log.leader_name().map(str::to_owned),
            });
        }
        let cluster = &self.synod.default.newest;
        let leader = listed.leader.and_then(|leader| cluster.member(leader));
        listed.remote.then(|| KeyspaceSummary {
            ready: health::ready_elsewhere(listed),
            is_local: false,
            system: listed.quorum_system.clone(),
            goal: listed.goal.as_ref().map(|goal| goal.describe(cluster)),
            leader: leader.map(|leader| leader.name.clone()),
        })
    }

    /// Returns the keyspace's goal, if a replica in this region or in another reports it.
    fn current_goal<'k>(&'k self, listed: &'k KeyspaceListing) -> Option<CurrentGoal<'k>> {
        let remote = (listed.remote && listed.unserved.is_none()).then_some(CurrentGoal {
            name: &listed.name,
            home: &listed.home,
            state: listed.goal.as_ref(),
        });
        self.log(&listed.name).map(KeyspaceState::current_goal).or(remote)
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
            let message = format!(
                "the resource in {region} has another home, system, goal, size limit, regions or backup: apply the same one everywhere"
            );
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
            return self.unless_recovering(self.create(resource).map(Some));
        };
        if listed.deleted.is_some() {
            return Err(StatusNote::needs_decision(format!(
                "the keyspace was deleted. To restore it: synod keyspace undelete {name}"
            )));
        }
        if !owner.existed && listed.restoring {
            return self.unless_recovering(self.create(resource).map(Some));
        }
        let Some(current) = self.current_goal(listed).filter(|_| !listed.restoring) else {
            let unanswered = listed.unserved.as_deref().filter(|_| listed.remote);
            let message = unanswered.unwrap_or("the keyspace is being opened or restored");
            return Err(StatusNote::new(Reason::WaitsForSynod, message));
        };
        // The limit and the other settings do not wait for each other.
        match size_limit::plan(spec, &owner, listed) {
            step @ Ok(Some(_)) => step,
            settled => self
                .unless_recovering(self.change(resource, &owner, listed, current))?
                .map_or(settled, |step| Ok(Some(step))),
        }
    }

    /// Holds back a change during a recovery. An obstacle is hidden too, because its remedy assumes the usual voters.
    fn unless_recovering(&self, change: Result<Option<Step>, StatusNote>) -> Result<Option<Step>, StatusNote> {
        match &self.synod.recovery {
            Some(recovery) if change != Ok(None) => Err(recovery.keyspace_note()),
            _ => change,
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
        // A keyspace with a Secret is closed, like one that is being restored, until it has its password.
        let listed = self.find(&resource.name).filter(|listed| listed.deleted.is_none());
        let may_be_closed = listed.is_some_and(|listed| listed.restoring || self.current_goal(listed).is_none());
        let is_being_created = may_be_closed && resource.spec.secret.is_some() && !owner.requests.is_empty();
        owner.existed = exists && !is_being_created || owner.existed && !owner.requests.is_empty();
        let request = (resource.spec.home.clone(), resource.spec.system.clone());
        let (goal, placement) = (resource.spec.goal(), resource.spec.placement());
        let had_goal = !owner.requests.is_empty() && owner.applied_goal == goal;
        let had_placement = !owner.requests.is_empty() && owner.applied_placement == placement;
        let limit = resource.spec.size_limit.map(|limit| limit.0);
        let had_limit = !owner.requests.is_empty() && owner.applied_size_limit == limit;
        if owner.requests.is_empty() {
            owner.applied_system = None;
        }
        set_request(&mut owner.size_limits, self.region, limit);
        owner.requests.insert(self.region.to_owned(), request);
        set_request(&mut owner.goals, self.region, goal.clone());
        set_request(&mut owner.placements, self.region, placement.clone());
        // Regions that disagree would overwrite each other's record.
        if let (None, Some(listed)) = (owner.differing_region(self.region), self.find(&resource.name)) {
            owner.applied_placement = placement.filter(|wanted| had_placement || wanted.matches(listed));
            let (system, recorded) = (resource.spec.system.as_deref(), owner.applied_system.take());
            owner.applied_system = system.and_then(|text| self.applied_system(text, recorded, listed));
            if let Some(current) = self.current_goal(listed) {
                owner.applied_goal = current.applied(goal, had_goal);
                owner.applied_size_limit =
                    limit.filter(|wanted| had_limit || *wanted == listed.size_limit.unwrap_or(0));
            }
        }
        Ok(owner)
    }
}

/// Sets or removes the request of a region.
fn set_request<T>(requests: &mut BTreeMap<String, T>, region: &str, request: Option<T>) {
    requests.remove(region);
    requests.extend(request.map(|request| (region.to_owned(), request)));
}
