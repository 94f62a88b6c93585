//! `synod snapshot convert`: converts between etcd backups and Synod snapshots.

use std::path::PathBuf;

use anyhow::Result;
use backup::{ConvertOptions, ConvertSummary, ConvertTarget, EtcdBackupSummary};
use clap::{Args, ValueEnum};
use serde_json::json;

use super::with_plaintext;
use crate::backup_summary::print_summary;
use crate::encryption::IdentityFlags;
use crate::output::{print_result, progress_bar};

/// Arguments of `synod snapshot convert`.
#[derive(Debug, Args)]
pub(super) struct ConvertArgs {
    /// The file to convert: an etcd backup, or a snapshot
    from: PathBuf,
    /// The file to write; must not exist. Sorting needs about as much free space in its directory as the file is large
    into: PathBuf,
    /// The format of the result
    #[arg(long, value_enum, default_value = "synod")]
    to: TargetFormat,
    /// Raises the revision of the result by this number; use more than the old cluster can have written since the
    /// backup. All earlier revisions are compacted, so that clients with older revisions get an error and read
    /// again
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    bump_revision: u64,
    /// Accepts an etcd backup with a missing or wrong checksum, such as the `db` file of a data directory. Such a file
    /// lacks the writes that were only in etcd's log
    #[arg(long)]
    skip_hash_check: bool,
    #[command(flatten)]
    identities: IdentityFlags,
}

#[derive(Copy, Clone, Debug, ValueEnum)]
enum TargetFormat {
    /// For `synod snapshot restore`
    Synod,
    /// For `etcdutl snapshot restore`
    Etcd,
}

impl ConvertArgs {
    /// Converts the file, and prints a summary.
    pub(super) fn run(&self) -> Result<()> {
        let conversion = ConvertOptions {
            target: match self.to {
                TargetFormat::Synod => ConvertTarget::Synod,
                TargetFormat::Etcd => ConvertTarget::Etcd,
            },
            bump: self.bump_revision,
            skip_checksum: self.skip_hash_check,
        };
        let bar = progress_bar("{msg:8} {bar:24} {percent} %, {elapsed}");
        bar.set_length(100);
        let mut shown = ("", 0);
        let mut tell = |stage: &'static str, there: u64, all: u64| {
            let percent = there * 100 / all.max(1);
            if shown != (stage, percent) {
                shown = (stage, percent);
                bar.set_message(stage);
                bar.set_position(percent);
            }
        };
        let mut notes = Vec::new();
        let converted = with_plaintext(&self.from, &self.identities, |from| {
            Ok(backup::convert(from, &self.into, conversion, &mut notes, &mut tell)?)
        });
        bar.finish_and_clear();
        let converted = converted?;
        notes.iter().for_each(|note| eprintln!("synod snapshot: {note}"));
        match converted {
            ConvertSummary::Snapshot(facts) => print_summary(&facts),
            ConvertSummary::Backup(facts) => print_result(format_backup(&facts), json!(facts)),
        }
        Ok(())
    }
}

fn format_backup(facts: &EtcdBackupSummary) -> String {
    format!(
        "revision    {}\ncompacted   {}\nkeys        {}\nversions    {}\nleases      {}\nusers       {}\nbytes       {}\n",
        facts.revision, facts.compacted, facts.keys, facts.versions, facts.leases, facts.users, facts.bytes
    )
}
