//! Opens the node's data directory, or creates it on the first start.

use std::cmp::Ordering;
use std::io;
use std::path::Path;

use base::failure::{FatalError, during};
use engine::driver::{CoreSender, MessageSender};
use engine::guard::{keyspace_rejoin_instructions, rejoin_instructions};
use engine::slow_writes::VoteRecorder;
use paxos::effect::Input;
use paxos::{Configurations, MemberId};
use prometheus::Registry;
use resources::limits::check_start_limits;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::getuid;
use settings::Settings;
use storage::journal::{Identity, OpenError, WriterHooks};
use storage::memory::MemoryBudget;
use storage::{DirectoryStatus, Store, StoreError, StoreSettings};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::options::identity;

/// The disk space that the journal of a keyspace other than `default` preallocates at a time. It is small, because
/// there may be many keyspaces.
const KEYSPACE_LOG_BYTES: u64 = 256 << 10;

/// Opens the store, and creates it first if this is a first start.
pub(crate) fn open(
    settings: &Settings,
    me: MemberId,
    bootstrap: bool,
    hooks: WriterHooks,
    registry: &Registry,
    memory: &MemoryBudget,
) -> Result<Store, FatalError> {
    let dir = &settings.data_dir;
    let identity = identity(settings, me);
    check_access(dir)?;
    if settings.keyspace.is_none() {
        check_start_limits()?;
    }
    let found = directory_status(dir)?;
    if let (DirectoryStatus::Something, Some(document)) = (found, &settings.join_document) {
        warn!(document = %document.display(), "join document is no longer needed, remove it: on another empty disk it could reuse this incarnation while the peers that remember it are unreachable");
    }
    match (found, bootstrap || settings.introduced.is_some()) {
        (DirectoryStatus::Something, _) if bootstrap => {
            return Err(FatalError(format!(
                "{} already holds a node's data: omit --bootstrap to start that node again",
                dir.display()
            )));
        }
        (found @ (DirectoryStatus::Nothing | DirectoryStatus::HalfMade | DirectoryStatus::Strangers), true) => {
            if found == DirectoryStatus::HalfMade {
                info!(dir = %dir.display(), "creation of the data directory was interrupted, recreating it");
            }
            create(settings, &identity).map_err(during("cannot create the data directory"))?;
        }
        (DirectoryStatus::Nothing | DirectoryStatus::Strangers, false) => {
            return Err(FatalError(format!(
                "there is no data in {}. If its volume is not mounted or `data_dir` is wrong, correct that. A new \
                 member needs an empty directory. If its disk was lost, it must not vote again under its old \
                 identity: it would have forgotten what it promised. {}",
                dir.display(),
                rejoin_instructions(me.node)
            )));
        }
        // `Store::start` refuses an unfinished directory with a clear error.
        (DirectoryStatus::Something, _) | (DirectoryStatus::HalfMade, false) => {}
    }
    let mut store_settings = StoreSettings::default();
    store_settings.journal = store_settings.journal.within_reserve(settings.reserve_bytes);
    store_settings.journal.sync_delay = settings.sync_delay;
    store_settings.alone = settings.introduced.is_none() && settings.genesis.members().len() == 1;
    if settings.keyspace.is_some() {
        store_settings.journal.log_block_bytes = KEYSPACE_LOG_BYTES;
    }
    // The garbage collector makes the claims.
    storage::tables::RocksTables::require_space_claims();
    let store = Store::start_with_budget(dir, &identity, store_settings, hooks, registry, Some(memory))
        .map_err(|error| open_failure(settings, &identity, &error))?;
    // The order matters. Save the configuration after creating the directory, so that its files have a recorded owner,
    // and before the node makes any promise.
    settings
        .save_initial_configuration()
        .map_err(during("cannot store the initial configuration in the data directory"))?;
    if settings.keyspace.is_none() {
        // A15: the permit must not outlast the first promise.
        crate::bootstrap_permit::remove(dir).map_err(during("cannot remove the bootstrap permit"))?;
    }
    let newest = store.recovered.configurations.as_ref().map(Configurations::newest);
    if let Some(remark) = settings.ignored_configuration_warning(newest) {
        warn!("{remark}");
    }
    Ok(store)
}

/// Creates the store. An initial member records the cluster's identity first, because nothing else has all of it.
fn create(settings: &Settings, identity: &Identity) -> Result<(), StoreError> {
    let dir = &settings.data_dir;
    if settings.keyspace.is_some() || settings.introduced.is_some() {
        return Store::create(dir, identity);
    }

    let save = |_: &Path| settings.save_initial_configuration().map_err(|error| error.to_string());
    let created = Store::create_with(dir, identity, save);
    if created.is_err() && matches!(dir.join("journal").try_exists(), Ok(false)) {
        // Otherwise the directory would look as if it had lost its journal.
        for name in [settings::FOUNDED.to_owned(), format!("{}.new", settings::FOUNDED)] {
            let _ = std::fs::remove_file(dir.join(name));
        }
    }
    created
}

/// Returns what a data directory contains.
pub(crate) fn directory_status(dir: &Path) -> Result<DirectoryStatus, FatalError> {
    Store::try_directory_status(dir).map_err(|error| FatalError(error.to_string()))
}

/// Rejects a data directory that this process cannot access.
pub(crate) fn check_access(dir: &Path) -> Result<(), FatalError> {
    for place in [dir.to_owned(), dir.join("journal"), dir.join("state")] {
        match access(&place, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK) {
            _ if place == dir && dir.is_file() => {}
            Ok(()) | Err(Errno::NOENT) => continue,
            Err(Errno::NOTDIR) => {}
            Err(errno) => {
                let (place, user, error) = (place.display(), getuid().as_raw(), io::Error::from(errno));
                return Err(FatalError(format!("user {user} cannot use {place}: {error}")));
            }
        }
        return Err(FatalError(format!(
            "{} is not a directory: correct `data_dir`",
            dir.display()
        )));
    }
    Ok(())
}

/// Builds the error for a store that cannot be opened. A damaged journal has different recovery instructions in
/// `default` than in other keyspaces.
fn open_failure(settings: &Settings, identity: &Identity, error: &StoreError) -> FatalError {
    let found = match error {
        StoreError::Condemned { why, .. } => Some(why.as_str()),
        StoreError::Journal(OpenError::Damaged { what, .. }) => Some(what.as_str()),
        StoreError::Journal(OpenError::Foreign { differences, .. }) => Some(differences.as_str()),
        StoreError::Journal(OpenError::Missing { .. } | OpenError::Unfinished { .. }) => Some("it is missing"),
        _ => None,
    };
    FatalError(match settings.keyspace_name().zip(found) {
        Some((name, found)) => format!(
            "the journal in {} is damaged or not this node's, so this node must not vote in {name}: {found}. {}",
            settings.data_dir.display(),
            keyspace_rejoin_instructions(settings.node, name)
        ),
        _ => incarnation_mismatch(&settings.data_dir, identity, error)
            .unwrap_or_else(|| format!("cannot open the data directory: {error}")),
    })
}

/// Explains the error if the directory belongs to this node, but to another of its incarnations.
fn incarnation_mismatch(dir: &Path, expected: &Identity, error: &StoreError) -> Option<String> {
    let StoreError::Journal(OpenError::Foreign { differences, .. }) = error else {
        return None;
    };
    let owner = Store::owner(dir).ok()?;
    let is_same_node = (owner.cluster_id, owner.node) == (expected.cluster_id, expected.node);
    let (dir, node) = (dir.display(), owner.node);
    match owner.incarnation.cmp(&expected.incarnation) {
        Ordering::Less if is_same_node => Some(format!(
            "the data directory {dir} belongs to an earlier membership of node {node} ({differences}): the node was replaced, or removed \
             and added again. If it has run on another directory since then, start it on that one. Otherwise move {dir} away, and start it \
             on an empty directory with its new join document"
        )),
        Ordering::Greater if is_same_node => Some(format!(
            "the data directory {dir} belongs to a later membership of node {node} than its settings or join document ({differences}). \
             Keep the directory, and start the node with the document from `synod member join {node} --has-data`"
        )),
        _ => None,
    }
}

/// Returns the callbacks of the journal thread. When a write is durable, they send the messages that waited for it and
/// notify the core.
pub(super) fn hooks(
    me: MemberId,
    outbound: MessageSender,
    votes: VoteRecorder,
    core: CoreSender,
    failed: mpsc::Sender<String>,
) -> WriterHooks {
    let itself = core.clone();
    WriterHooks {
        release: Box::new(move |envelopes| {
            votes.on_released(&envelopes);
            outbound.release(me, envelopes, &itself);
        }),
        persisted: Box::new(move |write| core.send(Input::Persisted(write))),
        failed: Box::new(move |error| {
            // A full channel means that another failure is already being reported.
            let _ = failed.try_send(format!("the journal failed, so this node can no longer vote: {error}"));
        }),
    }
}
