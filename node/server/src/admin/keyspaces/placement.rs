//! Validates and sets the placement of a keyspace. The keyspace's leader then changes the members.

use std::collections::BTreeSet;

use admin_api::keyspaces::InitialPlacement;
use archive::BucketUrl;
use control::assessment::{Change, Risk};
use quorum::{Configuration, Member};
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;
use status::{NodeStatus, SystemChooser};
use storage::machine::reply::Reply;
use storage::machine::{Keyspace, KeyspaceChange, PlacementBackup, PlacementCommand, PlacementRule};

use super::home::check_home;
use super::move_plan::MovePlanner;
use super::{KeyspaceAdmin, KeyspaceError, catalogue_entry};
use crate::serving_check::MoveCheckError;

/// The fields of [`KeyspaceRequest::Place`](admin_api::keyspaces::KeyspaceRequest::Place).
pub(super) struct PlaceRequest {
    pub(super) regions: Vec<String>,
    pub(super) home: Option<String>,
    pub(super) system: Option<String>,
    pub(super) accept: Vec<Risk>,
    pub(super) backup: Option<PlacementBackup>,
    pub(super) dry_run: bool,
}

impl KeyspaceAdmin {
    /// Sets the placement. Returns the present and the planned configuration, and the version of the placement.
    pub(super) async fn place(&self, name: &str, request: PlaceRequest) -> Result<Value, KeyspaceError> {
        if name == DEFAULT {
            return Err(KeyspaceError::permanent(
                "the keyspace default is on every node, because it stores the members and the list of keyspaces. \
                 Keep regional data in another keyspace: synod keyspace create NAME --home REGION --regions REGIONS",
            ));
        }
        let lock = self.lock_changes(name).await?;
        // M21: the barrier of a keyspace's lock is optional, but a placement is committed in `default`.
        if !request.dry_run {
            let barrier = self.default.requests.write_barrier(self.default.request_timeout).await;
            barrier.map_err(|failure| KeyspaceError::request_failed(DEFAULT, failure))?;
        }
        let known = self.read_catalogue().await?;
        let row = catalogue_entry(&known, name)?;
        let log = self.log_named(name)?;
        let (status, cluster_status) = (log.status(), self.default.requests.status());
        if status.restoring || status.take_over.is_some() {
            return Err(KeyspaceError::permanent(format!(
                "{name} is being restored or migrated: let that finish, and repeat the command"
            )));
        }
        let (present, cluster) = (newest_of(&status)?, newest_of(&cluster_status)?);
        let mut rule = self.rule_for(row, &request, &status.home, &cluster)?;
        let planner = MovePlanner {
            row,
            present: &present,
            cluster: &cluster,
            chooser: SystemChooser {
                home: rule.home.clone().unwrap_or_else(|| status.home.clone()),
                round_trips: cluster_status.round_trips(),
                ..status.system_chooser()
            },
        };
        let planned = planner.choose_system(&mut rule, request.system.as_deref())?;
        if let Some(serving_check) = &self.catalogue.serving_check {
            let checked = serving_check.check_move(row, &present, &planned, &rule.backup).await;
            checked.map_err(|error| match error {
                MoveCheckError::Unfit(_) => KeyspaceError::permanent(error),
                MoveCheckError::NoReport(_) => KeyspaceError::temporary(error),
            })?;
        }
        let change = Change::Place {
            log: name.to_owned(),
            rule: rule.clone(),
        };
        let assessment = log.assess(change).await.map_err(KeyspaceError::temporary)?;
        if !request.dry_run {
            let mut accepted = [planner.waived_risks(&rule), request.accept].concat();
            // A placement that cannot be reached is never stored.
            accepted.retain(|risk| !Risk::KeyspaceStuck.is_accepted(&[*risk]));
            let admitted = assessment.admit(&accepted);
            admitted.map_err(|refusal| KeyspaceError::refused(&refusal, "`synod keyspace place`"))?;
        }
        let mut version = row.placement.as_ref().map_or(0, |placed| placed.version);
        if !request.dry_run && !is_in_place(row, &rule) {
            let number = row.number;
            let lock = lock.confirm().await.map_err(KeyspaceError::lock_lost)?;
            let placed = lock
                .hold_during(self.change_placement(&PlacementCommand::Place { number, rule }))
                .await?;
            version = placed
                .and_then(|row| row.placement)
                .map_or(version, |placed| placed.version);
        } else if let (false, Some(region)) = (request.dry_run, rule.home) {
            self.write(name, &log, KeyspaceChange::Home { region }).await?;
        }
        // Only the assessment predicts the weights that a goal gives a new home.
        let reweighted = assessment
            .planned
            .iter()
            .find(|change| change.log == name && planned.is_same(&present));
        let planned = reweighted.map_or(&planned, |change| &change.after);
        Ok(json!({
            "present": present.proposal(),
            "planned": planned.proposal(),
            "version": version,
            "assessment": assessment.report(name),
        }))
    }

    /// Returns the rule for a new keyspace, or `None` if it needs none.
    pub(super) fn initial_rule(
        &self,
        placement: InitialPlacement,
        genesis: &Configuration,
    ) -> Result<Option<PlacementRule>, KeyspaceError> {
        let regions = check_regions(&placement.regions, &newest_of(&self.default.requests.status())?)?;
        let rule = PlacementRule {
            backup: self.choose_backup(placement.backup, None, &regions)?,
            regions,
            ..PlacementRule::default()
        };
        if let Some(outside) = genesis.members().iter().find(|member| !rule.allows(&member.region)) {
            return Err(KeyspaceError::permanent(format!(
                "{} is in {}, outside the keyspace's regions: remove it from the members, or add that region",
                outside.name, outside.region
            )));
        }
        Ok((rule != PlacementRule::default()).then_some(rule))
    }

    /// Proposes a change of the catalogue, and returns the changed entry.
    pub(super) async fn change_placement(&self, command: &PlacementCommand) -> Result<Option<Keyspace>, KeyspaceError> {
        let applied = self
            .default
            .requests
            .propose(command.encode(), self.default.request_timeout);
        let applied = applied.await;
        match applied
            .map_err(|failure| KeyspaceError::proposal_failed(DEFAULT, failure))?
            .result?
        {
            Reply::Keyspace(row) => Ok(row.map(|row| *row)),
            _ => Ok(None),
        }
    }

    /// Returns the requested rule, without a quorum system. `home` is the keyspace's current home region.
    fn rule_for(
        &self,
        row: &Keyspace,
        request: &PlaceRequest,
        home: &str,
        cluster: &Configuration,
    ) -> Result<PlacementRule, KeyspaceError> {
        let regions = check_regions(&request.regions, cluster)?;
        let previous = row.placement.as_deref();
        let same = previous.filter(|placed| placed.rule.regions == regions);
        let accepted = Risk::waivers(&request.accept);
        let mut rule = PlacementRule {
            backup: self.choose_backup(request.backup.clone(), previous.map(|placed| &placed.rule), &regions)?,
            regions,
            home: None,
            system: None,
            accepts_one_disk: accepted.one_disk || same.is_some_and(|same| same.rule.accepts_one_disk),
            accepts_one_zone: accepted.one_zone || same.is_some_and(|same| same.rule.accepts_one_zone),
        };
        // The keyspace's log may not have adopted the home of an unfinished move yet.
        let pending = previous
            .filter(|placed| !placed.met)
            .and_then(|placed| placed.rule.home.as_deref());
        let wanted = request.home.as_deref().or(pending).unwrap_or(home);
        if !rule.allows(wanted) {
            return Err(KeyspaceError::permanent(format!(
                "the home region {wanted} is outside these regions: choose one of them with --home"
            )));
        }
        if request.home.is_some() {
            check_home(cluster.members(), wanted)?;
        }
        rule.home = (wanted != home || pending.is_some()).then(|| wanted.to_owned());
        Ok(rule)
    }

    /// Returns where the keyspace is archived. If the regions change, an archive may be outside the new ones, so the
    /// administrator must choose.
    fn choose_backup(
        &self,
        requested: Option<PlacementBackup>,
        previous: Option<&PlacementRule>,
        regions: &BTreeSet<String>,
    ) -> Result<PlacementBackup, KeyspaceError> {
        let own_url = previous.filter(|rule| matches!(rule.backup, PlacementBackup::Url(_)));
        match (requested, previous) {
            (Some(requested), _) => check_backup(&requested),
            (None, Some(previous)) if previous.regions == *regions => Ok(previous.backup.clone()),
            _ if regions.is_empty() => Ok(own_url.map_or(PlacementBackup::Cluster, |rule| rule.backup.clone())),
            _ if self.catalogue.has_backup_url || own_url.is_some() => Err(KeyspaceError::permanent(
                "the continuous backup may be stored outside these regions. Choose where the keyspace is archived: \
                 --backup-url URL for a bucket of its own, --backup cluster for the cluster's bucket, or --backup none",
            )),
            _ => Ok(PlacementBackup::None),
        }
    }
}

/// Checks the URL of a keyspace's own backup, and returns it in its standard form.
pub(super) fn check_backup(backup: &PlacementBackup) -> Result<PlacementBackup, KeyspaceError> {
    let PlacementBackup::Url(url) = backup else {
        return Ok(backup.clone());
    };
    let parsed = url
        .parse::<BucketUrl>()
        .map(|url| PlacementBackup::Url(url.to_string()));
    parsed.map_err(|error| KeyspaceError::permanent(format!("the backup URL is invalid: {error}")))
}

/// Returns whether the keyspace's placement already is `rule`, so that no new version is needed.
fn is_in_place(row: &Keyspace, rule: &PlacementRule) -> bool {
    let Some(placed) = &row.placement else {
        let (home, accepts_one_disk, accepts_one_zone) = (None, false, false);
        let rule = PlacementRule {
            home,
            accepts_one_disk,
            accepts_one_zone,
            ..rule.clone()
        };
        return rule == PlacementRule::default();
    };
    let mut known = placed.rule.clone();
    if placed.met {
        known.home.clone_from(&rule.home);
    }
    if placed.met || rule.system.is_none() {
        known.system.clone_from(&rule.system);
    }
    known == *rule
}

fn newest_of(status: &NodeStatus) -> Result<Configuration, KeyspaceError> {
    let newest = status.active_configurations().pop();
    newest.ok_or_else(|| KeyspaceError::temporary("this node is starting and does not know the members yet: try again"))
}

/// Checks that each region has a member of the cluster, and that one of these members may lead.
fn check_regions(regions: &[String], cluster: &Configuration) -> Result<BTreeSet<String>, KeyspaceError> {
    let known: BTreeSet<&str> = cluster.members().iter().map(|member| member.region.as_str()).collect();
    let mut checked = BTreeSet::new();
    for region in regions.iter().map(|region| region.trim()) {
        if !known.contains(region) {
            return Err(KeyspaceError::permanent(format!(
                "no node is in the region \"{region}\": choose among {}, or add a node there first",
                Vec::from_iter(known).join(", ")
            )));
        }
        if !checked.insert(region.to_owned()) {
            return Err(KeyspaceError::permanent(format!(
                "the region {region} is named twice: name each region once"
            )));
        }
    }
    let may_lead = |member: &Member| member.role.leads() && checked.contains(&member.region);
    if !checked.is_empty() && !cluster.members().iter().any(may_lead) {
        return Err(KeyspaceError::permanent(
            "no node in these regions may lead: add a region, or make one of their nodes a voter (synod member role NODE voter)",
        ));
    }
    Ok(checked)
}
