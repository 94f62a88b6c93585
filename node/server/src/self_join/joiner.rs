//! The joining side of self-join: a node with an empty disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use base::failure::{FatalError, during};
use base::random::random_u64;
use control::join::ClusterIdentity;
use engine::guard::rejoin_instructions;
use quorum::{Configuration, Member, NodeId};
use rustix::fs::{Access, access};
use settings::Settings;
use storage::files::optional;
use storage::{DirectoryStatus, Store};
use tokio::time::sleep;
use tracing::{info, warn};
use transport::Transport;

use super::{bootstrap, marker, promotion, used_document};
use crate::bootstrap::{BootstrapRoutes, WaitOutcome};
use crate::calls::{self, CallClient, CallError, JoinGrant};
use crate::group::disk::{check_access, directory_status};
use crate::group::options::identity;
use crate::seeds::Seeds;
use crate::waiting::{WaitingPage, with_transport};
use crate::{StartOptions, bootstrap_permit, options};

/// How long the node tries to join before it exits. Its supervisor then shows the error, and restarts it with the
/// current settings.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a node without seeds waits for a member to connect to it.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause between two rounds of calls.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The reason why the cluster does not admit this node.
#[derive(Debug, thiserror::Error)]
enum AdmissionError {
    #[error("{0}")]
    Refused(String),
    #[error(
        "{}Start it again, name present members in self_join.seeds, or admit it by hand. {}",
        list_reasons(.reasons),
        rejoin_instructions(*.me)
    )]
    Timeout {
        me: NodeId,
        /// The last response or error of each peer.
        reasons: Reasons,
    },
}

/// Has an entry for each node and address.
type Reasons = BTreeMap<(NodeId, String), String>;

fn list_reasons(reasons: &Reasons) -> String {
    String::from_iter(
        reasons
            .iter()
            .map(|((node, _), reason)| format!("node {node}: {reason}. ")),
    )
}

/// The reason why the data directory cannot be created. This is checked before joining, so that the cluster does not
/// issue an identity that cannot be stored.
#[derive(Debug, thiserror::Error)]
enum DirectoryError {
    #[error("{0} is a symbolic link to nothing. If its volume is not mounted, mount it")]
    DanglingLink(PathBuf),
    #[error("{0} is not a directory")]
    NotDirectory(PathBuf),
    #[error("cannot write to {0}: {1}")]
    Unwritable(PathBuf, io::Error),
}

/// If the disk is empty and self-join is enabled, gets an identity from the cluster and creates the data directory.
/// An initial member first waits until the cluster exists, or is created with it. Returns the new value of
/// [`StartOptions::bootstrap`], which is false after a self-join. A join document takes precedence, and is checked with
/// the peers.
pub(crate) fn join_if_empty(
    settings: &mut Settings,
    start: &StartOptions,
    routes: BootstrapRoutes,
) -> Result<bool, FatalError> {
    let may_bootstrap = start.bootstrap;
    let found = directory_status(&settings.data_dir)?;
    let is_empty = matches!(found, DirectoryStatus::Nothing | DirectoryStatus::HalfMade);
    if is_empty && let Some(document) = &settings.join_document {
        with_transport(settings, async |transport, waiting| {
            used_document::check(settings, transport, waiting, document, start.trust_join_document).await
        })?;
        return Ok(may_bootstrap);
    }
    if !is_empty {
        adopt_journal_id(settings, found);
        return Ok(may_bootstrap);
    }
    if settings.introduced.is_some() {
        // An earlier process was admitted but died before its data directory was complete. That process never took
        // part in the log, so its identity can be reused.
        if settings.self_join.is_some() {
            create_data_directory(settings, false)?;
        }
        return Ok(may_bootstrap);
    }

    check_access(&settings.data_dir)?;
    check_writable(&settings.data_dir).map_err(during("cannot create the data directory"))?;
    // An interrupted creation may have left the record. The permit has all that is needed to write it again.
    let removed = optional(fs::remove_file(settings.data_dir.join(settings::FOUNDED)));
    removed.map_err(during("cannot write to the data directory"))?;
    settings.identity = None;
    if may_bootstrap && settings.self_join.is_none() && settings.genesis.members().len() == 1 {
        settings.identity = Some(ClusterIdentity::new(random_u64(), None));
        return Ok(true);
    }

    let start = with_transport(settings, async |transport, waiting| {
        join_or_bootstrap(settings, transport, waiting, may_bootstrap, routes).await
    });
    let admission = match start? {
        FirstStart::Bootstrap(identity) => {
            settings.identity = identity;
            return Ok(true);
        }
        FirstStart::Impossible => return Ok(false),
        FirstStart::Join(admission) => admission,
    };
    settings.identity = admission.identity;
    let checked = |proposal| Configuration::new(proposal).map_err(during("invalid response from a peer"));
    settings.genesis = checked(admission.genesis)?;
    settings.introduced = Some(checked(admission.introduced)?);
    info!(incarnation = %options::me(settings)?.incarnation, "self-join succeeded, this node has got a new identity");
    create_data_directory(settings, promotion::is_due(settings, admission.is_new))?;
    Ok(false)
}

/// Takes the cluster ID from the journal if the data directory has lost the file that records it.
fn adopt_journal_id(settings: &mut Settings, found: DirectoryStatus) {
    let record = optional(fs::symlink_metadata(settings.data_dir.join(settings::FOUNDED)));
    // The start reports a directory or a journal that cannot be read.
    if found == DirectoryStatus::Something
        && settings.introduced.is_none()
        && matches!(record, Ok(None))
        && let Ok(owner) = Store::owner(&settings.data_dir)
        && owner.cluster == settings.cluster
        && owner.cluster_id != settings.cluster_id()
        && i64::try_from(owner.cluster_id.0).is_ok()
    {
        let id = owner.cluster_id.0;
        settings.identity = Some(ClusterIdentity { id, restore: None });
    }
}

/// How a node with an empty disk starts.
enum FirstStart {
    Bootstrap(Option<ClusterIdentity>),
    Join(Box<JoinGrant>),
    /// The cluster exists, and self-join is disabled.
    Impossible,
}

/// Lets an initial member take part in the creation of the cluster. If that exists, requests admission from the peers.
async fn join_or_bootstrap(
    settings: &Settings,
    transport: &Transport,
    waiting: &WaitingPage,
    may_bootstrap: bool,
    routes: BootstrapRoutes,
) -> Result<FirstStart, FatalError> {
    let (caller, initial) = (CallClient::new(settings, transport.clone()), settings.member().cloned());
    let mut seeds = Seeds::new(settings, transport.clone());
    if initial.is_some() {
        let outcome = if may_bootstrap {
            let (genesis, me, seeds) = (&settings.genesis, settings.node, &mut seeds);
            let has_run = async {
                settings.self_join.is_some() && bootstrap::has_run_before(genesis, me, &caller, seeds, waiting).await
            };
            crate::bootstrap::wait_unattended(settings, transport, waiting, has_run).await?
        } else {
            crate::bootstrap::wait(settings, transport, &seeds, waiting, routes).await?
        };
        if let WaitOutcome::Create(identity) = outcome {
            return Ok(FirstStart::Bootstrap(identity));
        }
        bootstrap_permit::remove(&settings.data_dir).map_err(during("cannot write to the data directory"))?;
    }

    let Some(self_join) = &settings.self_join else {
        return Ok(FirstStart::Impossible);
    };
    let me = initial.or_else(|| self_join.newcomer.clone());
    let me = me.expect("a node is an initial member or a new one");
    info!(node = %me.node, "data directory is empty, requesting a new identity from peers");
    let admission = request_admission(&caller, &mut seeds, me, waiting).await;
    admission.map(FirstStart::Join).map_err(during(format!(
        "there is no data in {}, and the cluster does not admit this node",
        settings.data_dir.display()
    )))
}

/// Creates the data directory. The join document and the promotion marker are written before the directory is marked as
/// complete. So after a crash at any step, the directory is either empty, or has enough for the next process to
/// continue under the same identity.
fn create_data_directory(settings: &Settings, is_to_be_promoted: bool) -> Result<(), FatalError> {
    let dir = &settings.data_dir;
    let write_files = |_: &Path| {
        if let Some(admission) = settings.introduced.as_ref().filter(|_| is_to_be_promoted) {
            marker::write(dir, admission.epoch()).map_err(|error| error.to_string())?;
        }
        settings.save_initial_configuration().map_err(|error| error.to_string())
    };
    let created = Store::create_with(dir, &identity(settings, options::me(settings)?), write_files);
    if created.is_err() && matches!(dir.join("journal").try_exists(), Ok(false)) {
        // Remove these files. Otherwise the directory would look as if it had lost its journal.
        for name in [settings::join::FILE_NAME, marker::FILE_NAME] {
            let _ = fs::remove_file(dir.join(name));
            let _ = fs::remove_file(dir.join(format!("{name}.new")));
        }
    }
    created.map_err(during("cannot create the data directory"))
}

fn check_writable(dir: &Path) -> Result<(), DirectoryError> {
    let nearest = dir.ancestors().find(|place| place.symlink_metadata().is_ok());
    let nearest = nearest.unwrap_or(Path::new(".")).to_owned();
    if !nearest.exists() {
        return Err(DirectoryError::DanglingLink(nearest));
    }
    if !nearest.is_dir() {
        return Err(DirectoryError::NotDirectory(nearest));
    }
    access(&nearest, Access::WRITE_OK).map_err(|error| DirectoryError::Unwritable(nearest, error.into()))
}

async fn request_admission(
    caller: &CallClient,
    seeds: &mut Seeds,
    me: Member,
    waiting: &WaitingPage,
) -> Result<Box<JoinGrant>, AdmissionError> {
    let (begun, node) = (Instant::now(), me.node);
    let request = calls::Admit(me);
    let mut reasons = Reasons::new();
    while begun.elapsed() < ADMISSION_TIMEOUT {
        let peers = seeds.for_admission();
        if peers.is_empty() && begun.elapsed() >= DISCOVERY_TIMEOUT {
            break;
        }
        // `HasRun` serves as a ping that finds the responsive peers, nearest first. The admission request goes to one
        // peer at a time, because two peers must never handle it concurrently.
        let mut found = caller.call_all(&peers, calls::HasRun);
        while let Some(Ok((peer, first))) = found.join_next().await {
            let answer = match first {
                Err(error) if !error.is_response() => Err(error),
                _ => caller.call(&peer, request.clone()).await,
            };
            seeds.record(&peer, &answer);
            let reason = match answer {
                Ok(admission) => return Ok(admission),
                Err(CallError::Never(reason)) if seeds.is_configured(&peer) => {
                    return Err(AdmissionError::Refused(reason));
                }
                // Any other peer may have a revoked certificate, so its refusal is not final.
                Err(error) => error.to_string(),
            };
            if reasons.insert((peer.node, peer.address), reason.clone()).as_ref() != Some(&reason) {
                warn!(peer = %peer.node, %reason, "self-join not admitted yet, retrying");
                waiting.report(format!(
                    "waiting to join with an empty disk. {}",
                    list_reasons(&reasons)
                ));
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
    Err(AdmissionError::Timeout { me: node, reasons })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_identity_is_requested_for_a_directory_that_cannot_be_created() {
        let dir = tempfile::tempdir().expect("a directory");
        let (link, file) = (dir.path().join("link"), dir.path().join("file"));
        std::os::unix::fs::symlink("unmounted/node", &link).expect("a link");
        fs::write(&file, "").expect("a file");
        assert!(check_writable(&dir.path().join("new/node")).is_ok());
        for below in [link.clone(), link.join("node")] {
            assert!(matches!(check_writable(&below), Err(DirectoryError::DanglingLink(_))));
        }
        assert!(matches!(
            check_writable(&file.join("node")),
            Err(DirectoryError::NotDirectory(_))
        ));
    }
}
