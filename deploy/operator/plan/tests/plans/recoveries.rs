//! The operator in `eu` leaves a recovered cluster as it is.

use plan::{ByteSize, ClaimState, DisruptionLock, PodState, Reason, RecoveryState, Step, health};
use quorum::goal::Survive;
use quorum::{Configuration, Role};
use serde_json::json;

use crate::cases::Case;
use crate::{configuration, node};

pub(crate) fn recovery(finished: bool) -> RecoveryState {
    let status = json!({ "id": "0123456789abcdef", "finished": finished, "lost": ["eu-2", "us-0"] });
    serde_json::from_value(status).expect("a recovery")
}

fn demote_lost_nodes(case: &mut Case) {
    let mut proposal = configuration([3, 3, 3], "majority").proposal().clone();
    for member in &mut proposal.members {
        if recovery(true).lost.contains(&member.name) {
            member.role = Role::Learner;
        }
    }
    case.synod.default.newest = Configuration::new(proposal).expect("it fits");
}

fn hold_lock(case: &mut Case, pod: Option<u32>) {
    let region = "eu".to_owned();
    case.shared_state.lock = Some(DisruptionLock { region, pod });
}

fn fence_outdated_pod(case: &mut Case) {
    case.outdate();
    case.seen.pods.get_mut(&2).expect("a pod").state = PodState::Unready;
    case.synod.default.present.remove(&node(1, 2));
    hold_lock(case, Some(2));
}

#[test]
fn steps_that_are_otherwise_due_wait_for_the_end_of_a_recovery() {
    type Change = fn(&mut Case);
    let table: [(Change, &str); 6] = [
        (demote_lost_nodes, "Reconfigure"),
        (|case| case.request([3, 3, 3], "majority"), "Reconfigure"),
        (|case| case.request([3, 3, 2], "majority"), "Reconfigure"),
        (|case| case.request([3, 4, 3], "majority"), "Scale"),
        (|case| case.spec.quorums.survive = Some(Survive::Region), "SetGoal"),
        (fence_outdated_pod, "Restart"),
    ];
    for (change, due) in table {
        let mut case = Case::new();
        hold_lock(&mut case, None);
        change(&mut case);
        case.record_in_all_regions();
        assert!(format!("{:?}", case.plan().steps).contains(due), "{:?}", case.plan());
        for finished in [false, true] {
            case.synod.recovery = Some(recovery(finished));
            assert_eq!(case.plan().steps, [], "{due}");
        }
    }
}

#[test]
fn the_conditions_end_with_the_next_command() {
    for (finished, reason, command) in [
        (false, "Unfinished", "synod recover --lost eu-2,us-0 --yes"),
        (true, "WaitsForRejoin", "synod recover --rejoin eu-2,us-0 --yes"),
    ] {
        let mut case = Case::new();
        case.synod.recovery = Some(recovery(finished));
        let ([_, stalled], recovering) = (health::progress(&case.plan().notes), recovery(finished).condition());
        assert_eq!(recovering.reason, reason);
        for condition in [stalled, recovering] {
            assert!(condition.holds && condition.message.ends_with(command), "{condition:?}");
        }
    }
}

#[test]
fn volumes_grow_and_crashed_pods_get_a_corrected_template() {
    let mut case = Case::new();
    case.synod.recovery = Some(recovery(true));
    let [capacity, wanted]: [ByteSize; 2] =
        ["1Gi", "2Gi"].map(|size| serde_json::from_value(json!(size)).expect("a size"));
    let requested = capacity;
    case.seen.claims.insert(0, ClaimState::Bound { requested, capacity });
    case.spec.storage = Some(wanted);
    case.outdate();
    case.seen.pods.get_mut(&1).expect("a pod").state = PodState::Dead;
    assert_eq!(
        case.plan().steps,
        [Step::ExpandVolume(0, wanted), Step::DeleteDeadPod(1)]
    );
    assert_eq!(case.plan().notes[0].reason, Reason::NeedsDecision);
}

#[test]
fn a_lost_quorum_names_the_dry_run() {
    let mut log = crate::log("default", configuration([0, 2, 2], "majority"));
    (log.commits, log.present) = (false, [node(1, 0), node(1, 1)].into());
    let message = health::ready(&log).message;
    assert!(
        message.ends_with("synod recover --lost us-0,us-1 --dry-run"),
        "{message}"
    );
}
