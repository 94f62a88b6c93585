//! Gives a restored keyspace the client CA requirement and the size limit of the saved one.

use std::num::NonZeroU64;

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Result, ensure};
use backup::{BackupFileError, RestoreSteps};
use base::space::ByteSize;
use client::admin::calls;
use settings::keyspace::DEFAULT;

use crate::keyspace_client::AdminTarget;

/// The restrictions that a restore adds to its destination.
pub(crate) struct RestorePolicy {
    pub(super) own_client_ca: bool,
    size_limit: Option<NonZeroU64>,
}

impl RestorePolicy {
    /// Plans the restrictions of the destination `name`. `shared_ca` leaves out the requirement of an own CA.
    pub(crate) fn plan(
        admin: &AdminTarget,
        name: &str,
        steps: &RestoreSteps,
        shared_ca: bool,
    ) -> Result<RestorePolicy> {
        let (all, saved) = (
            admin.nodes().client().send(&calls::list_keyspaces())?,
            steps.omitted.policy,
        );
        // The backup may be older than the restrictions of its keyspace.
        let source = all
            .iter()
            .find(|known| known.id == Some(steps.file_summary().cluster_id));
        let own_client_ca =
            !shared_ca && (saved.client_ca.is_required() || source.is_some_and(|known| known.own_client_ca));
        ensure!(!own_client_ca || name != DEFAULT, BackupFileError::OwnClientCa);
        let is_unknown = source.is_some_and(|known| known.unserved.is_some());
        if is_unknown && !own_client_ca && !shared_ca {
            eprintln!(
                "warning: the saved keyspace is not served, so it is unknown whether it has required its own client CA \
                 since the backup. If it has: synod keyspace client-ca {name} --own-ca"
            );
        }
        let present = all
            .iter()
            .find(|known| known.name == name)
            .and_then(|known| known.size_limit);
        let size_limit = source
            .and_then(|known| NonZeroU64::new(known.size_limit?))
            .or(saved.size_limit);
        if present
            .or(size_limit.map(u64::from))
            .is_some_and(|limit| limit <= steps.stored_bytes)
        {
            eprintln!(
                "warning: the data exceeds the size limit, so clients cannot add more: see `synod keyspace limit`"
            );
        }
        Ok(RestorePolicy {
            own_client_ca,
            size_limit: size_limit.filter(|_| present.is_none()),
        })
    }

    /// U11: applies the restrictions. The restore must have begun, and must send no data before this succeeds.
    pub(super) fn apply(&self, admin: &AdminTarget, name: &str) -> Result<()> {
        let send = |request: KeyspaceRequest, note: String| -> Result<()> {
            let warning = admin.nodes().send_with_retries(&request)?;
            eprintln!("{note}, like the saved keyspace");
            if let Some(warning) = warning {
                eprintln!("warning: {warning}");
            }
            Ok(())
        };
        if self.own_client_ca {
            let (name, note) = (name.to_owned(), format!("{name} requires its own client CA"));
            send(KeyspaceRequest::ClientCa { name, own: true }, note)?;
        }
        if let bytes @ Some(limit) = self.size_limit {
            let (name, note) = (
                name.to_owned(),
                format!("{name} is limited to {}", ByteSize(limit.get())),
            );
            // A cluster with an older node cannot store the limit, but must be able to get the data back.
            if let Err(error) = send(KeyspaceRequest::SizeLimit { name, bytes }, note) {
                eprintln!(
                    "warning: the size limit of {limit} bytes is not restored (`synod keyspace limit`): {error:#}"
                );
            }
        }
        Ok(())
    }
}
