//! Plans the creation of a keyspace, and the changes of its placement, home, survival goal and quorum system.
//!
//! These steps need only the keyspace list, so the operator of a region without a replica can take them too. The
//! exception is a change of the quorum system.

use std::collections::BTreeSet;

use quorum::goal::SurvivalGoal;
use quorum::{Member, Proposal, SystemSpec};

use super::{KeyspaceContext, KeyspaceListing, Owner, Resource, Spec, Step};
use crate::goal::{self, CurrentGoal};
use crate::placement::{self, PlacementSpec};
use crate::{Reason, StatusNote};

impl KeyspaceContext<'_> {
    /// Returns the step that creates the keyspace, if the cluster can provide what the resource requests.
    pub(super) fn create(&self, resource: &Resource) -> Result<Step, StatusNote> {
        let (spec, wanted) = (&resource.spec, resource.spec.placement().unwrap_or_default());
        if spec.secret.is_none() && !spec.no_auth && self.find("default").is_some_and(|listed| listed.auth_enabled) {
            return Err(StatusNote::needs_decision(
                "default requires a login, but this keyspace would not: set secret, or allow that with noAuth",
            ));
        }
        self.check_backup_url(resource, &wanted)?;
        let members = self.members(spec, &wanted.regions)?;
        self.check_system(spec, &members)?;
        spec.goal().map_or(Ok(()), |goal| check_goal(goal, spec, &members))?;
        Ok(Step::Create)
    }

    /// Returns the next step for a keyspace that exists, and on whose resource all regions agree.
    pub(super) fn change(
        &self,
        resource: &Resource,
        owner: &Owner,
        listed: &KeyspaceListing,
        current: CurrentGoal<'_>,
    ) -> Result<Option<Step>, StatusNote> {
        let spec = &resource.spec;
        if let Some(wanted) = spec.placement().filter(|wanted| !wanted.matches(listed)) {
            if owner.applied_placement.is_some() {
                return Err(wanted.overridden(listed, &spec.home));
            }
            return self.place(resource, wanted, current).map(Some);
        }
        // A move sets the home and the quorum system itself. Another goal or home may unblock it.
        let moving = listed.move_note();
        if let Some(note) = moving.clone().filter(|note| note.reason != Reason::NeedsDecision) {
            return Err(note);
        }
        let regions = listed.placement.as_ref().map(|placement| placement.regions.clone());
        let members = self.members(spec, &regions.unwrap_or_default())?;
        if listed.home != spec.home {
            return Ok(Some(Step::Move));
        }
        if spec.system.is_some() {
            current.check_none("system")?;
        }
        if let Some(goal) = spec.goal().filter(|goal| !current.is(goal)) {
            if owner.applied_goal.is_some() {
                return Err(current.overridden(&goal));
            }
            check_goal(goal.clone(), spec, &members)?;
            return Ok(Some(Step::SetGoal(goal)));
        }
        moving.map_or(Ok(()), Err)?;
        if spec.survive.is_some() {
            current.check_in_force()?;
        }
        let differs = (spec.system.as_ref()).is_some_and(|text| !self.follows_system(text, owner, listed));
        if differs {
            self.check_system(spec, &members)?;
        }
        self.change_system(differs, listed)
    }

    /// Returns the next step towards a placement that the keyspace does not have.
    fn place(&self, resource: &Resource, wanted: PlacementSpec, current: CurrentGoal<'_>) -> Result<Step, StatusNote> {
        let spec = &resource.spec;
        self.check_backup_url(resource, &wanted)?;
        let members = self.members(spec, &wanted.regions)?;
        if spec.system.is_some() {
            current.check_none("system")?;
        }
        self.check_system(spec, &members)?;
        spec.goal().map_or(Ok(()), |goal| check_goal(goal, spec, &members))?;
        // The nodes refuse regions that cannot meet the current goal, so in that case the new goal comes first.
        let kept = current.goal().map_or(Ok(()), |goal| check_goal(goal, spec, &members));
        match (kept, spec.goal()) {
            (Ok(()), _) => Ok(Step::Place(wanted)),
            (Err(_), Some(goal)) => Ok(Step::SetGoal(goal)),
            (Err(note), None) => Err(StatusNote::needs_decision(format!(
                "{}. Choose other regions, set survive, or run: synod keyspace goal {} --none",
                note.message, resource.name
            ))),
        }
    }

    /// Plans the change of a quorum system that `differs`, and otherwise reports pending membership changes.
    fn change_system(&self, differs: bool, listed: &KeyspaceListing) -> Result<Option<Step>, StatusNote> {
        let log = self.log(&listed.name);
        match &listed.following {
            following if differs && (following.is_none() || listed.blocked) => match log {
                Some(_) => Ok(Some(Step::Reconfigure)),
                None => Err(StatusNote::new(
                    Reason::WaitsForRegion,
                    "only a region with a replica can change the quorum system: apply this resource there too",
                )),
            },
            Some(following) if listed.blocked => Err(StatusNote::needs_decision(following.clone())),
            Some(following) => Err(StatusNote::new(Reason::Reconfiguring, following)),
            None => Ok(None),
        }
    }

    /// Returns the cluster's members in these regions, which must include the resource's home.
    fn members(&self, spec: &Spec, regions: &BTreeSet<String>) -> Result<Vec<Member>, StatusNote> {
        if !regions.is_empty() && !regions.contains(&spec.home) {
            return Err(StatusNote::needs_decision(format!(
                "the home {} is outside the keyspace's regions ({}): change home or regions",
                spec.home,
                placement::join(regions, ", ")
            )));
        }
        if let Some(unknown) = spec.regions.iter().find(|region| !self.has_region(region)) {
            return Err(StatusNote::needs_decision(format!(
                "the cluster has no member in {unknown}: remove it from regions"
            )));
        }
        Ok(placement::members_in(regions, &self.synod.default.newest))
    }

    /// Checks that the cluster's administrator has allowed the backup URL. The nodes write there with their own
    /// credentials, so a tenant must not be free to choose it.
    fn check_backup_url(&self, resource: &Resource, wanted: &PlacementSpec) -> Result<(), StatusNote> {
        let Some(url) = wanted.backup_url().filter(|_| resource.namespace != self.namespace) else {
            return Ok(());
        };
        if self.backup_urls.iter().any(|known| placement::is_same_url(known, url)) {
            return Ok(());
        }
        Err(StatusNote::needs_decision(format!(
            "the backup URL {url} is not allowed: add it to backupUrls of the SynodCluster"
        )))
    }

    /// Parses the resource's quorum system, and validates it against the keyspace's members.
    fn check_system(&self, spec: &Spec, members: &[Member]) -> Result<(), StatusNote> {
        let (Some(text), cluster) = (&spec.system, &self.synod.default.newest) else {
            return Ok(());
        };
        let misfit = |reason: String| {
            StatusNote::needs_decision(format!(
                "{reason}. Choose a system that fits the keyspace's {} members",
                members.len()
            ))
        };
        let proposal = Proposal {
            system: SystemSpec::read(text, members).map_err(|fault| misfit(fault.to_string()))?,
            members: members.to_vec(),
            ..cluster.proposal().clone()
        };
        cluster
            .followed_by(proposal)
            .map_err(|faults| misfit(faults.to_string()))?;
        Ok(())
    }
}

/// Checks that these members can meet a goal with the resource's home.
fn check_goal(mut goal: SurvivalGoal, spec: &Spec, members: &[Member]) -> Result<(), StatusNote> {
    goal.home = Some(spec.home.clone());
    goal::check_members(&goal, members)
}
