//! The node with the empty disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use base::failure::{Failure, during};
use engine::guard::readmission;
use prometheus::Registry;
use quorum::{Configuration, Member, NodeId};
use rustix::fs::{Access, access};
use settings::Settings;
use storage::{Content, Store};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use transport::Transport;

use super::{bootstrap, promotion};
use crate::calls::{Admission, Answer, Caller, Question};
use crate::group::Switch;
use crate::group::options::identity;
use crate::{options, peer_port};

/// After this time the process ends: its supervisor shows the reason, and starts it with the settings of that time.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(120);

/// Pause between two rounds of calls.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time for telling callers that the port closes.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Why the cluster does not admit this node.
#[derive(Debug, thiserror::Error)]
enum AdmissionError {
    #[error("{0}")]
    Refused(String),
    #[error(
        "{}If this is an initial member of a new cluster, start it with --bootstrap. Otherwise start it again, or admit it by hand. {}",
        String::from_iter(.reasons.iter().map(|(node, reason)| format!("node {node}: {reason}. "))),
        readmission(*.me)
    )]
    Timeout {
        me: NodeId,
        /// The last answer of each peer.
        reasons: BTreeMap<NodeId, String>,
    },
}

/// Why no data directory can be created. An identity would be wasted on it.
#[derive(Debug, thiserror::Error)]
enum DirectoryError {
    #[error("{0} is a symbolic link to nothing. If its volume is not mounted, mount it")]
    DanglingLink(PathBuf),
    #[error("{0} is not a directory")]
    NotDirectory(PathBuf),
    #[error("cannot write to {0}: {1}")]
    Unwritable(PathBuf, io::Error),
}

/// Gets an identity and creates the data directory, if the disk is empty and the settings say so. `may_bootstrap` says whether the node may
/// begin as an initial member; so does the result.
pub(crate) fn enter(settings: &mut Settings, may_bootstrap: bool) -> Result<bool, Failure> {
    let is_empty = matches!(Store::found(&settings.data_dir), Content::Nothing | Content::HalfMade);
    let Some(self_join) = settings.self_join.clone().filter(|_| is_empty) else {
        return Ok(may_bootstrap);
    };
    if settings.introduced.is_some() {
        if settings.invitation.is_none() {
            // An earlier process was admitted, and died before its data directory was complete. It never ran.
            create_data_directory(settings, false)?;
        }
        return Ok(may_bootstrap);
    }
    check_writable(&settings.data_dir).map_err(during("cannot create the data directory"))?;
    // Ending a runtime of its own releases the port for peers at once, even while calls to silent peers are still closing.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(during("cannot start the runtime"))?;
    let admission = runtime.block_on(async {
        let transport = peer_port::bind(settings, Switch::default(), &Registry::new(), |options| {
            options.calls_only = true
        })
        .await?;
        let admission = ask_peers(settings, &transport, self_join.newcomer, may_bootstrap).await;
        let _ = timeout(CLOSE_TIMEOUT, transport.shutdown()).await;
        admission
    });
    runtime.shutdown_background();
    let Some(admission) = admission? else { return Ok(true) };
    let checked = |proposal| Configuration::new(proposal).map_err(during("the answer of a peer"));
    settings.genesis = checked(admission.genesis)?;
    settings.introduced = Some(checked(admission.introduced)?);
    info!(incarnation = %options::me(settings)?.incarnation, "this node has got a new identity");
    create_data_directory(settings, promotion::is_due(settings, admission.is_new))?;
    Ok(false)
}

/// `None`: this node is to bootstrap. `newcomer` describes it if it is no initial member.
async fn ask_peers(
    settings: &Settings,
    transport: &Transport,
    newcomer: Option<Member>,
    may_bootstrap: bool,
) -> Result<Option<Admission>, Failure> {
    let (caller, initial) = (Caller::new(settings, transport.clone()), settings.member().cloned());
    if initial.is_some() && may_bootstrap {
        let calls = transport.take_calls();
        // A transport accepts connections once it knows its peers.
        transport.set_peers(&[]);
        if !bootstrap::has_run_before(settings, &caller, calls).await {
            return Ok(None);
        }
    }
    let me = initial.or(newcomer).expect("a node is an initial member or a new one");
    info!(node = %me.node, "the disk is empty: asking the other nodes for a new identity");
    let admission = ask_for_admission(&caller, &settings.genesis, me).await;
    admission.map(Some).map_err(during(format!(
        "there is no data in {}, and the cluster does not admit this node",
        settings.data_dir.display()
    )))
}

/// The join document and the promotion marker are written while the directory is still unfinished. So after a crash at any step the directory is
/// either empty, or complete enough for the next process to go on under the same identity.
fn create_data_directory(settings: &Settings, is_to_be_promoted: bool) -> Result<(), Failure> {
    let dir = &settings.data_dir;
    let write_files = |_: &Path| {
        if is_to_be_promoted {
            promotion::write_marker(dir).map_err(|error| error.to_string())?;
        }
        settings.keep_beginning().map_err(|error| error.to_string())
    };
    let created = Store::create_with(dir, &identity(settings, options::me(settings)?), write_files);
    if created.is_err() && !dir.join("journal").exists() {
        // Without a journal these files would make the directory look like one that has lost it.
        for name in [settings::join::KEPT, promotion::MARKER] {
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

async fn ask_for_admission(caller: &Caller, genesis: &Configuration, me: Member) -> Result<Admission, AdmissionError> {
    let (begun, node, peers) = (Instant::now(), me.node, caller.peers(genesis.members()));
    let question = Question::Admit(me);
    let mut reasons: BTreeMap<NodeId, String> = BTreeMap::new();
    while begun.elapsed() < ADMISSION_TIMEOUT && !peers.is_empty() {
        // The first question finds the peers that answer, nearest first. Two must never work on the second at once.
        let mut found = caller.ask_all(&peers, &Question::HasRun);
        while let Some(Ok((peer, first))) = found.join_next().await {
            let answer = match first {
                Ok(_) => caller.ask(&peer, &question).await,
                silent => silent,
            };
            let reason = match answer {
                Ok(Answer::Admitted(admission)) => return Ok(*admission),
                Ok(Answer::Never(reason)) => return Err(AdmissionError::Refused(reason)),
                Ok(Answer::Later(reason)) => reason,
                Ok(_) => "it has answered another question".to_owned(),
                Err(error) => error.to_string(),
            };
            if reasons.insert(peer.node, reason.clone()).as_ref() != Some(&reason) {
                warn!(peer = %peer.node, %reason, "this node is not admitted yet");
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
