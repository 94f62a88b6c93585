//! Moving house: a log says in which region it is at home, and is led from there if it can be.

use std::sync::Arc;
use std::time::Duration;

use engine::drain::HAND_OVER;
use engine::requests::Requests;
use paxos::Input;
use quorum::NodeId;
use settings::Settings;
use status::{MemberStatus, NodeStatus, Role};
use storage::machine::{Command, KeyspaceChange, Reader};
use storage::tables::RocksTables;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

/// How often it looks.
const ROUND: Duration = Duration::from_secs(1);

/// Tells the core when the log or this node moves. A leader elsewhere then hands over at once. Ends with the core.
pub(super) async fn run(
    settings: Arc<Settings>,
    reader: Reader<RocksTables>,
    requests: Requests,
    core: mpsc::Sender<Input>,
) {
    let mut home = settings.home(&reader.keyspaces().home).to_owned();
    let mut reluctance = settings.reluctance_at(&home);
    let mut rounds = interval(ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let (known, status) = (reader.keyspaces(), requests.status());
        let (now, region) = (settings.home(&known.home), region_of(&status));
        let wanted = settings.reluctance_in(region, now);
        if wanted != reluctance {
            reluctance = wanted;
            if core.send(Input::Reluctance(reluctance)).await.is_err() {
                return;
            }
        }
        if now != home {
            now.clone_into(&mut home);
            hand_over(&requests, &home).await;
        } else if is_homeless(&status, &home) {
            settle_here(&settings, &reader, &requests).await;
        }
    }
}

/// The region of this node, which an operator may have changed since its start.
fn region_of(status: &NodeStatus) -> &str {
    status.member(status.node).map_or(&status.region, |me| &me.region)
}

/// Whether this node leads a log whose home has no member any more.
fn is_homeless(status: &NodeStatus, home: &str) -> bool {
    let mut members = status
        .configurations
        .iter()
        .flat_map(|known| &known.configuration.members);
    !home.is_empty() && status.role == Role::Leader && status.healthy && members.all(|member| member.region != home)
}

/// A keyspace is at home from now on where it is led, and `default` nowhere, as at first. What fails is tried again in the next round.
async fn settle_here(settings: &Settings, reader: &Reader<RocksTables>, requests: &Requests) {
    let patience = settings.timing.request_timeout;
    // An operator may just have moved it.
    let is_current = requests.read_barrier(patience).await.is_ok();
    let (status, known) = (requests.status(), reader.keyspaces());
    let left = settings.home(&known.home);
    if !is_current || !is_homeless(&status, left) {
        return;
    }
    let region = settings.keyspace.as_ref().map_or("", |_| region_of(&status));
    let change = Command::Keyspace(KeyspaceChange::Home {
        region: region.to_owned(),
    });
    if requests.propose(change.encode(), patience).await.is_ok() {
        warn!(
            left,
            home = region,
            "the home of this log has no member any more; `synod keyspace move` chooses another"
        );
    }
}

/// Has the nearest voter there lead, if this node does and is elsewhere.
async fn hand_over(requests: &Requests, home: &str) {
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
        match requests.hand_over(Some(NodeId(member.node)), HAND_OVER).await {
            Ok(to) => return info!(%to, home, "this log is led from its new home"),
            Err(stayed) => warn!(to = member.node, home, reason = %stayed, "this log is not led from its new home yet"),
        }
    }
}
