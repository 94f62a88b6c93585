//! The marker file of a node that has never been a voter and should become one.
//!
//! It holds the epoch up to which the node is known to have had no vote, and is removed once a vote is known. See
//! [`control::join::VoteHistory`].

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use control::join::{VoteReport, VoteVerdict, judge_votes};
use paxos::MemberId;
use quorum::{Epoch, NodeId};
use settings::join::write_atomically;
use status::NodeStatus;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::calls::{self, VoteQuery};
use crate::cluster_logs::ClusterLogs;

/// The name of the file in the data directory.
pub(super) const FILE_NAME: &str = "promotion";

/// Begins the line with the epoch. A marker of release 0.6 or earlier has no such line.
const EPOCH_PREFIX: &str = "no vote until epoch ";

const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// An epoch may stay unknown until an administrator promotes the node.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn write(data_dir: &Path, checked: Epoch) -> io::Result<()> {
    let text = format!(
        "This node has joined by itself. With self_join.role = \"voter\" it becomes one, and removes this file.\n\
         {EPOCH_PREFIX}{}\n",
        checked.0
    );
    write_atomically(data_dir, FILE_NAME, &text)
}

/// Adds each configuration of `default` to this process's vote history. Runs until the runtime shuts down.
pub(super) async fn record_history(logs: ClusterLogs) {
    loop {
        let newest = record(&logs, &logs.default.status());
        await_other_epoch(&logs, newest).await;
    }
}

/// Serves [`calls::PastVotes`].
pub(crate) fn report_votes(logs: &ClusterLogs, node: NodeId, query: VoteQuery) -> VoteReport {
    record(logs, &logs.default.status());
    let incarnation = query.incarnation;
    (logs.vote_history.lock()).report(MemberId { node, incarnation }, query.checked)
}

/// Advances the marker's epoch, and sends it to `progress`, until this node has had a vote. Then removes the marker.
pub(super) async fn maintain(logs: ClusterLogs, data_dir: PathBuf, me: MemberId, progress: watch::Sender<Epoch>) {
    let file = data_dir.join(FILE_NAME);
    let Some(text) = read(&file).await else { return };
    let mut checked = match parse(&text) {
        Some(epoch) => epoch,
        None => find_upgrade_epoch(&logs, me).await,
    };

    let mut pause = MIN_RETRY_INTERVAL;
    loop {
        progress.send_replace(checked);
        let newest = record(&logs, &logs.default.status());
        let VoteVerdict::NoVoteUntil(reached) = check(&logs, me, checked, newest).await else {
            return remove(&file);
        };

        if reached > checked {
            (checked, pause) = (reached, MIN_RETRY_INTERVAL);
            advance(data_dir.clone(), checked).await;
        } else if checked < newest {
            tokio::select! {
                () = sleep(pause) => pause = (pause * 2).min(MAX_RETRY_INTERVAL),
                () = await_other_epoch(&logs, newest) => {}
            }
        } else {
            await_other_epoch(&logs, newest).await;
        }
    }
}

/// Returns the text of the marker, or `None` if there is none. Retries after any other error.
async fn read(file: &Path) -> Option<String> {
    let (mut pause, mut logged) = (MIN_RETRY_INTERVAL, None);
    loop {
        let error = match std::fs::read_to_string(file) {
            Ok(text) => return Some(text),
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => error,
        };
        if logged.replace(error.kind()) != Some(error.kind()) {
            warn!(%error, file = %file.display(), "failed to read the promotion marker; retrying");
        }
        sleep(pause).await;
        pause = (pause * 2).min(MAX_RETRY_INTERVAL);
    }
}

/// Judges the epochs after `checked`. The peers are asked only if this node has missed one of those up to `newest`.
async fn check(logs: &ClusterLogs, me: MemberId, checked: Epoch, newest: Epoch) -> VoteVerdict {
    let has_gap = |verdict| matches!(verdict, VoteVerdict::NoVoteUntil(epoch) if epoch < newest);
    let mut reports = vec![logs.vote_history.lock().report(me, checked)];
    let own = judge_votes(checked, &reports);
    if !has_gap(own) {
        return own;
    }

    let peers = logs.caller.peers(logs.default.status().newest_members());
    let incarnation = me.incarnation;
    let calls = (logs.caller).call_all(&peers, calls::PastVotes(VoteQuery { incarnation, checked }));
    let responses = calls.join_all().await;
    reports.extend(responses.into_iter().filter_map(|(_, response)| response.ok()));
    judge_votes(checked, &reports)
}

/// Returns the epoch for a marker of an older release, which has checked the configurations that it has seen.
async fn find_upgrade_epoch(logs: &ClusterLogs, me: MemberId) -> Epoch {
    let is_member = |status: &NodeStatus| status.newest_members().iter().any(|it| MemberId::of(it) == me);
    logs.default.wait_for_status(is_member).await;

    let status = logs.default.status();
    let oldest = status.configurations.first();
    Epoch(oldest.map_or(0, |oldest| oldest.configuration.epoch.0.saturating_sub(1)))
}

/// Records the configurations in `status`, and returns the newest epoch.
fn record(logs: &ClusterLogs, status: &NodeStatus) -> Epoch {
    let mut history = logs.vote_history.lock();
    for known in &status.configurations {
        history.record(&known.configuration);
    }
    newest_epoch(status)
}

fn newest_epoch(status: &NodeStatus) -> Epoch {
    status.newest().map_or(Epoch(0), |newest| newest.configuration.epoch)
}

async fn await_other_epoch(logs: &ClusterLogs, known: Epoch) {
    let has_changed = |status: &NodeStatus| newest_epoch(status) != known;
    logs.default.wait_for_status(has_changed).await;
}

fn parse(text: &str) -> Option<Epoch> {
    let number = text.lines().find_map(|line| line.strip_prefix(EPOCH_PREFIX))?;
    number.parse().ok().map(Epoch)
}

/// Stores a later epoch, unless an administrator has deleted the file. After a failure, a restart repeats the check.
async fn advance(data_dir: PathBuf, checked: Epoch) {
    let update = move || {
        if data_dir.join(FILE_NAME).try_exists()? {
            write(&data_dir, checked)?;
        }
        io::Result::Ok(())
    };
    if let Ok(Err(error)) = spawn_blocking(update).await {
        warn!(%error, "failed to update the promotion marker");
    }
}

fn remove(file: &Path) {
    match std::fs::remove_file(file) {
        Ok(()) => info!("this node was promoted to voter"),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => warn!(
            %error,
            file = %file.display(),
            "promoted to voter, but failed to remove the marker file; remove it manually"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_marker_is_read_again_after_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(FILE_NAME);
        assert_eq!(read(&file).await, None);

        std::fs::create_dir(&file).unwrap();
        let repair = async {
            sleep(MAX_RETRY_INTERVAL).await;
            std::fs::remove_dir(&file).unwrap();
            write(directory.path(), Epoch(7)).unwrap();
        };
        let (text, ()) = tokio::join!(read(&file), repair);
        assert_eq!(parse(&text.unwrap()), Some(Epoch(7)));
    }
}
