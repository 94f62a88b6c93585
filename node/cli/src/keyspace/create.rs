//! `synod keyspace create`. Restores and migrations also use this code to create their keyspace.

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Context, Result, anyhow, bail, ensure};
use base::shell::quote;
use clap::Args;
use client::admin::calls;
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::{allows, describe_regions};
use client::survey::region::commits_alone;
use control::assessment::{Assessment, risks_of_new_keyspace};
use quorum::goal::{SurvivalGoal, Survive};
use quorum::latency::RoundTrips;
use quorum::planner::{plan_durable_for_home, plan_for_home};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Proposal, SystemSpec};
use settings::keyspace::DEFAULT;
use status::KeyspaceStatus;

use super::goal::{GoalOptions, GoalRequest};
use super::logins::{LOGIN_FLAGS, NewKeyspace};
use super::placement::{PlacementChoice, PlacementOptions, backup_warning};
use super::protection::{Protection, ProtectionOptions, describe_closed};
use super::{reads, regions};
use crate::change::comparison::ConfigComparison;
use crate::configuration::read_modes::{self, DEFAULT_WRITE_RATE, WriteOptions};
use crate::configuration::target::target;
use crate::keyspace_client::AdminTarget;
use crate::output::{print_report, print_step};
use crate::risk::RiskKind;

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// The name of the keyspace: lowercase letters, digits and -
    pub(super) name: String,
    /// The home region, where the leader runs
    #[arg(long, value_name = "REGION")]
    home: String,
    #[command(flatten)]
    placement: PlacementOptions,
    /// The quorum system [default: that of `default`, unless another one has noticeably faster writes in the home
    /// region and still survives the loss of a node, and of a region if there are three. With two regions of at least
    /// two voters each, one whose commits reach both]
    #[arg(long, value_name = "SYSTEM", conflicts_with_all = ["survive", "adapt"])]
    system: Option<String>,
    #[command(flatten)]
    goal: GoalOptions,
    /// Lets every node serve reads locally; each write then waits about one round trip to the farthest node
    #[arg(long = "local-reads")]
    everywhere: bool,
    #[command(flatten)]
    writes: WriteOptions,
    #[command(flatten)]
    protection: ProtectionOptions,
    /// Shows the latency and fault tolerance, without creating the keyspace
    #[arg(long)]
    dry_run: bool,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<RiskKind>,
    #[command(flatten)]
    admin: AdminTarget,
}

impl CreateArgs {
    pub(super) fn run(&self) -> Result<()> {
        let (nodes, write_within) = (self.admin.nodes(), Some(self.writes.write_within.unwrap_or_default()));
        let protection = self.protection.load()?;
        let protection = protection.as_ref();
        regions::warn_of_similar(&nodes, self.placement.choice().regions().iter().chain([&self.home]));
        if self.everywhere {
            // Validate the read mode first, so that nothing is created if the cluster rejects it.
            nodes.send(&reads::request(DEFAULT, write_within, true))?;
        }
        match self.goal.survive {
            Some(survive) => self.create_with_goal(survive, protection)?,
            None => self.spec(self.system.as_deref(), protection).create(&self.admin)?,
        }
        if self.dry_run || !self.everywhere {
            return Ok(());
        }
        reads::set_read_mode(&nodes, &self.name, write_within)
    }

    /// Creates the keyspace with the quorum system that its leader would derive, and sets the goal. An existing
    /// keyspace without a goal gets this one, so that an interrupted command can be repeated.
    fn create_with_goal(&self, survive: Survive, protection: Option<&Protection>) -> Result<()> {
        let (name, nodes) = (self.name.as_str(), self.admin.nodes());
        let (home, adapt) = (Some(self.home.clone()), self.goal.adapt);
        let request = GoalRequest {
            name,
            goal: SurvivalGoal { survive, home, adapt },
            accept: &self.accept,
            dry_run: self.dry_run,
        };
        if let Some(present) = nodes.look_up(name)? {
            if let Some(other) = present
                .goal
                .filter(|goal| (goal.survive, goal.adapt) != (survive, adapt))
            {
                bail!(
                    "{name} already exists, with another goal ({other}). Choose another name, or change it: synod keyspace goal {name}"
                );
            }
            self.spec(None, protection).create(&self.admin)?;
            return request.run(&nodes);
        }
        // The nodes check the goal against the members of `default`, and `derive` against those in the regions.
        let check = GoalRequest {
            name: DEFAULT,
            goal: request.goal.clone(),
            // `default` does not get the goal, so its risks do not matter.
            accept: &[RiskKind::OneNodeStops],
            dry_run: true,
        };
        check.send(&nodes, true)?;
        let live = ClusterStatus::fetch_all(&nodes.admin)?;
        let now = self.spec(None, protection).members(&live, &self.home)?;
        let system = request.goal.derive(now.members(), &[], None, &live.round_trips())?;
        let text = system.to_string();
        let proposal = Proposal {
            system,
            ..now.proposal().clone()
        };
        request.check_region_risk(&live, &now.followed_by(proposal)?)?;
        self.spec(Some(&text), protection).create(&self.admin)?;
        if self.dry_run {
            return Ok(());
        }
        request.set(&nodes)
    }

    fn spec<'a>(&'a self, system: Option<&'a str>, protection: Option<&'a Protection>) -> KeyspaceSpec<'a> {
        KeyspaceSpec {
            name: &self.name,
            home: Some(&self.home),
            system,
            accept: &self.accept,
            dry_run: self.dry_run,
            for_restore: false,
            placement: self.placement.choice(),
            everywhere: self.everywhere.then_some(&self.writes),
            protection,
            no_auth: self.protection.no_auth,
        }
    }
}

/// The specification of a keyspace that is created unless it already exists.
pub(crate) struct KeyspaceSpec<'a> {
    pub(crate) name: &'a str,
    /// The home region. With `None`, an existing keyspace may have any home, and a new one gets the region of the
    /// leader of `default` if its placement allows that.
    pub(crate) home: Option<&'a str>,
    /// The quorum system. With `None`, an existing keyspace may have any system, and a new one gets the planner's
    /// choice.
    pub(crate) system: Option<&'a str>,
    pub(crate) placement: PlacementChoice,
    pub(crate) accept: &'a [RiskKind],
    pub(crate) dry_run: bool,
    /// Whether a new keyspace rejects clients until a backup or a live etcd has been copied into it.
    pub(crate) for_restore: bool,
    /// If set, the preview also shows the cost of local reads with these write options.
    pub(crate) everywhere: Option<&'a WriteOptions>,
    /// If set, a new keyspace rejects clients until it has these restrictions.
    pub(crate) protection: Option<&'a Protection>,
    /// Whether a new keyspace may accept clients without a login, although `default` requires one.
    pub(crate) no_auth: bool,
}

impl<'a> KeyspaceSpec<'a> {
    /// Returns the specification of a keyspace that a backup will be restored into.
    pub(crate) fn restore_target(
        name: &'a str,
        home: Option<&'a str>,
        system: Option<&'a str>,
        accept: &'a [RiskKind],
    ) -> Self {
        KeyspaceSpec {
            name,
            home,
            system,
            accept,
            dry_run: false,
            for_restore: true,
            placement: PlacementChoice::default(),
            everywhere: None,
            protection: None,
            no_auth: false,
        }
    }

    /// Creates the keyspace unless it exists, waits until it has a leader, and prints the progress.
    pub(crate) fn create(&self, admin: &AdminTarget) -> Result<()> {
        let (name, nodes) = (self.name, admin.nodes());
        if self.for_restore {
            self.placement.check_restore_target(name, &nodes)?;
        }
        let present = nodes.look_up(name)?;
        if self.for_restore && name == DEFAULT {
            ensure!(
                present.is_some_and(|present| self.matches(&present)),
                "default has another home region or quorum system, and a restore changes neither: omit --home and \
                 --system, and use `synod keyspace move` or `synod quorum apply`"
            );
            return Ok(());
        }
        if let Some(present) = present.as_ref().filter(|present| present.deleted.is_none()) {
            self.placement.check_same(present)?;
        }
        if let Some(present) = present.as_ref().filter(|present| self.matches(present)) {
            self.print(
                "info",
                &format!(
                    "{name} already exists, with the home region {} and the quorum system {}",
                    present.home, present.quorum_system
                ),
            );
        } else {
            let is_closed = self.for_restore || self.protection.is_some_and(Protection::restricts_access);
            let no_auth = !is_closed && present.is_none() && self.drops_login(admin)?;
            let live = ClusterStatus::fetch_all(&nodes.admin)?;
            let home = self
                .home
                .map_or_else(|| default_home(&live, self.placement.regions()), Ok)?;
            let placement = self.placement.to_request();
            let configuration = self.configuration(&live, home)?;
            // If the name is taken, the nodes reject the request and explain what to do.
            if present.is_none() {
                self.preview(&live, &configuration, home)?;
            }
            if self.dry_run {
                nodes.send(&KeyspaceRequest::CheckCreate {
                    placement: placement.clone(),
                    name: name.to_owned(),
                    home: home.to_owned(),
                    configuration: configuration.proposal().clone(),
                })?;
            }
            let request = KeyspaceRequest::Create {
                placement,
                name: name.to_owned(),
                home: home.to_owned(),
                configuration: configuration.proposal().clone(),
                for_restore: is_closed,
                no_auth,
            };
            // A concurrent command may have created the keyspace, possibly with other defaults.
            if !self.dry_run
                && let Err(reason) = nodes.send(&request)
                && !nodes.find(name).is_some_and(|present| self.matches(&present))
            {
                return Err(reason);
            }
        }
        if self.dry_run {
            return Ok(());
        }
        let leader = nodes.wait_for_leader(name, None)?;
        if let Some(created) = nodes.look_up(name)? {
            // The nodes may accept the request as a repetition, although a concurrent one had another placement.
            self.placement.check_same(&created)?;
            if created.restoring && !self.for_restore && self.protection.is_none() {
                self.print("warning", &format!("WARNING: {}", describe_closed(name)));
            }
            let is_limited = created.quota_bytes > 0 || self.protection.is_some_and(Protection::limits_size);
            if !self.for_restore && created.unserved.is_none() && !is_limited {
                let advice = format!("synod keyspace limit {name} --size-limit SIZE");
                self.print(
                    "info",
                    &format!("{name} has no size limit, so it can fill the nodes' disks: {advice}"),
                );
            }
            if created.placement.is_some()
                && let Some(warning) = backup_warning(&created, &ClusterStatus::fetch(&nodes.admin)?)
            {
                self.print("warning", &warning);
            }
        }
        if let Some(protection) = self.protection {
            protection.apply(admin, name, present.is_none())?;
        }
        self.print("done", &leader);
        Ok(())
    }

    /// Returns whether a keyspace that starts open lacks the login of `default`. Fails unless that is allowed.
    fn drops_login(&self, admin: &AdminTarget) -> Result<bool> {
        let new = NewKeyspace {
            name: self.name,
            requires_login: false,
            has_own_ca: false,
            source: None,
        };
        match new.check_login(&admin.nodes().client().send(&calls::list_keyspaces())?) {
            Err(error) if !self.no_auth => {
                bail!("{error}. {LOGIN_FLAGS}; --own-ca admits only the clients of its own CA")
            }
            checked => Ok(checked.is_err()),
        }
    }

    /// Prints progress. During a restore it goes to standard error, because the restore prints its own result.
    fn print(&self, step: &str, text: &str) {
        if self.for_restore {
            eprintln!("{text}");
        } else {
            print_step(step, text);
        }
    }

    fn matches(&self, present: &KeyspaceStatus) -> bool {
        present.deleted.is_none()
            && self.home.is_none_or(|home| home == present.home)
            && self.system.is_none_or(|system| system == present.quorum_system)
    }

    /// Returns the cluster's configuration, restricted to the members that get a replica.
    fn members(&self, live: &ClusterStatus, home: &str) -> Result<Configuration> {
        let (restricted, regions) = (self.placement.restrict(live.newest())?, self.placement.regions());
        if !allows(regions, home) {
            bail!("the home region {home} must be one of --regions {}", regions.join(","));
        }
        Ok(restricted)
    }

    /// Returns the keyspace's configuration: the cluster's members in its regions, with its quorum system.
    fn configuration(&self, live: &ClusterStatus, home: &str) -> Result<Configuration> {
        let now = &self.members(live, home)?;
        if let Some(system) = self.system {
            let text = format!("system = {}\n", toml::Value::from(system));
            return target("--system", &text, now).map_err(|faults| {
                let faults: Vec<String> = faults.iter().map(ToString::to_string).collect();
                anyhow!(faults.join("\n"))
            });
        }
        let system = plan_durable_for_home(now, home, &live.round_trips()).unwrap_or_else(|reason| {
            let is_default = now.spec() == live.newest().spec();
            let system = if is_default { "of default" } else { "majority" };
            self.print("info", &format!("using the quorum system {system}, because {reason}"));
            now.spec().clone()
        });
        let proposal = Proposal {
            system,
            ..now.proposal().clone()
        };
        Ok(now.followed_by(proposal)?)
    }

    /// Prints the configuration next to that of `default`, and fails if it has risks that are not accepted.
    fn preview(&self, live: &ClusterStatus, wanted: &Configuration, home: &str) -> Result<()> {
        let round_trips = live.round_trips();
        let down = Availability::evaluate(live).unavailable();
        let assessment = Assessment::of_new_keyspace(self.name, live.newest(), wanted, &down).report(self.name);
        let comparison = ConfigComparison {
            before: live.newest(),
            after: wanted,
            round_trips: &round_trips,
            down: &down,
            assessment: Some(&assessment),
            accept: self.accept,
        };
        let table = comparison.table_with_titles(["default", self.name]);
        if self.for_restore {
            table.lines().for_each(|line| eprintln!("{line}"));
        } else {
            let summary = format!("{} gets the quorum system {}", self.name, wanted.spec());
            print_report("info", table.trim_end(), &summary, comparison.json());
        }
        if let regions @ [_, ..] = self.placement.regions() {
            let names: Vec<&str> = wanted.members().iter().map(|member| member.name.as_str()).collect();
            let text = format!("only {} get a replica: {}", describe_regions(regions), names.join(", "));
            self.print("info", &text);
        }
        let mut members = wanted.members().iter();
        if let Some(writes) = self.everywhere
            && let Some(leader) = members.find(|member| member.role.leads() && member.region == home)
        {
            let (known, rate) = (
                &live.nodes[0].1.reads,
                writes.writes_per_second.unwrap_or(DEFAULT_WRITE_RATE),
            );
            let planned = known.planned(rate, Some(writes.write_within.unwrap_or_default()));
            let trades = planned.compare_read_modes(wanted, leader, &round_trips, known.leases);
            read_modes::print(&trades, &planned);
        }
        if self.system.is_none()
            && !self.for_restore
            && let Some(text) = describe_alternative(live.newest(), wanted, home, &round_trips)
        {
            self.print("info", &text);
        }
        comparison.check_risks()
    }
}

/// Describes how to get faster writes than with the `planned` default, or more durable ones.
fn describe_alternative(
    cluster: &Configuration,
    planned: &Configuration,
    home: &str,
    round_trips: &RoundTrips,
) -> Option<String> {
    let options = |other: &Configuration| {
        let risks = risks_of_new_keyspace(cluster, other, &[]);
        let risks = Vec::from_iter(risks.iter().map(|added| format!(" --accept-risk {}", added.risk)));
        format!("--system {}{}", quote(other.spec().to_string()), risks.concat())
    };
    if let [one, other] = &planned.units(FailureDomain::Region)[..] {
        if let Some(site) = [one, other].into_iter().find(|site| commits_alone(planned, &site.name)) {
            let both = format!("2 of (any@{}, any@{})", one.name, other.name);
            let durable = with_system(planned, both.parse().ok()?)?;
            return Some(format!(
                "the loss of {} can lose acknowledged writes; with `{}` every write waits for both regions",
                site.name,
                options(&durable)
            ));
        }
        let fastest = plan_for_home(planned, home, round_trips).ok();
        let fastest = fastest.and_then(|system| with_system(planned, system));
        if let Some(fastest) = fastest.filter(|fastest| commits_alone(fastest, home)) {
            return Some(format!(
                "writes wait for both regions; with `{}` they commit within {home}, and can be lost with it",
                options(&fastest)
            ));
        }
    }
    let goal = "--survive zone --accept-risk one-region";
    would_commit_at_home(planned, home, round_trips)
        .then(|| format!("writes wait for another region; with `{goal}` they commit within {home}"))
}

fn with_system(configuration: &Configuration, system: SystemSpec) -> Option<Configuration> {
    let proposal = configuration.proposal().clone();
    Configuration::new(Proposal { system, ..proposal }).ok()
}

/// Returns whether the goal to survive a zone would let `home` commit alone, which it cannot under `planned`.
fn would_commit_at_home(planned: &Configuration, home: &str, round_trips: &RoundTrips) -> bool {
    let goal = SurvivalGoal {
        survive: Survive::Zone,
        home: Some(home.to_owned()),
        adapt: false,
    };
    let derived = goal
        .derive(planned.members(), &[], None, round_trips)
        .ok()
        .and_then(|system| with_system(planned, system));
    !commits_alone(planned, home) && derived.is_some_and(|derived| commits_alone(&derived, home))
}

/// Returns the region of the leader of `default` if `regions` allows it, and otherwise the first one that can lead.
fn default_home<'a>(live: &'a ClusterStatus, regions: &'a [String]) -> Result<&'a str> {
    let mut statuses = live.nodes.iter().map(|(_, status)| status);
    let leader = statuses.find_map(|status| status.member(status.leader?));
    let region = leader.map(|leader| leader.region.as_str());
    let region = region.context("the keyspace default has no leader: `synod status` shows why")?;
    let can_lead = |region: &&String| {
        let mut members = live.newest().members().iter();
        members.any(|member| member.role.leads() && member.region == **region)
    };
    let other = regions.iter().find(can_lead).filter(|_| !allows(regions, region));
    Ok(other.map_or(region, String::as_str))
}
