//! R14: a node that a recovery has excluded. It runs no log, and waits for `synod recover --rejoin`.
//!
//! ```text
//! DATA_DIR/fenced/active.json   exists from the moment at which the node learns of the recovery until its readmission
//! DATA_DIR/fenced/ID/           its earlier data directory, with the recovery's record and its own earlier one
//! ```

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use api::listen;
use base::failure::{FatalError, during};
use control::recovery::RecoveryRecord;
use quorum::{Configuration, NodeId};
use serde::{Deserialize, Serialize};
use settings::Settings;
use settings::join::write_atomically;
use storage::Store;
use storage::files::optional;
use tracing::{error, warn};
use transport::Transport;

use crate::calls::recovery_messages::{FenceStatus, Readmission, RecoveryCall, RecoveryReply};
use crate::calls::{CallRequest, CallResponse};
use crate::group::disk::check_access;
use crate::recovery_state::{load_json, save_json};
use crate::waiting::with_transport;

const MARKER: &str = Store::FENCE_MARKER;

/// The files without which the node's settings could not be loaded. They stay until the readmission.
const IDENTITY_FILES: [&str; 3] = [
    settings::FOUNDED,
    settings::restored::FILE_NAME,
    settings::join::FILE_NAME,
];

/// How long the response to the readmission has to reach the caller, before the peer port closes.
const RESPONSE_LINGER: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
struct Marker {
    /// The name of the directory for the data.
    directory: String,
    record: RecoveryRecord,
    /// The member that has sent the record. Release 0.8 omits this field.
    sender: Option<NodeId>,
}

/// Records the fence, and restarts the program within this process. Unlike a shutdown, that completes no request and
/// uploads nothing, and it needs no supervisor. Returns only after a failure.
pub(super) fn enter(settings: &Settings, record: RecoveryRecord, sender: NodeId) -> FatalError {
    error!(
        recovery = record.name(),
        "the cluster was recovered without this node, which stops serving"
    );
    let restarted = write_marker(&settings.data_dir, record, sender).and_then(|()| std::env::current_exe());
    let error = restarted.map_or_else(
        |error| error,
        |program| Command::new(program).args(std::env::args_os().skip(1)).exec(),
    );
    FatalError(format!(
        "the cluster was recovered without this node, and it cannot restart as a fenced node: {error}. Start it again"
    ))
}

fn write_marker(data_dir: &Path, record: RecoveryRecord, sender: NodeId) -> io::Result<()> {
    let (fenced, mut directory) = (data_dir.join(Store::FENCED_DIR), record.name());
    while fenced.join(&directory).try_exists()? {
        directory.push_str("-again");
    }
    fs::create_dir_all(&fenced)?;
    File::open(data_dir)?.sync_all()?;
    save_json(
        &fenced,
        MARKER,
        &Marker {
            directory,
            record,
            sender: Some(sender),
        },
    )
}

/// If this node is fenced, sets its data aside and waits for its new identity. Returns whether it was fenced.
pub(crate) fn wait_if_fenced(settings: &mut Settings) -> Result<bool, FatalError> {
    let fenced = settings.data_dir.join(Store::FENCED_DIR);
    let marker = load_json(&fenced, MARKER).or_else(|error| {
        // Missing permissions have a more helpful message.
        check_access(&settings.data_dir)?;
        Err(FatalError(format!("cannot read {error}")))
    });
    let Some(Marker {
        directory,
        record,
        sender,
    }) = marker?
    else {
        return Ok(false);
    };
    let kept = fenced.join(directory);
    set_data_aside(&settings.data_dir, &kept, &record).map_err(during(format!(
        "this node is fenced, but cannot move its data to {}. If a volume is mounted inside the data directory, mount it there",
        kept.display()
    )))?;
    let reason = format!(
        "this node is fenced, because the cluster was recovered without it. Its data is in {}: see `synod recover --inspect`. To take it back, run at a survivor: synod recover --rejoin {} --yes",
        kept.display(),
        settings.node
    );
    warn!("{reason}");
    // U8: this node does not know which certificates are revoked. The sender may be all that is left of its side.
    let trusted = BTreeSet::from_iter(record.survivors.iter().copied().chain(sender));
    let readmission = with_transport(settings, async |transport, waiting| {
        waiting.report_fenced(reason);
        serve_calls(transport, settings, &record, &trusted).await
    })?;
    let checked = |proposal| Configuration::new(proposal).map_err(during("invalid request from a peer"));
    (settings.genesis, settings.introduced) = (checked(readmission.genesis)?, Some(checked(readmission.introduced)?));
    prepare_empty_store(settings, &readmission.record).map_err(during("cannot create the data directory"))?;
    warn!("this node was readmitted, and starts with an empty store");
    Ok(true)
}

fn set_data_aside(data_dir: &Path, kept: &Path, record: &RecoveryRecord) -> io::Result<()> {
    if kept.join(RecoveryRecord::FILE_NAME).try_exists()? {
        return Ok(());
    }
    fs::create_dir_all(kept)?;
    File::open(data_dir.join(Store::FENCED_DIR))?.sync_all()?;
    let copies = IDENTITY_FILES.into_iter().map(|name| (name, name));
    for (name, copy) in copies.chain([(RecoveryRecord::FILE_NAME, RecoveryRecord::OWN_FILE_NAME)]) {
        if let Some(text) = optional(fs::read_to_string(data_dir.join(name)))? {
            write_atomically(kept, copy, &text)?;
        }
    }
    Store::move_data(
        data_dir,
        kept,
        &[&IDENTITY_FILES[..], &[RecoveryRecord::FILE_NAME, listen::TENANTS_FILE]].concat(),
    )?;
    // The record comes last, because it marks the move as complete.
    let mut marked = serde_json::to_value(record)?;
    marked[RecoveryRecord::FENCED_FIELD] = true.into();
    save_json(kept, RecoveryRecord::FILE_NAME, &marked)
}

/// Leaves a directory in which the next start creates a store. After a crash, the node is either that far or still fenced.
fn prepare_empty_store(settings: &Settings, record: &RecoveryRecord) -> io::Result<()> {
    let (dir, fenced) = (&settings.data_dir, settings.data_dir.join(Store::FENCED_DIR));
    Store::begin_creation(dir)?;
    settings.save_initial_configuration()?;
    optional(fs::remove_file(dir.join(settings::FOUNDED)))?;
    save_json(dir, RecoveryRecord::FILE_NAME, record)?;
    fs::remove_file(fenced.join(MARKER))?;
    File::open(fenced)?.sync_all()
}

/// Tells callers that this node is fenced, until one of the `trusted` nodes readmits it.
async fn serve_calls(
    transport: &Transport,
    settings: &Settings,
    record: &RecoveryRecord,
    trusted: &BTreeSet<NodeId>,
) -> Result<Readmission, FatalError> {
    let (me, mut calls) = (settings.node, transport.accept_calls());
    while let Some(call) = calls.recv().await {
        let is_trusted = trusted.contains(&call.from.identity.node);
        let request = serde_json::from_slice::<CallRequest>(&call.request);
        let (response, readmission) = match request.ok().and_then(|request| request.for_cluster(settings.identity)) {
            Some(CallRequest::Recovery(RecoveryCall::Record)) => (CallResponse::Recovery(RecoveryReply::Fenced), None),
            Some(CallRequest::Recovery(RecoveryCall::FenceStatus)) => {
                let status = FenceStatus {
                    recovery: record.id(),
                    trusted: trusted.clone(),
                    command_format: storage::machine::FORMAT,
                };
                (CallResponse::Recovery(RecoveryReply::FenceStatus(status)), None)
            }
            Some(CallRequest::Recovery(RecoveryCall::Readmit(readmission)))
                if is_trusted && readmission.record.cluster_id == record.cluster_id =>
            {
                (CallResponse::Recovery(RecoveryReply::Done), Some(readmission))
            }
            _ => (
                CallResponse::Later(format!(
                    "node {me} is fenced until a survivor of recovery {} readmits it",
                    record.name()
                )),
                None,
            ),
        };
        // The caller may have gone. It then finds this node running.
        let _ = call
            .response
            .send(serde_json::to_vec(&response).expect("a response always serializes"));
        if let Some(readmission) = readmission {
            tokio::time::sleep(RESPONSE_LINGER).await;
            return Ok(*readmission);
        }
    }
    Err(FatalError("the peer port has closed".to_owned()))
}
