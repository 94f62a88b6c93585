//! `synod snapshot restore --settings`: decides what a backup file becomes on one node of a new cluster.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use archive::Timestamp;
use backup::{BackupFileError, BackupSummary, OmittedSettings};
use client::survey::placement::{allows, describe_regions};
use quorum::Member;

use crate::keyspace::ServingPort;
use crate::restore::{Access, choose_bump};

/// How far the clocks of two machines may differ.
const MAX_CLOCK_SKEW: Duration = Duration::from_mins(10);
/// How long the restore of all nodes may take. An older time is probably that of the backup or of an earlier restore.
const MAX_RESTORE_DURATION: Duration = Duration::from_hours(24);

/// Parses `--restore-time`. A relative time would differ between the nodes.
pub(super) fn parse_restore_time(text: &str) -> Result<Timestamp> {
    let time = Timestamp::parse(text, Timestamp::now())?;
    ensure!(
        Timestamp::parse(text, Timestamp::from_unix_seconds(0)).ok() == Some(time),
        "all nodes need the same value, so give a date and time, such as {time}"
    );
    Ok(time)
}

/// The options that all nodes of a restored cluster must share.
pub(super) struct NodeRestore<'a> {
    pub(super) members: &'a [Member],
    /// The revision bump, if the options state one.
    pub(super) stated: Option<u64>,
    pub(super) time: Option<Timestamp>,
    pub(super) access: &'a Access,
    pub(super) port: ServingPort<'a>,
    pub(super) all_nodes: bool,
}

impl NodeRestore<'_> {
    /// Returns the revision bump. Fails if `default` of the new cluster would be more open than the saved keyspace.
    pub(super) fn decide(&self, saved: &BackupSummary, omitted: &OmittedSettings, requires_login: bool) -> Result<u64> {
        ensure!(
            self.access.own_ca == Some(false) || !omitted.policy.client_ca.is_required(),
            BackupFileError::OwnClientCa
        );
        if !requires_login
            && !self.access.no_auth
            && let Err(error) = self.port.check_origin(&saved.cluster)
        {
            bail!("{error}. Set client_tls.trusted_ca_file to require certificates, or add --no-auth to require none");
        }

        let regions = Vec::from_iter(omitted.placement.iter().flat_map(|rule| rule.regions.iter().cloned()));
        if !self.all_nodes
            && let Some(outside) = self.members.iter().find(|member| !allows(&regions, &member.region))
        {
            bail!(
                "the saved keyspace was placed on {}, but the keyspace default is on all nodes, and {} is in {}. \
                 Restore it into another keyspace with --keyspace, or allow that with --all-nodes",
                describe_regions(&regions),
                outside.name,
                outside.region
            );
        }
        match self.stated {
            Some(bump) => Ok(bump),
            None => choose_bump(saved.revision, None, self.shared_time()?),
        }
    }

    /// Returns the time that sets the revision. Nodes that read their own clocks would begin with different states.
    fn shared_time(&self) -> Result<Timestamp> {
        let now = Timestamp::now();
        match self.time {
            Some(time) if time.since(now) > MAX_CLOCK_SKEW => bail!("--restore-time {time} is in the future"),
            Some(time) if now.since(time) > MAX_RESTORE_DURATION => bail!(
                "--restore-time {time} is over a day ago, so the revision could be one that clients have seen. Restore \
                 all nodes with the present time: --restore-time {now}"
            ),
            Some(time) => Ok(time),
            None if self.members.len() == 1 => Ok(now),
            None => bail!(
                "all nodes must continue at the same new revision, which follows from the time of the restore. Pass \
                 the same time on every node: --restore-time {now}. If no client of the old cluster will use this one, \
                 --keep-revisions works too"
            ),
        }
    }
}
