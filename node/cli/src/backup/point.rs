//! The options that select a point in an archive.

use archive::{Target, TimeError, Timestamp};
use clap::Args;
use paxos::Slot;

#[derive(Debug, Args)]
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
}

impl PointArgs {
    pub(super) fn target(&self) -> Target {
        let point = self.at.map(Target::Time).or(self.revision.map(Target::Revision));
        point
            .or(self.slot.map(Slot).map(Target::Slot))
            .unwrap_or(Target::Latest)
    }
}

fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
    Timestamp::parse(text, Timestamp::now())
}
