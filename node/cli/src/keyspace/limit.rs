//! `synod keyspace limit`.

use std::num::{NonZeroU32, NonZeroU64};

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::Result;
use base::space::ByteSize;
use base::units::{ParseUnitError, parse_bytes};
use clap::{ArgGroup, Args};

use crate::keyspace_client::AdminTarget;
use crate::output::print_step;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true), after_help = "\
The rate limit counts puts, deletions, writing transactions and compactions across all nodes. A write above the limit \
waits for up to a second. If it would wait longer, it is rejected with \"etcdserver: too many requests\". `synod \
keyspace list` shows the limits.

At its size limit, a keyspace raises the alarm NOSPACE, and its clients can only read and delete. Setting a size limit \
that leaves room disarms the alarm.

Examples:
  synod keyspace limit orders --size-limit 2GiB
  synod keyspace limit orders --writes 500
  synod keyspace limit orders --none")]
pub(super) struct LimitArgs {
    /// The keyspace; may be `default`
    name: String,
    /// The maximum number of writes per second
    #[arg(long, value_name = "N", value_parser = writes, group = "limit")]
    writes: Option<NonZeroU32>,
    /// Removes the rate limit
    #[arg(long, group = "limit", conflicts_with = "writes")]
    none: bool,
    /// The maximum size of each replica's store, such as 2GiB or 500MB; 0 removes the size limit
    #[arg(long, value_name = "SIZE", value_parser = parse_size, group = "limit")]
    size_limit: Option<u64>,
    #[command(flatten)]
    admin: AdminTarget,
}

fn writes(text: &str) -> Result<NonZeroU32, &'static str> {
    text.parse()
        .map_err(|_| "expected a whole number of 1 or more, such as 500; --none removes the limit")
}

fn parse_size(text: &str) -> Result<u64, ParseUnitError> {
    if text == "0" {
        Ok(0)
    } else {
        parse_bytes(text).map(|bytes| bytes as u64)
    }
}

impl LimitArgs {
    pub(super) fn run(&self) -> Result<()> {
        if let Some(bytes) = self.size_limit {
            self.limit_size(NonZeroU64::new(bytes))?;
        }
        if self.writes.is_some() || self.none {
            self.limit_rate()?;
        }
        Ok(())
    }

    fn limit_size(&self, bytes: Option<NonZeroU64>) -> Result<()> {
        let name = self.name.clone();
        let warning = self.admin.nodes().send(&KeyspaceRequest::SizeLimit { name, bytes })?;
        let text = match bytes {
            Some(bytes) => format!("{} is limited to {}", self.name, ByteSize(bytes.get())),
            None => format!("{} has no size limit", self.name),
        };
        print_step("done", &text);
        if let Some(warning) = warning {
            print_step("warning", &format!("WARNING: {warning}"));
        }
        Ok(())
    }

    fn limit_rate(&self) -> Result<()> {
        let (name, writes) = (self.name.clone(), self.writes);
        self.admin.nodes().send(&KeyspaceRequest::Limit { name, writes })?;
        let text = match writes {
            Some(writes) => format!("{} is limited to {writes} writes per second", self.name),
            None => format!("{} has no limit on its write rate", self.name),
        };
        print_step("done", &text);
        Ok(())
    }
}
