//! Gives a new keyspace its root password, client CA requirement and size limit.
//!
//! With a password or a CA, the keyspace is created as for a restore, so it rejects clients from the start. An import
//! without keys then adds the user `root` and opens it. An interrupted command, or a node that lacks a feature,
//! therefore leaves it closed.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Instant;

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Context, Result, bail, ensure};
use base::space::ByteSize;
use base::units::parse_bytes;
use clap::Args;
use client::admin::calls::{self, STEP_TIMEOUT};
use client::admin::import::{ImportStepSender, STEP_RETRY_TIMEOUT, retry_until};
use client::survey::cluster_status::ClusterStatus;
use storage::machine::auth::{ROOT, User};
use storage::machine::{CopyStep, CopyTotals, Revision};

use crate::keyspace_client::{AdminTarget, KeyspaceClient};
use crate::output::print_step;

/// The ID of the import. Its two lowest bits are the access restrictions, so that a command without one of them cannot
/// open the keyspace of an interrupted command. All releases must use the same value.
const IMPORT_SOURCE: u64 = u64::from_be_bytes(*b"create\0\0");
const ROOT_PASSWORD_BIT: u64 = 1;
const OWN_CA_BIT: u64 = 2;

/// The same as for passwords that the nodes hash.
const BCRYPT_COST: u32 = 10;
const MAX_PASSWORD_BYTES: usize = 72;
/// The compacted revision of a new store.
const NEVER_COMPACTED: i64 = -1;

#[derive(Debug, Args)]
pub(super) struct ProtectionOptions {
    /// Requires the keyspace's own client CA from the start; nodes accept no client until they have NAME.pem in
    /// client_tls.keyspace_ca_dir
    #[arg(long)]
    own_ca: bool,
    /// Enables authentication from the start, with the password of the user root from this file
    #[arg(long, value_name = "FILE")]
    root_password_file: Option<PathBuf>,
    /// Accepts clients without a login, even if `default` requires one
    #[arg(long, conflicts_with = "root_password_file")]
    pub(super) no_auth: bool,
    /// The maximum size of each replica's store, such as 2GiB. An existing limit is kept
    #[arg(long, value_name = "SIZE", value_parser = parse_size_limit)]
    size_limit: Option<NonZeroU64>,
}

fn parse_size_limit(text: &str) -> Result<NonZeroU64> {
    NonZeroU64::new(parse_bytes(text)? as u64).context("the limit must be above 0")
}

impl ProtectionOptions {
    /// Reads and hashes the password. Returns `None` if no option is given.
    pub(super) fn load(&self) -> Result<Option<Protection>> {
        let protection = Protection {
            own_ca: self.own_ca,
            password_hash: self.root_password_file.as_deref().map(hash_password).transpose()?,
            size_limit: self.size_limit,
        };
        let is_given = protection.own_ca || protection.password_hash.is_some() || protection.size_limit.is_some();
        Ok(is_given.then_some(protection))
    }
}

/// Returns the hash of the password in `file`.
pub(crate) fn hash_password(file: &Path) -> Result<String> {
    let text = formats::text::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let password = text.trim_end_matches(['\r', '\n']);
    ensure!(
        (1..=MAX_PASSWORD_BYTES).contains(&password.len()) && !password.contains(['\0', '\n']),
        "{} must contain one line with a password of 1 to {MAX_PASSWORD_BYTES} bytes",
        file.display()
    );
    Ok(bcrypt::hash(password, BCRYPT_COST)?)
}

/// The restrictions that a keyspace has before it accepts its first client.
pub(crate) struct Protection {
    own_ca: bool,
    password_hash: Option<String>,
    size_limit: Option<NonZeroU64>,
}

impl Protection {
    /// Applies the restrictions to the keyspace `name`, and opens it if it is new or its creation was interrupted.
    pub(super) fn apply(&self, admin: &AdminTarget, name: &str, is_new: bool) -> Result<()> {
        let nodes = admin.nodes();
        let unfinished = || format!("{name} accepts no clients yet, and repeating this command finishes its creation");
        let mut sender = replica_sender(&nodes, name)?;
        let info = retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || {
            sender.call(&calls::read_import_info())
        });
        let import = info.with_context(unfinished)?.copied;
        let created_with = import.as_ref().and_then(|import| {
            let bits = import.source ^ IMPORT_SOURCE;
            (bits <= (ROOT_PASSWORD_BIT | OWN_CA_BIT)).then_some(bits)
        });
        let is_open = match &import {
            Some(import) => import.open,
            None if is_new => !self.restricts_access(),
            None => {
                let mut views = nodes.look_up(name)?.into_iter().chain(nodes.views(name).flatten());
                !views.any(|shown| shown.restoring)
            }
        };
        if is_open {
            return self.apply_to_open(&nodes, name, created_with.unwrap_or(0));
        }
        match created_with {
            None if import.is_some() => {
                bail!("a restore or migration into {name} is unfinished: finish it, or choose another name")
            }
            Some(bits) if bits != self.bits() => bail!(
                "the creation of {name} was interrupted: repeat it {} --root-password-file and {} --own-ca, or delete \
                 and purge the keyspace",
                if bits & ROOT_PASSWORD_BIT == 0 {
                    "without"
                } else {
                    "with"
                },
                if bits & OWN_CA_BIT == 0 { "without" } else { "with" },
            ),
            // Nothing tells with which restrictions, or for which restore, the keyspace was created.
            None if !self.restricts_access() => bail!("{}", describe_closed(name)),
            _ => self.open(&nodes, &mut sender).with_context(unfinished),
        }
    }

    /// Returns whether the keyspace must be created closed.
    pub(super) fn restricts_access(&self) -> bool {
        self.bits() != 0
    }

    fn bits(&self) -> u64 {
        u64::from(self.password_hash.is_some()) * ROOT_PASSWORD_BIT + u64::from(self.own_ca) * OWN_CA_BIT
    }

    fn open(&self, nodes: &KeyspaceClient<'_>, sender: &mut ImportStepSender<'_>) -> Result<()> {
        let name = sender.name;
        let mut send = |step: CopyStep| {
            retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || {
                sender.send(IMPORT_SOURCE | self.bits(), step.clone(), STEP_TIMEOUT)
            })
        };
        send(CopyStep::Begin {
            revision: Revision::FIRST.0,
            compacted: NEVER_COMPACTED,
        })?;
        let mut totals = CopyTotals::default();
        if let Some(hash) = &self.password_hash {
            let root = User {
                password: hash.clone(),
                since: 0,
                roles: [ROOT.to_owned()].into(),
            };
            let (users, roles) = (vec![(ROOT.to_owned(), root)], Vec::new());
            send(CopyStep::Users { users, roles })?;
            (totals.accounts, totals.auth_enabled) = (1, true);
        }
        self.apply_policy(nodes, name, self.size_limit)?;
        send(CopyStep::Open(totals))?;
        if self.password_hash.is_some() {
            print_step(
                "info",
                &format!("{name} requires authentication, and has the user root"),
            );
        }
        Ok(())
    }

    /// Handles a keyspace that already accepts clients, and was created with the restrictions `created_with`.
    fn apply_to_open(&self, nodes: &KeyspaceClient<'_>, name: &str, created_with: u64) -> Result<()> {
        let added = self.bits() & !created_with;
        ensure!(
            added & ROOT_PASSWORD_BIT == 0,
            "{name} already accepts clients, so nothing is changed. Check its users, and enable authentication with \
             `etcdctl user add root`, `etcdctl user grant-role root root` and `etcdctl auth enable`"
        );
        if self.password_hash.is_some() {
            print_step(
                "info",
                &format!("{name} already accepts clients, so its password is not changed"),
            );
        }
        let shown = nodes.look_up(name)?;
        if self.own_ca && shown.as_ref().is_some_and(|shown| !shown.own_client_ca) {
            let text = format!("WARNING: until now, {name} was open to the same clients as default");
            print_step("warning", &text);
        }
        // The keyspace may have grown since, with a higher limit.
        let present = shown.and_then(|shown| shown.size_limit);
        if let Some((present, wanted)) = present.zip(self.size_limit)
            && present != wanted.get()
        {
            let (present, advice) = (
                ByteSize(present),
                format!("synod keyspace limit {name} --size-limit {wanted}"),
            );
            let text = format!("WARNING: {name} keeps its size limit of {present}. To change it: {advice}");
            print_step("warning", &text);
        }
        self.apply_policy(nodes, name, self.size_limit.filter(|_| present.is_none()))
    }

    /// Sets the client CA requirement and the size limit.
    fn apply_policy(&self, nodes: &KeyspaceClient<'_>, name: &str, size_limit: Option<NonZeroU64>) -> Result<()> {
        let send = |request: KeyspaceRequest, text: String| -> Result<()> {
            let warning = nodes.send_with_retries(&request)?;
            print_step("info", &text);
            if let Some(warning) = warning {
                print_step("warning", &format!("WARNING: {warning}"));
            }
            Ok(())
        };
        if self.own_ca {
            let (name, text) = (name.to_owned(), format!("{name} requires its own client CA"));
            send(KeyspaceRequest::ClientCa { name, own: true }, text)?;
        }
        if let bytes @ Some(limit) = size_limit {
            let text = format!("{name} is limited to {}", ByteSize(limit.get()));
            let name = name.to_owned();
            send(KeyspaceRequest::SizeLimit { name, bytes }, text)?;
        }
        Ok(())
    }

    pub(super) fn limits_size(&self) -> bool {
        self.size_limit.is_some()
    }
}

/// Explains a keyspace that exists, but that this command must not open.
pub(super) fn describe_closed(name: &str) -> String {
    format!(
        "{name} accepts no clients, because its creation, restore or migration is unfinished: repeat that command with \
         all its flags"
    )
}

/// Returns a sender that also tries the other members, because the given nodes may be outside the keyspace's regions.
fn replica_sender<'a>(nodes: &KeyspaceClient<'_>, name: &'a str) -> Result<ImportStepSender<'a>> {
    let mut endpoints = nodes.admin.endpoints.clone();
    if nodes.look_up(name)?.is_none_or(|shown| shown.placement.is_some()) {
        let live = ClusterStatus::fetch_all(&nodes.admin)?;
        endpoints.extend(live.nodes.into_iter().map(|(endpoint, _)| endpoint));
    }
    Ok(ImportStepSender::new(name, &nodes.client().at(endpoints))?)
}
