//! `synod keyspace limit`.

use std::num::NonZeroU32;

use clap::{ArgGroup, Args};
use server::http::keyspaces::KeyspaceRequest;

use super::Whom;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true), after_help = "\
The limit counts the puts, deletions, writing transactions and compactions at all nodes together. A write beyond it waits for up to a second;
if it would wait longer, it is refused with \"etcdserver: too many requests\". `synod keyspace list` shows the limits.

Examples:
  synod keyspace limit orders --writes 500
  synod keyspace limit orders --none")]
pub(super) struct Limit {
    /// Which; also `default`
    name: String,
    /// Writes a second
    #[arg(long, value_name = "N", value_parser = writes, group = "limit")]
    writes: Option<NonZeroU32>,
    /// Lifts the limit
    #[arg(long, group = "limit")]
    none: bool,
    #[command(flatten)]
    whom: Whom,
}

fn writes(text: &str) -> Result<NonZeroU32, &'static str> {
    text.parse()
        .map_err(|_| "write a whole number of 1 or more, such as 500; --none lifts the limit")
}

impl Limit {
    pub(super) fn run(&self) -> Result<(), String> {
        let (name, writes) = (self.name.clone(), self.writes);
        self.whom.nodes().ask(&KeyspaceRequest::Limit { name, writes })?;
        match writes {
            Some(writes) => println!("{} takes at most {writes} writes a second", self.name),
            None => println!("{} has no limit", self.name),
        }
        Ok(())
    }
}
