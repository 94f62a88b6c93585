//! `synod keyspace`: many etcds in one cluster, each at home in its region.

mod create;
mod following;
mod limit;
mod list;
mod nodes;
pub(crate) mod reads;

use std::process::ExitCode;

use clap::{Args, Subcommand};

pub(super) use create::Wanted;
pub(super) use following::{Following, Stuck};
pub(super) use nodes::seen_by;

use client::survey::get::Operator;
use server::http::keyspaces::{KeyspaceRequest, Risk};
use settings::keyspace::check_name;

use super::quorum::live::Endpoints;
use create::Create;
use limit::Limit;
use list::List;
use nodes::Nodes;
use reads::Reads;

/// Shows, creates, moves and deletes keyspaces: many etcds in one cluster, each at home in its region
#[derive(Debug, Args)]
#[command(after_help = "\
A keyspace is an etcd of its own: keys, revisions, leases, users, watches, and a log whose leader is at home in one region. Clients there
write within the region, if the quorum system lets them. Clients name it by host name (listen.domain) or port (listen.keyspaces).
Commands about one log take --keyspace orders, or the endpoint 127.0.0.1:7480/keyspaces/orders.

Examples:
  synod keyspace create orders --home eu-west-1 --system 'counts 5/2' --accept-risk one-region
  synod keyspace create flags --home us-east-1 --read-everywhere
  synod keyspace list
  synod keyspace move orders --home us-east-1
  synod keyspace delete orders

For a keyspace that has lost its quorum for good, see synod keyspace delete --help.

Exit codes: 0 done; 1 it is refused, or no node answers; 2 the command itself was wrong.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Creates a keyspace, after showing what it costs and survives; if there is that one already, all is well
    Create(Create),
    /// Shows all keyspaces
    List(List),
    /// Has a keyspace led from another region
    Move(Move),
    /// Has a keyspace read at every node, or at its leader, after showing what reads save and writes pay
    Reads(Reads),
    /// Limits the writes a second of a keyspace
    Limit(Limit),
    /// Deletes a keyspace: at once for clients, and for good after a day
    Delete(Delete),
    /// Has a deleted keyspace back
    Undelete(Named),
    /// Erases a deleted keyspace now, on all nodes, and frees its name. CANNOT BE UNDONE
    Purge(Named),
}

#[derive(Debug, Args)]
struct Move {
    /// Which; `default` moves as well
    name: String,
    /// The region where it is to be led
    #[arg(long, value_name = "REGION")]
    home: String,
    #[command(flatten)]
    whom: Whom,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example, for a keyspace that has lost its quorum for good, while `default` works:
  synod keyspace delete orders --accept-risk lost-writes
  synod recover --unsafe --keyspace orders --settings synod.toml --from /var/lib/synod --to orders.snap
  synod keyspace purge orders
  synod snapshot restore orders.snap --keyspace orders --home us-east-1 --bump-revision 1000000000 --mark-compacted")]
struct Delete {
    /// Which
    name: String,
    /// Accepts a risk
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<Risk>,
    #[command(flatten)]
    whom: Whom,
}

#[derive(Debug, Args)]
struct Named {
    /// Which
    name: String,
    #[command(flatten)]
    whom: Whom,
}

/// The nodes to ask for a change, and the operator's credentials.
#[derive(Debug, Args)]
pub(super) struct Whom {
    #[command(flatten)]
    pub(super) operator: Operator,
    #[command(flatten)]
    pub(super) nodes: Endpoints,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::Create(create) => {
            if let Err(reason) = check_name(&create.name) {
                eprintln!("synod keyspace create: {reason}");
                return ExitCode::from(2);
            }
            create.run()
        }
        Command::List(list) => list.run(),
        Command::Move(moved) => moved.run(),
        Command::Reads(reads) => reads.run(),
        Command::Limit(limit) => limit.run(),
        Command::Delete(delete) => delete.run(),
        Command::Undelete(named) => named.undelete(),
        Command::Purge(named) => named.purge(),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("synod keyspace: {reason}");
            ExitCode::FAILURE
        }
    }
}

impl Whom {
    /// Deletes and purges a keyspace.
    pub(super) fn erase(&self, name: &str) -> Result<(), String> {
        let (name, accept) = (name.to_owned(), Vec::new());
        self.nodes().ask(&KeyspaceRequest::Delete {
            name: name.clone(),
            accept,
        })?;
        self.nodes().ask(&KeyspaceRequest::Purge { name }).map(drop)
    }

    fn nodes(&self) -> Nodes<'_> {
        Nodes::new(&self.nodes, &self.operator)
    }
}

impl Move {
    fn run(&self) -> Result<(), String> {
        let (name, home, nodes) = (self.name.clone(), self.home.clone(), self.whom.nodes());
        nodes.ask(&KeyspaceRequest::Move { name, home })?;
        println!("{}", nodes.wait_for_leader(&self.name, Some(&self.home))?);
        Ok(())
    }
}

impl Delete {
    fn run(&self) -> Result<(), String> {
        let name = &self.name;
        let warning = self.whom.nodes().ask(&KeyspaceRequest::Delete {
            name: name.clone(),
            accept: self.accept.clone(),
        })?;
        println!("{name} is deleted; until tomorrow `synod keyspace undelete {name}` has it back");
        println!("its data takes disk space until then; `synod keyspace purge {name}` erases it now");
        if let Some(warning) = warning {
            println!("WARNING: {warning}");
        }
        Ok(())
    }
}

impl Named {
    fn undelete(&self) -> Result<(), String> {
        let name = self.name.clone();
        self.whom.nodes().ask(&KeyspaceRequest::Undelete { name })?;
        println!("{} is there again", self.name);
        Ok(())
    }

    fn purge(&self) -> Result<(), String> {
        let name = self.name.clone();
        match self.whom.nodes().ask(&KeyspaceRequest::Purge { name })? {
            Some(remark) => println!("{remark}"),
            None => println!(
                "{} is purged: each node erases its data, and the name is free",
                self.name
            ),
        }
        Ok(())
    }
}
