//! Keeps the leader of a log in the log's home region, if that is possible.

use std::sync::Arc;
use std::time::Duration;

use engine::drain::TRANSFER_TIMEOUT;
use engine::requests::RequestHandle;
use paxos::Input;
use quorum::NodeId;
use settings::Settings;
use status::{MemberStatus, NodeStatus, Role};
use storage::machine::{Command, KeyspaceChange, Reader};
use storage::tables::RocksTables;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use super::slow_leader::SlowLeaderGuard;

/// How often the home region is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Updates the core's reluctance when the home region or this node's region changes, and while this node is slow. A
/// slow leader, or one outside a new home region, transfers leadership at once. Runs until the core stops.
pub(super) async fn run(
    settings: Arc<Settings>,
    reader: Reader<RocksTables>,
    requests: RequestHandle,
    mut slow_leader: SlowLeaderGuard,
    core: mpsc::Sender<Input>,
) {
    let mut home = settings.home(&reader.keyspaces().home).to_owned();
    let mut reluctance = settings.reluctance_at(&home);
    let mut rounds = interval(POLL_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let (known, status) = (reader.keyspaces(), requests.status());
        let (now, region) = (settings.home(&known.home), region_of(&status));
        let wanted = slow_leader.check(&settings, &status, now, settings.reluctance_in(region, now));
        if wanted != reluctance {
            reluctance = wanted;
            if core.send(Input::Reluctance(reluctance)).await.is_err() {
                return;
            }
        }
        slow_leader.transfer_if_slow(&requests).await;
        if now != home {
            now.clone_into(&mut home);
            transfer_to_home(&requests, &home).await;
        } else if home_has_no_members(&status, &home) {
            reassign_home(&settings, &reader, &requests).await;
        }
    }
}

/// Returns this node's region, which an administrator may have changed since the node started.
fn region_of(status: &NodeStatus) -> &str {
    status.member(status.node).map_or(&status.region, |me| &me.region)
}

/// Returns whether this node leads a log whose home region no longer has any member.
fn home_has_no_members(status: &NodeStatus, home: &str) -> bool {
    let mut members = status
        .configurations
        .iter()
        .flat_map(|known| &known.configuration.members);
    !home.is_empty() && status.role == Role::Leader && status.healthy && members.all(|member| member.region != home)
}

/// Replaces a home region that has no members left. The leader's region becomes the new home region, except in
/// `default`, which returns to its initial state of having no home region. A failure is retried in the next iteration.
async fn reassign_home(settings: &Settings, reader: &Reader<RocksTables>, requests: &RequestHandle) {
    let timeout = settings.timing.request_timeout;
    // Read the latest state, because an administrator may just have moved the keyspace.
    let is_current = requests.read_barrier(timeout).await.is_ok();
    let (status, known) = (requests.status(), reader.keyspaces());
    let left = settings.home(&known.home);
    if !is_current || !home_has_no_members(&status, left) {
        return;
    }
    let region = settings.keyspace.as_ref().map_or("", |_| region_of(&status));
    let change = Command::Keyspace(KeyspaceChange::Home {
        region: region.to_owned(),
    });
    if requests.propose(change.encode(), timeout).await.is_ok() {
        warn!(
            left,
            home = region,
            "home region has no members left, changed it; use `synod keyspace move` to choose another"
        );
    }
}

/// If this node is the leader but is not in the region `home`, transfers leadership to the nearest voter in that
/// region.
async fn transfer_to_home(requests: &RequestHandle, home: &str) {
    let status = requests.status();
    if status.role != Role::Leader || region_of(&status) == home {
        return;
    }
    let able = |member: &&MemberStatus| member.region == home && member.voter && member.connected;
    let mut able: Vec<&MemberStatus> = status.members.iter().filter(able).collect();
    able.sort_by(|one, other| {
        one.round_trip_ms
            .unwrap_or(f64::MAX)
            .total_cmp(&other.round_trip_ms.unwrap_or(f64::MAX))
    });
    for member in able {
        match requests
            .transfer_leadership(Some(NodeId(member.node)), TRANSFER_TIMEOUT)
            .await
        {
            Ok(to) => return info!(%to, home, "leadership transferred to new home region"),
            Err(error) => {
                warn!(to = member.node, home, reason = %error, "leadership transfer to new home region failed")
            }
        }
    }
}
