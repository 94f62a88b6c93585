//! `synod snapshot restore --settings`: decides what a backup file becomes on the only node of a new cluster.

use anyhow::{Result, bail, ensure};
use archive::Timestamp;
use backup::{BackupFileError, BackupSummary, OmittedSettings};
use client::survey::placement::{allows, describe_regions};
use quorum::Member;

use crate::keyspace::LostCertificateError;
use crate::restore::{Access, choose_bump};

/// The options of the restore.
pub(super) struct NodeRestore<'a> {
    pub(super) member: &'a Member,
    /// The revision bump, if the options state one.
    pub(super) stated: Option<u64>,
    pub(super) access: &'a Access,
    pub(super) accepts_any_client: bool,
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
            && let Err(error) = LostCertificateError::check(&saved.cluster, self.accepts_any_client)
        {
            bail!("{error}. Set client_tls.trusted_ca_file to require certificates, or add --no-auth to require none");
        }

        let regions = Vec::from_iter(omitted.placement.iter().flat_map(|rule| rule.regions.iter().cloned()));
        if !self.all_nodes && !allows(&regions, &self.member.region) {
            bail!(
                "the saved keyspace was placed on {}, but the keyspace default is on all nodes, and {} is in {}. \
                 Restore it into another keyspace with --keyspace, or allow that with --all-nodes",
                describe_regions(&regions),
                self.member.name,
                self.member.region
            );
        }
        match self.stated {
            Some(bump) => Ok(bump),
            None => choose_bump(saved.revision, None, Timestamp::now()),
        }
    }
}
