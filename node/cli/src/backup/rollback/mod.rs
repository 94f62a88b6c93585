//! `synod backup rollback`: returns a running keyspace, or some of its keys, to an earlier state.
//!
//! The keyspace keeps its log, and with it all settings and its archive. The log also stores the progress, so the
//! command has no state of its own.
//!
//! * [`plan`]: finds and verifies the earlier state
//! * [`consent`]: decides whether the administrator has asked for this rollback
//! * [`undo`]: keeps the state that is replaced
//! * [`whole`] and [`prefix`]: the two kinds of rollback
//! * [`keyspace`]: the requests to the cluster

mod consent;
mod keyspace;
mod plan;
mod prefix;
mod undo;
mod whole;

use std::io::IsTerminal;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use storage::machine::{RollbackPhase, RollbackProgress, RollbackStep};

use self::consent::ConsentArgs;
use self::keyspace::LiveKeyspace;
use self::plan::RollbackPlan;
use self::undo::UndoArgs;
use super::point::PointArgs;
use super::source::SourceArgs;
use crate::keyspace_client::AdminTarget;
use crate::output::print_step;

const UNCHANGED: &str = "nothing is changed";

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("point").args(["at", "revision", "slot", "latest", "from", "abort"]).required(true),
    after_help = "\
The state is rebuilt and verified on this machine, and copied to the replicas while they keep serving clients. Then all \
keys and leases switch at once, which discards all later writes. The revision is raised and compacted, so that watchers \
read again. Users, roles and all settings of the keyspace stay as they are now.

With --prefix, only those keys are brought back, by ordinary puts that watchers see. No lease changes, and all other \
writes are kept.

The replaced state stays in the archive. A keyspace without one is first saved to a file. If the command is \
interrupted, repeat it.

With -o json, each step is one line of JSON.

Examples:
  synod backup rollback orders --at '10 minutes ago' --dry-run
  synod backup rollback orders --revision 4711 --yes
  synod backup rollback orders --from backups/orders
  synod backup rollback orders --from monday.snap --prefix order/"
)]
pub(super) struct RollbackArgs {
    /// The keyspace
    name: String,
    #[command(flatten)]
    point: PointArgs,
    /// The state in this backup file, or in the newest one of this directory; may be a URL
    #[arg(long, value_name = "BACKUP", conflicts_with_all = ["cluster", "id", "previous_url"])]
    from: Option<PathBuf>,
    /// Accepts a backup file of another store, such as another keyspace or a lost cluster
    #[arg(long, conflicts_with_all = ["at", "revision", "slot", "latest", "abort"])]
    other_store: bool,
    /// Brings back only the keys with this prefix; may be repeated
    #[arg(long, conflicts_with = "abort", value_parser = NonEmptyStringValueParser::new())]
    prefix: Vec<String>,
    /// Also deletes the keys with the prefix that the earlier state lacks
    #[arg(long, requires = "prefix", conflicts_with = "abort")]
    delete_newer: bool,
    /// Ends an interrupted rollback, and discards the copy that it has left on the replicas
    #[arg(long, conflicts_with = "dry_run")]
    abort: bool,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    undo: UndoArgs,
    /// The directory for the state that is rebuilt from the archive [default: TMPDIR]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    admin: AdminTarget,
}

impl RollbackArgs {
    pub(super) fn run(&self) -> Result<()> {
        let name = &self.name;
        if !(self.consent.yes || self.consent.dry_run || self.abort || std::io::stdin().is_terminal()) {
            bail!("a rollback discards later writes to {name}: confirm that with --yes, or try it with --dry-run");
        }
        let mut keyspace = LiveKeyspace::open(name, &self.admin)?;
        // This checks the token and the quorum before the long part.
        let found = keyspace.read_rollback()?;
        if self.abort {
            return self.abort(&mut keyspace, &found.progress);
        }
        RollbackPlan::with(self, &mut keyspace, |plan, keyspace| {
            if self.prefix.is_empty() {
                whole::roll_back(self, plan, keyspace)
            } else {
                prefix::roll_back(self, plan, keyspace)
            }
        })
    }

    fn abort(&self, keyspace: &mut LiveKeyspace<'_>, found: &RollbackProgress) -> Result<()> {
        let name = &self.name;
        if found.phase == RollbackPhase::Closed {
            print_step("aborted", &format!("{name} has no unfinished rollback"));
            return Ok(());
        }
        let progress = keyspace.send((found.number, found.source), RollbackStep::Close)?;
        if let Some(outcome) = progress.outcome {
            bail!(
                "{name} is already rolled back. The replaced state is revision {}",
                outcome.replaced_revision
            );
        }
        if progress.phase != RollbackPhase::Closed {
            bail!("the rollback of {name} is already committed");
        }
        // Only a rollback of the whole keyspace has pages.
        let text = match found.pages {
            0 => "the rollback is aborted. If it had --prefix, the keys that it has brought back stay".to_owned(),
            _ => format!("the rollback is aborted, and {name} is unchanged"),
        };
        print_step("aborted", &text);
        Ok(())
    }
}
