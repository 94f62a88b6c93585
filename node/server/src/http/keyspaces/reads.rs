//! Has a keyspace read at every node, or at its leader.

use std::time::Duration;

use storage::machine::{KeyspaceChange, Reads};
use transport::wire::READS_EVERYWHERE_SINCE;

use super::{Desk, Refused};

/// A write may wait for others for this part of its timeout at most.
const PART_OF_TIMEOUT: u32 = 3;

impl Desk {
    /// With `write_within` at every node. Needs no quorum of `default`, unless that is the one to change.
    pub(super) async fn place_reads(
        &self,
        name: &str,
        write_within: Option<Duration>,
        dry_run: bool,
    ) -> Result<(), Refused> {
        let log = self.log_named(name)?;
        let longest = self.pages.request_timeout / PART_OF_TIMEOUT;
        if write_within.is_some_and(|wait| wait > longest) {
            return Err(Refused::for_good(format!(
                "writes would time out: --write-within may be {}ms at most, a third of timing.request_timeout",
                longest.as_millis()
            )));
        }
        let upgraded = self.check_all_builds(&log, READS_EVERYWHERE_SINCE, "reads at every node");
        match (upgraded, write_within) {
            (Err(reason), Some(_)) if !log.status().reads.everywhere => Err(Refused::for_now(reason)),
            // It is read at its leader, and an older build could not read the entry that says so.
            (Err(_), None) if !log.status().reads.everywhere => Ok(()),
            _ if dry_run => Ok(()),
            _ => {
                let reads = write_within.map_or(Reads::AtLeader, |write_within| Reads::Everywhere { write_within });
                self.write(name, &log, KeyspaceChange::Reads(reads)).await
            }
        }
    }
}
