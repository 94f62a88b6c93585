//! Gives a keyspace a home: its first, or another.

use std::hash::{BuildHasher, RandomState};

use engine::allowance::{OPENED_AT_ONCE, admits_keyspaces};
use engine::builds;
use engine::capacity::admit_keyspace;
use quorum::{Configuration, Epoch, Member, Proposal};
use settings::keyspace::{DEFAULT, check_name};
use settings::restored::FOR_RESTORE;
use status::NodeStatus;
use storage::machine::{Keyspace, KeyspaceChange, Keyspaces};
use transport::wire::KEYSPACES_SINCE;

use super::{Desk, Refused};

impl Desk {
    pub(super) async fn create(
        &self,
        name: String,
        home: String,
        proposal: Proposal,
        for_restore: bool,
    ) -> Result<(), Refused> {
        match self.plan_creation(name, home, proposal, for_restore).await? {
            Some(keyspace) => self.enter(KeyspaceChange::Create(keyspace)).await,
            None => Ok(()),
        }
    }

    /// Makes all checks of a creation; returns the new row of the catalogue, unless the keyspace exists.
    pub(super) async fn plan_creation(
        &self,
        name: String,
        home: String,
        mut proposal: Proposal,
        for_restore: bool,
    ) -> Result<Option<Keyspace>, Refused> {
        check_name(&name).map_err(Refused::for_good)?;
        proposal.epoch = if for_restore { FOR_RESTORE } else { Epoch(1) };
        // These URLs lead to `default`. Each node tells clients the present one of this keyspace.
        proposal.members.iter_mut().for_each(|member| member.client_url.clear());
        let genesis = Configuration::new(proposal).map_err(Refused::for_good)?;
        let known = self.current().await?;
        if let Some(row) = known.catalogue.get(&name) {
            return self.check_same(row, &home, &genesis).map(|()| None);
        }
        self.check_builds(&known)?;
        if let Some(others) = &self.pages.others {
            others.check_new_name(&name).map_err(Refused::for_good)?;
        }
        let status = self.pages.requests.status();
        check_members(genesis.members(), members_of(&status)?)?;
        check_home(genesis.members(), &home)?;
        // With the room that a start needs to open all keyspaces again.
        admits_keyspaces(OPENED_AT_ONCE, 0).map_err(Refused::for_good)?;
        admit_keyspace(&status, &genesis).map_err(Refused::for_good)?;
        let id = RandomState::new().hash_one(&name);
        Ok(Some(Keyspace::new(name, id, home, genesis)))
    }

    /// Needs no quorum of `default`, unless that is the one to move.
    pub(super) async fn move_home(&self, name: &str, home: String) -> Result<(), Refused> {
        if name == DEFAULT {
            self.check_builds(&self.known())?;
        }
        let log = self.log_named(name)?;
        check_home(members_of(&log.status())?, &home)?;
        self.write(name, &log, KeyspaceChange::Home { region: home }).await
    }

    /// Checks that a keyspace is the requested one, as it was created or as it is now.
    fn check_same(&self, row: &Keyspace, home: &str, wanted: &Configuration) -> Result<(), Refused> {
        let name = &row.name;
        if row.deleted.is_some() {
            return Err(Refused::deleted(name));
        }
        let shown = self.show(row, None);
        if home != row.home && home != shown.home {
            return Err(Refused::for_good(format!(
                "{name} exists already, at home in {}. Take another name, or move it: synod keyspace move {name} --home {home}",
                shown.home
            )));
        }
        let mut had = row.genesis().into_iter().chain(row.newest());
        if had.any(|had| had.spec() == wanted.spec()) {
            return Ok(());
        }
        Err(Refused::for_good(format!(
            "{name} exists already, with the quorum system {}. Take another name, or change it: \
             synod quorum apply --keyspace {name} --system '{}'",
            shown.quorum_system,
            wanted.spec()
        )))
    }

    /// All members must know keyspaces before the log of `default` tells of any. After that, one that is away is no obstacle.
    fn check_builds(&self, known: &Keyspaces) -> Result<(), Refused> {
        if *known != Keyspaces::default() {
            return Ok(());
        }
        builds::check(&self.pages.requests.status(), KEYSPACES_SINCE, "keyspaces").map_err(Refused::for_now)
    }
}

/// The members of the newest configuration.
fn members_of(status: &NodeStatus) -> Result<&[Member], Refused> {
    let members = status.newest().map(|newest| &newest.configuration.members[..]);
    members.ok_or_else(|| Refused::for_now("this node is starting, and knows no members yet: ask again"))
}

/// The members are the cluster's, on the disks of today.
fn check_members(members: &[Member], cluster: &[Member]) -> Result<(), Refused> {
    let life = |member: &Member| (member.node, member.incarnation);
    let is_stranger = |member: &&Member| cluster.iter().all(|known| life(known) != life(member));
    match members.iter().find(is_stranger) {
        None => Ok(()),
        Some(stranger) => Err(Refused::for_good(format!(
            "{} (node {}) is no member of this cluster as it is now: see `synod member list`, and repeat the command",
            stranger.name, stranger.node
        ))),
    }
}

/// One of the members can lead at home.
fn check_home(members: &[Member], home: &str) -> Result<(), Refused> {
    let leaders = members.iter().filter(|member| member.role.leads());
    let mut regions: Vec<&str> = leaders.map(|member| member.region.as_str()).collect();
    if regions.contains(&home) {
        return Ok(());
    }
    regions.sort_unstable();
    regions.dedup();
    Err(Refused::for_good(format!(
        "no member that may lead is in \"{home}\": take one of {} for --home",
        regions.join(", ")
    )))
}
