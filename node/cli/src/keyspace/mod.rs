//! `synod keyspace`: manages keyspaces, which are independent etcd stores in one cluster, each with a home region.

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

/// Manages keyspaces: independent etcd stores in one cluster, each with a home region
#[derive(Debug, Args)]
#[command(after_help = "\
A keyspace behaves like a separate etcd. It has its own keys, revisions, leases, users and watches, and its own log \
with a leader in its home region. If the quorum system allows it, writes commit within that region. Clients select a \
keyspace by host name (listen.domain) or by port (listen.keyspaces). Commands that work on one keyspace take \
--keyspace orders, or an endpoint such as 127.0.0.1:7480/keyspaces/orders.

Examples:
  synod keyspace create orders --home eu-west-1 --system 'counts 5/2' --accept-risk one-region
  synod keyspace create flags --home us-east-1 --local-reads
  synod keyspace list
  synod keyspace move orders --home us-east-1
  synod keyspace delete orders

If a keyspace has permanently lost its quorum, see `synod keyspace delete --help`.

Exit codes: 0 success; 1 the request was rejected, or no node responded; 2 invalid usage.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows a new keyspace's latency and fault tolerance, and creates it; succeeds if an equal keyspace already exists
    Create(Create),
    /// Lists all keyspaces
    List(List),
    /// Moves a keyspace's leader to another home region
    Move(Move),
    /// Shows the cost of local reads and of reads at the leader, and switches between the two
    Reads(Reads),
    /// Sets or removes a keyspace's write rate limit
    Limit(Limit),
    /// Deletes a keyspace; clients lose access immediately, and the data is erased after a day
    Delete(Delete),
    /// Restores a deleted keyspace
    Undelete(Named),
    /// Erases a deleted keyspace now, on all nodes, and frees its name. CANNOT BE UNDONE
    Purge(Named),
}

#[derive(Debug, Args)]
struct Move {
    /// The keyspace; may be `default`
    name: String,
    /// The new home region
    #[arg(long, value_name = "REGION")]
    home: String,
    #[command(flatten)]
    whom: Whom,
}

#[derive(Debug, Args)]
#[command(after_help = "\
To recover a keyspace that has permanently lost its quorum, while `default` still works:
  synod keyspace delete orders --accept-risk lost-writes
  synod recover --unsafe --keyspace orders --settings synod.toml --from /var/lib/synod/node --to orders.snap
  synod keyspace purge orders
  synod snapshot restore orders.snap --keyspace orders --home us-east-1 --bump-revision 1000000000 --mark-compacted")]
struct Delete {
    /// The keyspace
    name: String,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<Risk>,
    #[command(flatten)]
    whom: Whom,
}

#[derive(Debug, Args)]
struct Named {
    /// The keyspace
    name: String,
    #[command(flatten)]
    whom: Whom,
}

/// The nodes to send a change to, and the admin credentials.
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
        println!("{name} is deleted; for one day, `synod keyspace undelete {name}` restores it");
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
        println!("{} is restored", self.name);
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
