//! The node's data folder: opened, or made on a first start.

use std::io;
use std::path::Path;

use base::failure::{Failure, during};
use engine::allowance::admits_start;
use engine::driver::{CoreSender, Outbound};
use engine::guard::{keyspace_readmission, readmission};
use paxos::{Configurations, Input, MemberId};
use prometheus::Registry;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::getuid;
use settings::Settings;
use storage::journal::{Hooks, OpenError};
use storage::{Content, Store, StoreError, StoreSettings};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::options::identity;

/// Disk space that the log of a further keyspace reserves at once: there may be many, and most are small.
const KEYSPACE_LOG_BYTES: u64 = 4 << 20;

/// Opens what is there, or makes it if this is a first start.
pub(crate) fn open(
    settings: &Settings,
    me: MemberId,
    bootstrap: bool,
    hooks: Hooks,
    registry: &Registry,
) -> Result<Store, Failure> {
    let dir = &settings.data_dir;
    let identity = identity(settings, me);
    check_access(dir)?;
    admits_start()?;
    let found = Store::found(dir);
    if let (Content::Something, Some(document)) = (found, &settings.invitation) {
        warn!(document = %document.display(), "this node has its data and needs the document of `join` no more: take it away, for on \
              another empty disk this node would begin the same life again and vote on what it has forgotten");
    }
    match (found, bootstrap || settings.introduced.is_some()) {
        (Content::Something, _) if bootstrap => {
            return Err(Failure(format!(
                "{} holds a node's data already: leave out --bootstrap to start that node again",
                dir.display()
            )));
        }
        (found @ (Content::Nothing | Content::HalfMade | Content::Strangers), true) => {
            if found == Content::HalfMade {
                info!(dir = %dir.display(), "the making of the data folder was interrupted: it is made again");
            }
            Store::create(dir, &identity).map_err(during("cannot make the data folder"))?;
        }
        (Content::Nothing | Content::Strangers, false) => {
            return Err(Failure(format!(
                "there is no data in {}. If its volume is not mounted or `data_dir` is wrong, correct that. If this is a founder of a new \
                 cluster, start it with --bootstrap. If its disk was lost, it must not vote again under its old identity: it would have forgotten what it promised. {}",
                dir.display(),
                readmission(me.node)
            )));
        }
        // `Store::open` refuses an unfinished folder with a clear error.
        (Content::Something, _) | (Content::HalfMade, false) => {}
    }
    let mut told = StoreSettings::default();
    told.journal.sync_delay = settings.sync_delay;
    told.alone = settings.introduced.is_none() && settings.genesis.members().len() == 1;
    if settings.keyspace.is_some() {
        told.journal.log_block_bytes = KEYSPACE_LOG_BYTES;
    }
    let store = Store::open(dir, &identity, told, hooks, registry).map_err(|error| refusal(settings, &error))?;
    // Behind the making of the folder, so that what lies in it is a node's; before anything is promised.
    settings
        .keep_beginning()
        .map_err(during("cannot write down in the data folder what the node began with"))?;
    let newest = store.recovered.configurations.as_ref().map(Configurations::newest);
    if let Some(remark) = settings.without_effect(newest) {
        warn!("{remark}");
    }
    Ok(store)
}

/// Refuses a data directory that this process cannot use: without access, a directory looks empty, as if its disk were lost.
fn check_access(dir: &Path) -> Result<(), Failure> {
    for place in [dir.to_owned(), dir.join("journal"), dir.join("state")] {
        match access(&place, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK) {
            _ if place == dir && dir.is_file() => {}
            Ok(()) | Err(Errno::NOENT) => continue,
            Err(Errno::NOTDIR) => {}
            Err(errno) => {
                let (place, user, error) = (place.display(), getuid().as_raw(), io::Error::from(errno));
                return Err(Failure(format!("user {user} cannot use {place}: {error}")));
            }
        }
        return Err(Failure(format!(
            "{} is not a directory: correct `data_dir`",
            dir.display()
        )));
    }
    Ok(())
}

/// Why the store cannot be opened. The journal of a keyspace has another remedy than that of the node.
fn refusal(settings: &Settings, error: &StoreError) -> Failure {
    let found = match error {
        StoreError::Condemned { why, .. } => Some(why.as_str()),
        StoreError::Journal(OpenError::Damaged { what, .. }) => Some(what.as_str()),
        StoreError::Journal(OpenError::Foreign { differences, .. }) => Some(differences.as_str()),
        StoreError::Journal(OpenError::Missing { .. } | OpenError::Unfinished { .. }) => Some("it is missing"),
        _ => None,
    };
    Failure(match settings.keyspace_name().zip(found) {
        Some((name, found)) => format!(
            "the journal in {} is damaged or not this node's, so this node must not vote in {name}: {found}. {}",
            settings.data_dir.display(),
            keyspace_readmission(settings.node, name)
        ),
        _ => format!("cannot open the data folder: {error}"),
    })
}

/// The callbacks of the journal's thread: for durable writes they release the messages and notify the core.
pub(super) fn hooks(me: MemberId, outbound: Outbound, core: CoreSender, failed: mpsc::Sender<String>) -> Hooks {
    let itself = core.clone();
    Hooks {
        release: Box::new(move |envelopes| outbound.release(me, envelopes, &itself)),
        persisted: Box::new(move |write| core.send(Input::Persisted(write))),
        failed: Box::new(move |error| {
            // Full means that another failure is being reported already.
            let _ = failed.try_send(format!(
                "the journal failed, so this node can promise nothing any more: {error}"
            ));
        }),
    }
}
