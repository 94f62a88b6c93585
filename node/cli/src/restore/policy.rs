//! Gives a restored keyspace the protection and the size limit of the saved one, or asks for a decision.

use std::num::NonZeroU64;
use std::path::PathBuf;

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Result, bail, ensure};
use backup::{BackupFileError, RestoreSteps};
use base::space::ByteSize;
use clap::Args;
use client::admin::calls;
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, NodeStatus};

use crate::keyspace::{LOGIN_FLAGS, LostCertificateError, NewKeyspace, Original, hash_password};
use crate::keyspace_client::AdminTarget;

/// The options that decide which clients a restored keyspace accepts.
#[derive(Clone, Debug, Args)]
pub(crate) struct AccessOptions {
    /// Enables authentication if the backup has it disabled, with the password of the user root from this file
    #[arg(long, value_name = "FILE")]
    root_password_file: Option<PathBuf>,
    /// Restores a backup without authentication, even if the copy is then more open than its source or `default`
    #[arg(long, conflicts_with = "root_password_file")]
    no_auth: bool,
    /// Requires the keyspace's own client CA, even if the backup does not
    #[arg(long, conflicts_with = "shared_ca")]
    own_ca: bool,
    /// Restores the data without the requirement of its own client CA, so that the clients of `default` can reach it
    #[arg(long)]
    shared_ca: bool,
}

impl AccessOptions {
    /// Reads and hashes the password.
    pub(crate) fn load(&self) -> Result<Access> {
        Ok(Access {
            password_hash: self.root_password_file.as_deref().map(hash_password).transpose()?,
            no_auth: self.no_auth,
            own_ca: (self.own_ca || self.shared_ca).then_some(self.own_ca),
        })
    }
}

/// What the administrator has decided about the clients of a restored keyspace.
pub(crate) struct Access {
    pub(super) password_hash: Option<String>,
    pub(crate) no_auth: bool,
    /// Whether it requires its own client CA; `None` to do as the saved keyspace.
    pub(crate) own_ca: Option<bool>,
}

/// The restrictions that a restore adds to its destination.
pub(crate) struct RestorePolicy {
    pub(super) own_client_ca: bool,
    size_limit: Option<NonZeroU64>,
}

impl RestorePolicy {
    /// Plans the restrictions of the destination `name`. Fails if it could be more open than its source.
    /// `last` is what an archive or a tombstone tells of that source after the backup.
    pub(crate) fn plan(
        admin: &AdminTarget,
        name: &str,
        steps: &RestoreSteps,
        access: &Access,
        last: Option<Original>,
    ) -> Result<RestorePolicy> {
        let (all, saved) = (
            admin.nodes().client().send(&calls::list_keyspaces())?,
            steps.omitted.policy,
        );
        // The backup may be older than the restrictions of its keyspace.
        let log = steps.file_summary().cluster_id;
        let listed = all.iter().find(|known| known.id == Some(log));
        let source = listed.map(Original::of).into_iter().chain(last).reduce(Original::merge);
        let own_client_ca = match access.own_ca {
            Some(own) => own,
            None => inherit_own_ca(name, steps, source.as_ref(), &all)?,
        };
        ensure!(!own_client_ca || name != DEFAULT, BackupFileError::OwnClientCa);
        let new = NewKeyspace {
            name,
            requires_login: steps.inventory.auth_enabled,
            has_own_ca: own_client_ca,
            source: source.as_ref(),
        };
        if !access.no_auth
            && let Err(error) = new.check_login(&all)
        {
            bail!("{error}, because the backup has authentication disabled. {LOGIN_FLAGS}");
        }
        // Another cluster may have the same name, so only the ID of the saved log shows that it is from this one.
        if !access.no_auth && !new.requires_login && !new.is_behind_own_ca(&all) && listed.is_none() {
            let node: NodeStatus = admin.nodes().client().send(&calls::read_status())?;
            if let Err(error) = LostCertificateError::check(&steps.file_summary().cluster, node.accepts_any_client)
                && !super::fetch_tombstone(&admin.nodes, name)?.ids.contains(&log)
            {
                bail!("{error}. {LOGIN_FLAGS}");
            }
        }

        let present = all
            .iter()
            .find(|known| known.name == name)
            .and_then(|known| known.size_limit);
        let size_limit = listed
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
            eprintln!("{note}");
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
                format!(
                    "{name} is limited to {}, like the saved keyspace",
                    ByteSize(limit.get())
                ),
            );
            send(KeyspaceRequest::SizeLimit { name, bytes }, note)?;
        }
        Ok(())
    }
}

/// Returns whether the saved keyspace requires its own client CA. Fails if neither the backup nor the cluster can tell.
fn inherit_own_ca(name: &str, steps: &RestoreSteps, source: Option<&Original>, all: &[KeyspaceStatus]) -> Result<bool> {
    let is_destination_protected = all.iter().any(|known| known.name == name && known.own_client_ca);
    if steps.omitted.policy.client_ca.is_required() || source.is_some_and(|known| known.has_own_ca == Some(true)) {
        return Ok(true);
    }
    let is_from_etcd = steps.file_summary().cluster_id == 0;
    let doubt = match source {
        _ if is_destination_protected => return Ok(false),
        Some(known) if known.has_own_ca.is_none() => {
            format!("{} may have required its own client CA since the backup", known.name)
        }
        None if is_from_etcd && all.iter().any(|known| known.own_client_ca) => {
            "some keyspaces require their own client CA, and a backup in etcd's format does not record that".to_owned()
        }
        _ => return Ok(false),
    };
    bail!("{doubt}. Add --own-ca to require one for {name}, or --shared-ca to admit the clients of default");
}
