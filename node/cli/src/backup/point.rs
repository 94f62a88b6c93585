//! The options that select a point in an archive.

use anyhow::Result;
use archive::{ArchiveReader, Point, Target, TimeError, Timestamp};
use clap::Args;
use paxos::Slot;

use super::live::LiveCluster;
use super::source::SourceArgs;

#[derive(Debug, Default, Args)]
pub(super) struct PointArgs {
    /// The state at this time: '2026-12-26 10:15:00Z', '2026-12-26T11:15+01:00' or '10 minutes ago'
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) at: Option<Timestamp>,
    /// The state right after the write with this revision
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// The state after this slot of the log; resumes an interrupted command
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    slot: Option<u64>,
    /// The end of the archive; the default of a restore
    #[arg(long)]
    latest: bool,
    /// Also reads the archive from before a change of the backup URL, for a point before the new archive's first base
    #[arg(long, value_name = "URL", requires = "point", conflicts_with = "latest")]
    previous_url: Option<String>,
    /// The URL of the object storage with --previous-url; empty for the provider's own [default: as for the archive]
    #[arg(long, value_name = "URL", requires = "previous_url")]
    previous_endpoint: Option<String>,
}

impl PointArgs {
    /// Returns the options for this time, or for the end of the archive.
    pub(super) fn at(at: Option<Timestamp>) -> PointArgs {
        PointArgs {
            at,
            ..PointArgs::default()
        }
    }

    /// Adds the objects at `--previous-url` to an archive.
    pub(super) fn add_previous(
        &self,
        reader: ArchiveReader,
        source: &SourceArgs,
        live: &LiveCluster<'_>,
    ) -> Result<ArchiveReader> {
        let Some(url) = &self.previous_url else {
            return Ok(reader);
        };
        let mut flags = source.flags_for(live, url)?;
        flags.bucket_endpoint = self.previous_endpoint.clone().or(flags.bucket_endpoint);
        let previous = flags.open(&url.parse()?)?.bucket().clone();
        Ok(ArchiveReader::new(reader.bucket().clone().with_previous(previous))?)
    }

    pub(super) fn target(&self) -> Target {
        let point = self.at.map(Target::Time).or(self.revision.map(Target::Revision));
        point
            .or(self.slot.map(Slot).map(Target::Slot))
            .unwrap_or(Target::Latest)
    }
}

/// Returns the target for a time after the `end` of a keyspace's archive, which is normal for an idle keyspace. It is not
/// the latest state, because that may get later writes.
pub(super) fn target_at_end(name: &str, end: Point, last_slot: Slot) -> Target {
    if last_slot > end.slot {
        eprintln!(
            "warning: the archive does not know when the changes of {name} after {} were made, so none of them is \
             restored. To include them, restore {name} with --slot {}",
            end.time, last_slot.0
        );
    }
    Target::Slot(end.slot)
}

fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
    Timestamp::parse(text, Timestamp::now())
}
