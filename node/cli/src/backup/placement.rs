//! Gives a restored keyspace the settings that it had in the archive.
//!
//! The cluster may have other members than the archived one, for example after the loss of a region. A setting that
//! does not fit is replaced by the default with a warning, because it must not keep the data from being restored.
//! The regions are the exception: data is never restored outside them unless an option says so.

use std::time::Duration;

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Context, Result, anyhow, bail};
use archive::ArchivedSettings;
use backup::RestoreSteps;
use clap::{Args, ValueEnum};
use client::admin::import::ImportStepSender;
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::{allows, describe_regions};
use control::assessment::Assessment;
use quorum::{Configuration, Proposal};
use settings::keyspace::{DEFAULT, check_name};
use storage::machine::CopyProgress;

use crate::change::comparison::ConfigComparison;
use crate::change::steps::Reconfiguration;
use crate::keyspace::{KeyspaceSpec, PlacementChoice, PlacementOptions, reads};
use crate::keyspace_client::AdminTarget;
use crate::restore::{inherit_placement, is_unwritten_restore};
use crate::risk::RiskKind;

/// How long the quorum system of `default` may take to change.
const RECONFIGURE_TIMEOUT: Duration = Duration::from_secs(120);

/// The options that override the archived settings.
#[derive(Debug, Args)]
pub(super) struct RestorePlacement {
    /// The home region of new keyspaces [default: the archived one]
    #[arg(long, value_name = "REGION")]
    home: Option<String>,
    #[command(flatten)]
    options: PlacementOptions,
    /// The quorum system of a new keyspace [default: the archived one]
    #[arg(long, value_name = "SYSTEM")]
    system: Option<String>,
    /// Accepts a risk of the quorum system; may be repeated. Not needed for the archived system on the same members
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<RiskKind>,
}

/// The state of a keyspace into which a backup is restored.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum DestinationState {
    /// It is missing, or was created for a restore and may still lack its settings.
    New,
    /// It has settings of its own, but no data.
    Empty,
    /// An earlier run has completed the restore.
    Restored {
        /// Whether clients have written to it since.
        is_written: bool,
    },
}

/// Returns the error for a keyspace that has data.
pub(super) fn not_empty(name: &str) -> anyhow::Error {
    anyhow!(
        "{name} is not empty, and a restore never overwrites data: restore into a new keyspace, or see `synod backup rollback --help`"
    )
}

impl RestorePlacement {
    pub(super) fn new(options: PlacementOptions, accept: Vec<RiskKind>) -> RestorePlacement {
        RestorePlacement {
            home: None,
            options,
            system: None,
            accept,
        }
    }

    /// Fails if the keyspace `name` cannot be restored into, with these steps if they are known already.
    pub(super) fn check_keyspace(
        &self,
        admin: &AdminTarget,
        name: &str,
        steps: Option<&RestoreSteps>,
    ) -> Result<DestinationState> {
        if name != DEFAULT {
            check_name(name)?;
        }
        let nodes = admin.nodes();
        let live = ClusterStatus::fetch(&nodes.admin)?;
        if let Some(home) = self.home.as_deref().filter(|home| !can_lead(live.newest(), home)) {
            bail!("no member in the region {home} can lead: `synod member list` shows the regions");
        }
        let Some(present) = nodes.look_up(name)? else {
            return Ok(DestinationState::New);
        };
        if present.deleted.is_some() {
            bail!("{name} is deleted, but not purged: choose another name, or run `synod keyspace purge {name}`");
        }
        // A keyspace with imported data may be the result of an earlier run, which only its log can tell.
        let info = ImportStepSender::new(name, &admin.client())?.read_info()?;
        let is_other =
            |import: &CopyProgress| import.mirror.is_some() || steps.is_some_and(|steps| steps.source != import.source);
        match &info.copied {
            Some(import) if is_other(import) && !import.open => bail!(
                "another restore or a migration into {name} is unfinished: resume that one, or restore into a new keyspace"
            ),
            Some(import) if is_other(import) => Err(not_empty(name)),
            Some(import) if import.open => Ok(DestinationState::Restored {
                is_written: info.revision > import.revision
                    && !steps.is_some_and(|steps| is_unwritten_restore(&info, steps)),
            }),
            None if present.revision > 1 => Err(not_empty(name)),
            _ if present.restoring && name != DEFAULT => Ok(DestinationState::New),
            _ => Ok(DestinationState::Empty),
        }
    }

    /// Returns the placement that the keyspace `name` gets, and fails if the cluster cannot give it that. `archived`
    /// is its earlier placement, which the options override.
    pub(super) fn resolve(
        &self,
        admin: &AdminTarget,
        name: &str,
        archived: Option<PlacementChoice>,
    ) -> Result<PlacementChoice> {
        let (nodes, given) = (admin.nodes(), self.options.choice());
        let Some(archived) = archived else {
            return resolve_unplaced(admin, name, given);
        };
        let choice = inherit_placement(&given, &archived);
        choice.check_restore_target(name, &nodes).with_context(|| {
            let regions = describe_regions(archived.regions());
            format!("the archived keyspace was placed on {regions}, which --regions or --all-nodes overrides")
        })?;
        Ok(choice)
    }

    /// Returns the placement that the options state.
    pub(super) fn given(&self) -> PlacementChoice {
        self.options.choice()
    }

    /// Fails if the keyspace `name` exists with another home region or quorum system than the options state.
    pub(super) fn check_existing(&self, admin: &AdminTarget, name: &str, placement: &PlacementChoice) -> Result<()> {
        let is_stated = self.home.is_some() || self.system.is_some();
        if !is_stated || admin.nodes().look_up(name)?.is_none() {
            return Ok(());
        }
        let spec = KeyspaceSpec::restore_target(name, self.home.as_deref(), self.system.as_deref(), &self.accept);
        let placement = placement.clone();
        KeyspaceSpec { placement, ..spec }.create(admin)
    }

    /// Fails if `--home` is outside the regions.
    pub(super) fn check_home(&self, choice: &PlacementChoice) -> Result<()> {
        if let Some(home) = self.home.as_deref().filter(|home| !allows(choice.regions(), home)) {
            let regions = choice.regions().join(",");
            bail!("--home {home} is outside the keyspace's regions ({regions}): choose one of them, or add --regions");
        }
        Ok(())
    }

    /// Creates the keyspace `name` for a restore unless it exists, and applies the archived settings.
    pub(super) fn create(
        &self,
        admin: &AdminTarget,
        name: &str,
        archived: &ArchivedSettings,
        placement: PlacementChoice,
    ) -> Result<()> {
        if admin.nodes().look_up(name)?.is_none() {
            self.create_missing(admin, name, archived, placement)?;
        }
        self.apply_goal_limit_and_reads(admin, name, archived);
        Ok(())
    }

    fn create_missing(
        &self,
        admin: &AdminTarget,
        name: &str,
        archived: &ArchivedSettings,
        placement: PlacementChoice,
    ) -> Result<()> {
        let nodes = admin.nodes();
        let live = ClusterStatus::fetch_all(&nodes.admin)?;
        let members = placement.restrict(live.newest())?;
        let home = self.home(&members, name, archived);
        // A goal derives the system again: the archived one may be adapted to nodes that were lost.
        if self.system.is_none()
            && archived.goal.is_none()
            && let Some(home) = home.filter(|home| *home == archived.home)
            && let Some(configuration) = self.archived_system(&live, &members, name, archived)
        {
            nodes.send_with_retries(&KeyspaceRequest::Create {
                name: name.to_owned(),
                home: home.to_owned(),
                configuration: configuration.proposal().clone(),
                for_restore: true,
                no_auth: false,
                placement: placement.to_request(),
            })?;
            eprintln!("{}", nodes.wait_for_leader(name, None)?);
            return Ok(());
        }
        let spec = KeyspaceSpec::restore_target(name, home, self.system.as_deref(), &self.accept);
        KeyspaceSpec { placement, ..spec }.create(admin)
    }

    /// Applies the archived settings to `default`, which every cluster has.
    pub(super) fn configure_default(&self, admin: &AdminTarget, archived: &ArchivedSettings) -> Result<()> {
        let nodes = admin.nodes();
        let live = ClusterStatus::fetch_all(&nodes.admin)?;
        let before = live.newest();
        if archived.goal.is_none()
            && before.spec() != archived.configuration.spec()
            && let Some(after) = self.archived_system(&live, before, DEFAULT, archived)
        {
            let change = Reconfiguration {
                polled: &live.known_endpoints(&nodes.admin),
                targets: &nodes.admin,
                credentials: &admin.credentials,
                accept: RiskKind::value_variants(),
                ends_goal: live.most_current().goal.is_some(),
                timeout: RECONFIGURE_TIMEOUT,
            };
            let changed = change.run(before, live.previous().as_ref().unwrap_or(before), &after);
            warn_unless_applied(DEFAULT, "quorum system", changed);
        }
        if let Some(home) = self
            .home(before, DEFAULT, archived)
            .filter(|_| !archived.home.is_empty())
        {
            let (name, home) = (DEFAULT.to_owned(), home.to_owned());
            warn_unless_applied(
                DEFAULT,
                "home region",
                nodes.send_with_retries(&KeyspaceRequest::Move { name, home }),
            );
        }
        self.apply_goal_limit_and_reads(admin, DEFAULT, archived);
        Ok(())
    }

    fn apply_goal_limit_and_reads(&self, admin: &AdminTarget, name: &str, archived: &ArchivedSettings) {
        let nodes = admin.nodes();
        if let Some(goal) = archived.goal.as_ref().filter(|_| self.system.is_none()) {
            let request = KeyspaceRequest::Goal {
                name: name.to_owned(),
                survive: Some(goal.survive),
                home: None,
                adapt: goal.adapt,
                accept: Vec::new(),
                dry_run: false,
            };
            warn_unless_applied(name, "survival goal", nodes.send_with_retries(&request));
        }
        if let writes @ Some(_) = archived.keyspaces.write_limit {
            let request = KeyspaceRequest::Limit {
                name: name.to_owned(),
                writes,
            };
            warn_unless_applied(name, "write limit", nodes.send_with_retries(&request));
        }
        if let write_within @ Some(_) = archived.keyspaces.reads.write_within() {
            warn_unless_applied(
                name,
                "local reads",
                nodes.send_with_retries(&reads::request(name, write_within, false)),
            );
        }
    }

    /// Returns the home region from the options or the archive, if one of the `members` can lead from there.
    fn home<'h>(&'h self, members: &Configuration, name: &str, archived: &'h ArchivedSettings) -> Option<&'h str> {
        let home = self.home.as_deref().unwrap_or(&archived.home);
        if can_lead(members, home) {
            return Some(home);
        }
        if !home.is_empty() {
            let reason = Err::<(), _>(anyhow!("no member in {home} can lead"));
            warn_unless_applied(name, "home region and quorum system", reason);
        }
        None
    }

    /// Returns the members of `before` with the archived quorum system, if that is valid and its risks are accepted.
    fn archived_system(
        &self,
        live: &ClusterStatus,
        before: &Configuration,
        name: &str,
        archived: &ArchivedSettings,
    ) -> Option<Configuration> {
        let check = || -> Result<Configuration> {
            let after = before.followed_by(Proposal {
                system: archived.configuration.spec().clone(),
                ..before.proposal().clone()
            })?;
            // On the same members, the system has only the risks that an administrator has accepted before.
            let is_accepted = has_same_placement(before, &archived.configuration);
            let accept = if is_accepted {
                RiskKind::value_variants()
            } else {
                &self.accept
            };
            let down = Availability::evaluate(live).unavailable();
            let comparison = ConfigComparison {
                before,
                after: &after,
                round_trips: &live.round_trips(),
                down: &down,
                assessment: Some(&Assessment::of_new_keyspace(name, before, &after, &down).report(name)),
                accept,
            };
            comparison.check_risks()?;
            Ok(after)
        };
        let setting = format!("quorum system '{}'", archived.configuration.spec());
        warn_unless_applied(name, &setting, check())
    }
}

/// Returns the placement of a keyspace that had none. An existing keyspace keeps its own, unless `given` states one.
pub(super) fn resolve_unplaced(admin: &AdminTarget, name: &str, mut given: PlacementChoice) -> Result<PlacementChoice> {
    let nodes = admin.nodes();
    if nodes.look_up(name)?.is_none() {
        given.regions.get_or_insert_default();
    }
    given.check_restore_target(name, &nodes)?;
    Ok(given)
}

fn can_lead(configuration: &Configuration, region: &str) -> bool {
    let mut members = configuration.members().iter();
    members.any(|member| member.role.leads() && member.region == region)
}

/// Returns whether both have the same nodes, with the same roles and in the same zones.
fn has_same_placement(first: &Configuration, second: &Configuration) -> bool {
    let placement = |configuration: &Configuration| {
        let members = configuration.members().iter();
        let places = members.map(|member| (member.node, member.role, member.region.clone(), member.zone.clone()));
        places.collect::<Vec<_>>()
    };
    placement(first) == placement(second)
}

fn warn_unless_applied<T>(name: &str, setting: &str, result: Result<T>) -> Option<T> {
    let warn = |reason: &anyhow::Error| eprintln!("warning: {name} does not get its archived {setting}: {reason:#}");
    result.inspect_err(warn).ok()
}
