//! `synod keyspace`: manages keyspaces, which are independent etcd stores in one cluster, each with a home region.

mod client_ca;
mod compare;
mod create;
mod goal;
mod limit;
mod list;
mod logins;
mod place;
mod placement;
mod protection;
pub(crate) mod reads;
mod regions;
mod usage;

use std::process::ExitCode;
use std::slice;

use admin_api::keyspaces::{DeletionRisk, KeyspaceRequest};
use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use client::admin::calls;
use serde_json::json;

pub(super) use create::KeyspaceSpec;
pub(super) use logins::{LOGIN_FLAGS, LostCertificateError, NewKeyspace, Original};
pub(super) use placement::{PlacementChoice, PlacementOptions, backup_text};
pub(super) use protection::hash_password;

use settings::keyspace::check_name;

use crate::change::outcome;
use crate::keyspace_client::{AdminTarget, KeyspaceClient};
use crate::output::{exit_code, invalid_usage, print_step, print_step_with};
use client_ca::ClientCaArgs;
use compare::CompareArgs;
use create::CreateArgs;
use goal::GoalArgs;
use limit::LimitArgs;
use list::ListArgs;
use place::PlaceArgs;
use reads::ReadsArgs;
use usage::UsageArgs;

/// Manages keyspaces: independent etcd stores in one cluster, each with a home region
#[derive(Debug, Args)]
#[command(after_help = "\
A keyspace behaves like a separate etcd. It has its own keys, revisions, leases, users and watches, and its own log \
with a leader in its home region. If the quorum system allows it, writes commit within that region. Clients select a \
keyspace by host name (listen.domain) or by port (listen.keyspaces). Commands that work on one keyspace take \
--keyspace orders, or an endpoint such as 127.0.0.1:7480/keyspaces/orders.

Examples:
  synod keyspace create orders --home eu-west-1 --survive zone --accept-risk one-region
  synod keyspace create flags --home us-east-1 --local-reads
  synod keyspace list
  synod keyspace usage orders
  synod keyspace move orders --home us-east-1
  synod keyspace place orders --regions us-east-1,us-east-2
  synod keyspace goal orders --survive region --adapt
  synod keyspace delete orders --dry-run

If a keyspace has permanently lost its quorum, see `synod keyspace delete --help`.

Exit codes: 0 success; 1 the request was rejected, or no node responded; 2 invalid usage.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows a new keyspace's latency and fault tolerance, and creates it; succeeds if an equal keyspace already exists
    Create(CreateArgs),
    /// Lists all keyspaces
    List(ListArgs),
    /// Shows which prefixes and keys fill a keyspace, and how much a compaction would free
    Usage(UsageArgs),
    /// Moves a keyspace's leader to another home region
    Move(MoveArgs),
    /// Keeps a keyspace only on the nodes of some regions, or returns it to all nodes
    Place(PlaceArgs),
    /// Shows, sets or ends the survival goal, from which the cluster derives the quorum system
    Goal(GoalArgs),
    /// Shows the cost of local reads and of reads at the leader, and switches between the two
    Reads(ReadsArgs),
    /// Sets or removes a keyspace's write rate limit and size limit
    Limit(LimitArgs),
    /// Requires a keyspace's own client CA, or drops that requirement
    ClientCa(ClientCaArgs),
    /// Checks that all replicas have the same data
    Compare(CompareArgs),
    /// Deletes a keyspace; each node closes it as soon as it has applied the deletion, and the data is erased after a day
    Delete(DeleteArgs),
    /// Restores a deleted keyspace
    Undelete(NameArgs),
    /// Erases a deleted keyspace now, on all nodes, and frees its name. CANNOT BE UNDONE
    Purge(NameArgs),
}

#[derive(Debug, Args)]
struct MoveArgs {
    /// The keyspace; may be `default`
    name: String,
    /// The new home region
    #[arg(long, value_name = "REGION")]
    home: String,
    /// Checks the move and shows its effect, without making it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminTarget,
}

#[derive(Debug, Args)]
#[command(after_help = "\
To recover a keyspace that has permanently lost its quorum, while `default` still works:
  synod keyspace delete orders --accept-risk lost-writes
  synod recover --unsafe --keyspace orders --settings synod.toml --from /var/lib/synod/node --out orders.snap
  synod keyspace purge orders
  synod snapshot restore orders.snap --keyspace orders --home us-east-1")]
struct DeleteArgs {
    /// The keyspace
    name: String,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<DeletionRisk>,
    /// Checks the deletion without making it, and fails if it would be rejected
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminTarget,
}

#[derive(Debug, Args)]
struct NameArgs {
    /// The keyspace
    name: String,
    #[command(flatten)]
    admin: AdminTarget,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::Create(create) => {
            if let Err(reason) = check_name(&create.name) {
                return invalid_usage("keyspace create", reason);
            }
            create.run()
        }
        Command::List(list) => list.run(),
        Command::Usage(usage) => usage.run(),
        Command::Move(moved) => moved.run(),
        Command::Place(place) => place.run(),
        Command::Goal(goal) => goal.run(),
        Command::Reads(reads) => reads.run(),
        Command::Limit(limit) => limit.run(),
        Command::ClientCa(client_ca) => client_ca.run(),
        Command::Compare(compare) => compare.run(),
        Command::Delete(delete) => delete.run(),
        Command::Undelete(named) => named.undelete(),
        Command::Purge(named) => named.purge(),
    };
    exit_code("keyspace", done)
}

impl MoveArgs {
    fn run(&self) -> Result<()> {
        let (name, home, nodes) = (self.name.clone(), self.home.clone(), self.admin.nodes());
        regions::warn_of_similar(&nodes, [&self.home]);
        if self.dry_run {
            return self.preview(&nodes);
        }
        let has_goal = nodes.look_up(&name)?.is_some_and(|shown| shown.goal.is_some());
        let live = has_goal.then(|| nodes.live(&name).ok()).flatten();
        let goal_problem = live.and_then(|live| live.most_current().goal.clone()?.problem);
        nodes.send(&KeyspaceRequest::Move { name, home })?;
        print_step("done", &nodes.wait_for_leader(&self.name, Some(&self.home))?);
        if let Some(problem) = goal_problem {
            // No wait would help, and the move has not caused this.
            eprintln!(
                "warning: the goal of {} was not met before the move: {problem}",
                self.name
            );
        } else if nodes.look_up(&self.name)?.is_some_and(|shown| shown.goal.is_some()) {
            goal::wait_until_in_force(&nodes, &self.name, |status, _| status.home == self.home)?;
        }
        outcome::print_keyspaces(&nodes.admin, slice::from_ref(&self.name));
        Ok(())
    }

    /// Lets a node check the move, and prints the home region and the quorum system that it would leave.
    fn preview(&self, nodes: &KeyspaceClient<'_>) -> Result<()> {
        let (name, home) = (&self.name, &self.home);
        nodes.send(&KeyspaceRequest::CheckMove {
            name: name.clone(),
            home: home.clone(),
        })?;
        let shown = nodes
            .client()
            .send(&calls::list_keyspaces())?
            .into_iter()
            .find(|shown| shown.name == *name);
        let shown = shown.with_context(|| format!("{name} was purged meanwhile"))?;

        let mut system = shown.quorum_system.clone();
        if let Some(goal) = &shown.goal {
            // As in a real move, a goal that cannot be met does not prevent it.
            match goal::derive_for_home(nodes, name, goal, home) {
                Ok(derived) => system = derived.spec().to_string(),
                Err(error) => print_step(
                    "warning",
                    &format!("WARNING: cannot derive the quorum system from the goal: {error:#}"),
                ),
            }
        }

        let change = match shown.home.as_str() {
            "" => format!("would get the home region {home}"),
            present if present == home => format!("would stay in {home}"),
            present => format!("would move from {present} to {home}"),
        };
        let fields = json!({ "dry_run": true, "home": home, "quorum_system": system });
        print_step_with(
            "done",
            &format!("{name} {change}, with the quorum system {system}"),
            fields,
        );
        Ok(())
    }
}

impl DeleteArgs {
    fn run(&self) -> Result<()> {
        let (name, nodes) = (&self.name, self.admin.nodes());
        let warning = if self.dry_run {
            let (name, accept) = (name.clone(), self.accept.clone());
            nodes.send(&KeyspaceRequest::CheckDelete { name, accept })?
        } else {
            nodes.delete(name, &self.accept)?
        };

        if self.dry_run {
            let text = format!(
                "{name} would be deleted: it would reject all clients, and its data would be erased after a day"
            );
            print_step_with("done", &text, json!({ "dry_run": true }));
        } else {
            let text = format!(
                "{name} is deleted; for one day, `synod keyspace undelete {name}` restores it\n\
                 its data takes disk space until then; `synod keyspace purge {name}` erases it now"
            );
            print_step("done", &text);
        }
        if let Some(warning) = warning {
            print_step("warning", &format!("WARNING: {warning}"));
        }
        Ok(())
    }
}

impl NameArgs {
    fn undelete(&self) -> Result<()> {
        let name = self.name.clone();
        self.admin.nodes().send(&KeyspaceRequest::Undelete { name })?;
        print_step("done", &format!("{} is restored", self.name));
        Ok(())
    }

    fn purge(&self) -> Result<()> {
        let remark = self.admin.nodes().purge(&self.name)?;
        let purged = || {
            format!(
                "{} is purged: each node erases its data, and the name is free",
                self.name
            )
        };
        print_step("done", &remark.unwrap_or_else(purged));
        Ok(())
    }
}
