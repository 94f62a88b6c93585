//! `synod keyspace client-ca`.

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::Result;
use clap::{ArgGroup, Args};

use crate::keyspace_client::AdminTarget;
use crate::output::print_step;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("ca").required(true), after_help = "\
A keyspace requires its own CA as soon as one replica has loaded NAME.pem from client_tls.keyspace_ca_dir. A node \
without a valid file then accepts no client for it. Before you drop the requirement, remove the file from every node.

Examples:
  synod keyspace client-ca orders --own-ca
  synod keyspace client-ca orders --shared")]
pub(super) struct ClientCaArgs {
    /// The keyspace
    name: String,
    /// Requires the keyspace's own CA now, even if no node has it yet
    #[arg(long = "own-ca", group = "ca")]
    own: bool,
    /// Drops the requirement, so that the keyspace accepts the same clients as `default`
    #[arg(long, group = "ca")]
    shared: bool,
    #[command(flatten)]
    admin: AdminTarget,
}

impl ClientCaArgs {
    pub(super) fn run(&self) -> Result<()> {
        let (name, own) = (self.name.clone(), self.own);
        let (nodes, request) = (self.admin.nodes(), KeyspaceRequest::ClientCa { name, own });
        let warning = if own {
            nodes.send(&request)?
        } else {
            // The nodes notice only after some seconds that a file was removed.
            nodes.send_with_retries(&request)?
        };
        let verb = if own { "requires" } else { "does not require" };
        print_step("done", &format!("{} {verb} its own client CA", self.name));
        if let Some(warning) = warning {
            print_step("warning", &format!("WARNING: {warning}"));
        }
        Ok(())
    }
}
