//! `synod keyspace limit`.

use std::num::NonZeroU32;

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::Result;
use clap::{ArgGroup, Args};

use crate::keyspace_client::AdminTarget;
use crate::output::print_step;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true), after_help = "\
The limit counts puts, deletions, writing transactions and compactions across all nodes. A write above the limit \
waits for up to a second. If it would wait longer, it is rejected with \"etcdserver: too many requests\". `synod \
keyspace list` shows the limits.

Examples:
  synod keyspace limit orders --writes 500
  synod keyspace limit orders --none")]
pub(super) struct LimitArgs {
    /// The keyspace; may be `default`
    name: String,
    /// The maximum number of writes per second
    #[arg(long, value_name = "N", value_parser = writes, group = "limit")]
    writes: Option<NonZeroU32>,
    /// Removes the limit
    #[arg(long, group = "limit")]
    none: bool,
    #[command(flatten)]
    admin: AdminTarget,
}

fn writes(text: &str) -> Result<NonZeroU32, &'static str> {
    text.parse()
        .map_err(|_| "expected a whole number of 1 or more, such as 500; --none removes the limit")
}

impl LimitArgs {
    pub(super) fn run(&self) -> Result<()> {
        let (name, writes) = (self.name.clone(), self.writes);
        self.admin.nodes().send(&KeyspaceRequest::Limit { name, writes })?;
        let text = match writes {
            Some(writes) => format!("{} is limited to {writes} writes per second", self.name),
            None => format!("{} has no limit", self.name),
        };
        print_step("done", &text);
        Ok(())
    }
}
