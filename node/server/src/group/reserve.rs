//! Reports the free disk space to the core. If the log would otherwise have no quorum, lets the node keep voting by
//! using up to half of its disk reserve, as [`control::full_disks`] decides. Its alarm stays raised.

use std::time::Duration;

use engine::capacity::has_usable_reserve;
use engine::requests::RequestHandle;
use paxos::DiskSpace;
use paxos::effect::Input;
use status::DiskStatus;
use status::capacity::needs_reserve;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tracing::{info, warn};

/// How often a node with a full disk checks whether it is needed for a quorum.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs until the core ends.
pub(super) async fn run(
    mut level: watch::Receiver<DiskSpace>,
    space: watch::Receiver<DiskStatus>,
    requests: RequestHandle,
    core: mpsc::Sender<Input>,
) {
    let (mut told, mut uses_reserve) = (DiskSpace::Ample, false);
    loop {
        let (measured, disk) = (*level.borrow_and_update(), *space.borrow());
        let is_full = measured == DiskSpace::Exhausted;
        let used_reserve = uses_reserve;
        uses_reserve = is_full && has_usable_reserve(disk, used_reserve) && needs_reserve(&requests.status());
        match (used_reserve, uses_reserve) {
            (false, true) => warn!(
                free = disk.free_bytes,
                "using the disk reserve to keep voting, so that data can be deleted"
            ),
            (true, false) => info!(free = disk.free_bytes, "stopped using the disk reserve"),
            _ => {}
        }
        let now = if uses_reserve { DiskSpace::Scarce } else { measured };
        if now != told && core.send(Input::Space(now)).await.is_err() {
            return;
        }
        told = now;
        if is_full {
            sleep(POLL_INTERVAL).await;
        } else if level.changed().await.is_err() {
            return;
        }
    }
}
