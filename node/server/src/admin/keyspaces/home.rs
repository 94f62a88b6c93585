//! Creates keyspaces, and moves them to another home region.

use std::collections::BTreeSet;

use admin_api::keyspaces::InitialPlacement;
use base::random::random_u64;
use base::shell::{option, quote};
use control::assessment::{Change, Problem, assess_creation};
use engine::capacity::admit_keyspace;
use engine::requests::RequestHandle;
use quorum::goal::SurvivalGoal;
use quorum::{Configuration, Epoch, Member, Proposal};
use resources::limits::check_new_keyspace;
use settings::keyspace::check_name;
use settings::restored::RESTORE_EPOCH;
use status::NodeStatus;
use storage::machine::{Keyspace, KeyspaceChange, PlacementCommand, PlacementRule};

use super::placement::check_backup;
use super::{KeyspaceAdmin, KeyspaceError};

impl KeyspaceAdmin {
    pub(super) async fn create(
        &self,
        name: String,
        home: String,
        proposal: Proposal,
        for_restore: bool,
        no_auth: bool,
        placement: Option<InitialPlacement>,
    ) -> Result<(), KeyspaceError> {
        let lock = self.lock_changes(&name).await?;
        let planned = self.plan_creation(name, home, proposal, for_restore, placement).await?;
        // The plan has read `default` linearizably. An import decides about the logins of a keyspace that it opens.
        if planned.is_some() && !for_restore && !no_auth && self.default.state.auth().enabled {
            return Err(KeyspaceError::permanent(
                "default requires a login, but the new keyspace would not. Create it with --root-password-file or \
                 --own-ca, or allow that with --no-auth (in a request: \"no_auth\": true)",
            ));
        }
        let lock = lock.confirm().await.map_err(KeyspaceError::lock_lost)?;
        match planned {
            Some((keyspace, None)) => {
                lock.hold_during(self.update_catalogue(KeyspaceChange::Create(keyspace)))
                    .await
            }
            Some((keyspace, Some(rule))) => lock
                .hold_during(self.change_placement(&PlacementCommand::Create { keyspace, rule }))
                .await
                .map(drop),
            None => Ok(()),
        }
    }

    /// Validates the creation of a keyspace. Returns its new catalogue entry and the rule of its placement, or `None`
    /// if the same keyspace already exists.
    pub(super) async fn plan_creation(
        &self,
        name: String,
        home: String,
        mut proposal: Proposal,
        for_restore: bool,
        placement: Option<InitialPlacement>,
    ) -> Result<Option<(Keyspace, Option<PlacementRule>)>, KeyspaceError> {
        check_name(&name).map_err(KeyspaceError::permanent)?;
        proposal.epoch = if for_restore { RESTORE_EPOCH } else { Epoch(1) };
        // Clear the client URLs, because they are those of `default`. Each node computes the URLs of this keyspace when
        // a client asks for them.
        proposal.members.iter_mut().for_each(|member| member.client_url.clear());
        let genesis = Configuration::new(proposal).map_err(KeyspaceError::permanent)?;
        let known = self.read_catalogue().await?;
        if let Some(row) = known.catalogue.get(&name) {
            self.check_same(row, &home, &genesis)?;
            return placement
                .map_or(Ok(()), |placement| check_same_placement(row, &placement))
                .map(|()| None);
        }
        if let Some(others) = &self.default.others {
            others.check_new_name(&name).map_err(KeyspaceError::permanent)?;
        }
        let status = self.default.requests.status();
        // B15: the backup may have a keyspace of this name.
        if status.awaits_cluster_restore() && !for_restore {
            return Err(KeyspaceError::temporary(
                "the cluster is being restored. If `synod bootstrap --from` was interrupted, repeat it",
            ));
        }
        check_members(genesis.members(), members_of(&status)?)?;
        let rule = placement
            .map(|placement| self.initial_rule(placement, &genesis))
            .transpose()?
            .flatten();
        check_home(genesis.members(), &home)?;
        let permits = self.catalogue.present.permits().unwrap_or_default();
        let assessment = assess_creation(&name, &genesis, &permits.nodes.keys().copied().collect());
        assessment.admit(&[]).map_err(|refusal| {
            KeyspaceError::temporary(format!(
                "{refusal}. Wait until that maintenance has ended: synod maintenance"
            ))
        })?;
        let down = status.members.iter().filter(|member| !member.connected);
        let assessment = assess_creation(&name, &genesis, &down.map(|member| member.node).collect());
        assessment.admit(&[]).map_err(|refusal| {
            KeyspaceError::temporary(format!(
                "{refusal}, so it is not created. Start the nodes that are down, or choose --regions or a --system \
                 that does not need them"
            ))
        })?;
        // The catalogue lacks `default`.
        check_new_keyspace(known.catalogue.len() + 1).map_err(KeyspaceError::permanent)?;
        admit_keyspace(&status, &genesis).map_err(KeyspaceError::permanent)?;
        let id = random_u64();
        Ok(Some((Keyspace::new(name, id, home, genesis), rule)))
    }

    /// Moves a keyspace to another home region. This needs a quorum of that keyspace only.
    pub(super) async fn move_home(&self, name: &str, home: String) -> Result<(), KeyspaceError> {
        let log = self.plan_move(name, &home).await?;
        self.write(name, &log, KeyspaceChange::Home { region: home }).await
    }

    /// A dry run of [`KeyspaceAdmin::move_home`]. A linearizable read tests the quorum in place of the write.
    pub(super) async fn check_move(&self, name: &str, home: &str) -> Result<(), KeyspaceError> {
        let log = self.plan_move(name, home).await?;
        self.await_current_status(name, &log).await
    }

    /// Validates a move, and returns the keyspace's log.
    async fn plan_move(&self, name: &str, home: &str) -> Result<RequestHandle, KeyspaceError> {
        let log = self.log_named(name)?;
        self.check_inside(name, home)?;
        let status = log.status();
        check_home(members_of(&status)?, home)?;
        let Some(goal) = status.goal.as_ref().filter(|_| status.home != home) else {
            return Ok(log);
        };

        // M20: the goal gives the new home other weights. Its other problems do not prevent a move.
        let change = Change::SetGoal {
            log: name.to_owned(),
            goal: SurvivalGoal {
                survive: goal.survive,
                home: Some(home.to_owned()),
                adapt: goal.adapt,
            },
        };
        let mut assessment = log.assess(change).await.map_err(KeyspaceError::temporary)?;
        assessment
            .findings
            .retain(|finding| matches!(finding.problem, Problem::WeakenedWhileDown(_)));
        let command = format!("`synod keyspace goal` and {}", option("--home", home));
        assessment
            .admit(&[])
            .map_err(|refusal| KeyspaceError::permanent(refusal.with_advice(&command)))?;
        Ok(log)
    }

    /// Checks that a new home region is inside the keyspace's placement.
    pub(super) fn check_inside(&self, name: &str, home: &str) -> Result<(), KeyspaceError> {
        if self
            .cached_catalogue()?
            .catalogue
            .get(name)
            .is_none_or(|row| row.allows(home))
        {
            return Ok(());
        }
        Err(KeyspaceError::permanent(format!(
            "{name} is not placed in \"{home}\". To move its data there: synod keyspace place {name} --regions REGIONS {option}",
            option = option("--home", home)
        )))
    }

    /// Checks that an existing keyspace matches a request to create it. The request may match either the keyspace's
    /// initial settings or its current ones.
    fn check_same(&self, row: &Keyspace, home: &str, wanted: &Configuration) -> Result<(), KeyspaceError> {
        let name = &row.name;
        if row.deleted.is_some() {
            return Err(KeyspaceError::deleted(name));
        }
        let shown = self.show(row, None);
        if home != row.home && home != shown.home {
            return Err(KeyspaceError::permanent(format!(
                "{name} already exists, with the home region {}. Choose another name, or move it: synod keyspace move {name} {option}",
                shown.home,
                option = option("--home", home)
            )));
        }
        let mut had = row.genesis().into_iter().chain(row.newest());
        if had.any(|had| had.spec() == wanted.spec()) {
            return Ok(());
        }
        Err(KeyspaceError::permanent(format!(
            "{name} already exists, with the quorum system {}. Choose another name, or change it: \
             synod quorum apply --keyspace {name} --system {}",
            shown.quorum_system,
            quote(wanted.spec().to_string())
        )))
    }
}

/// Checks that an existing keyspace has the placement with which it is created again.
fn check_same_placement(row: &Keyspace, wanted: &InitialPlacement) -> Result<(), KeyspaceError> {
    let rule = row
        .placement
        .as_ref()
        .map(|placed| placed.rule.clone())
        .unwrap_or_default();
    let regions: BTreeSet<String> = wanted.regions.iter().map(|region| region.trim().to_owned()).collect();
    let backup = wanted.backup.as_ref().map(check_backup).transpose()?;
    if rule.regions == regions && backup.is_none_or(|backup| backup == rule.backup) {
        return Ok(());
    }
    Err(KeyspaceError::permanent(format!(
        "{0} already exists, with other regions or another backup. Choose another name, or change it: \
         synod keyspace place {0} --regions REGIONS",
        row.name
    )))
}

/// Returns the members of the newest configuration.
pub(super) fn members_of(status: &NodeStatus) -> Result<&[Member], KeyspaceError> {
    let members = status.newest().map(|newest| &newest.configuration.members[..]);
    members
        .ok_or_else(|| KeyspaceError::temporary("this node is starting and does not know the members yet: try again"))
}

/// Checks that `members` are members of the cluster, with their current incarnations.
fn check_members(members: &[Member], cluster: &[Member]) -> Result<(), KeyspaceError> {
    let life = |member: &Member| (member.node, member.incarnation);
    let is_stranger = |member: &&Member| cluster.iter().all(|known| life(known) != life(member));
    match members.iter().find(is_stranger) {
        None => Ok(()),
        Some(stranger) => Err(KeyspaceError::permanent(format!(
            "{} (node {}) is not a current member of this cluster: see `synod member list`, and repeat the command",
            stranger.name, stranger.node
        ))),
    }
}

/// Checks that the region `home` has a member that can become leader.
pub(super) fn check_home(members: &[Member], home: &str) -> Result<(), KeyspaceError> {
    let leaders = members.iter().filter(|member| member.role.leads());
    let mut regions: Vec<&str> = leaders.map(|member| member.region.as_str()).collect();
    if regions.contains(&home) {
        return Ok(());
    }
    regions.sort_unstable();
    regions.dedup();
    Err(KeyspaceError::permanent(format!(
        "no member that may lead is in \"{home}\": choose one of {} for --home",
        regions.join(", ")
    )))
}
