//! What the operator of `eu` does and says in single situations.

use plan::health::{self, Condition};
use plan::{Bytes, Claim, Ledger, Lock, Plan, Pod, Reason, Seen, Spec, State, Step, Synod, may_evict, plan};
use quorum::{NodeId, Role};

use crate::{REGIONS, configuration, log, member, spec, synod};

struct Case {
    spec: Spec,
    seen: Seen,
    synod: Synod,
    ledger: Ledger,
}

impl Case {
    /// Nine nodes that are as their resource asks.
    fn new() -> Case {
        let ready = Pod {
            outdated: false,
            state: State::Ready,
        };
        let mut case = Case {
            spec: spec([3, 3, 3]),
            seen: Seen {
                region: "eu".to_owned(),
                image: "old".to_owned(),
                ran: None,
                replicas: 3,
                on_delete: true,
                observed: true,
                pods: (0..3).map(|index| (index, ready)).collect(),
                claims: (0..3).map(|index| (index, Claim::Pending)).collect(),
            },
            synod: synod([3, 3, 3], "zones 2x2/2x2"),
            ledger: Ledger::default(),
        };
        case.tell_all();
        case
    }

    /// All regions have recorded this resource.
    fn tell_all(&mut self) {
        if let Some(Step::Record(ledger)) = self.plan().steps.pop() {
            self.ledger.regions = REGIONS
                .map(|region| (region.to_owned(), ledger.regions["eu"].clone()))
                .into();
        }
    }

    fn wants(&mut self, nodes: [u32; 3], system: &str) {
        self.spec = spec(nodes);
        self.spec.quorums.system = Some(system.to_owned());
    }

    fn outdate(&mut self) {
        self.seen.pods.values_mut().for_each(|pod| pod.outdated = true);
    }

    fn silence(&mut self, nodes: &[u64]) {
        self.synod.default.present.retain(|node| !nodes.contains(&node.0));
    }

    fn plan(&self) -> Plan {
        plan(&self.spec, &self.seen, Ok((&self.synod, &self.ledger)))
    }
}

#[test]
fn adoption_changes_only_who_restarts_pods_and_a_pause_nothing() {
    let mut case = Case::new();
    assert!(case.plan().steps.is_empty() && case.plan().notes.is_empty());
    (case.seen.on_delete, case.spec.image) = (false, Some("new".to_owned()));
    assert_eq!(case.plan().steps, [Step::TakeOver]);
    case.spec.paused = true;
    assert_eq!(case.plan().steps, []);
}

#[test]
fn what_is_in_the_way_is_named_and_nothing_is_done() {
    type Change = fn(&mut Case);
    let table: [(Change, Reason, &str); 12] = [
        (
            |case| case.wants([3, 4, 3], "zones 2x2/2x2"),
            Reason::NeedsDecision,
            "fits these 10 members",
        ),
        (
            |case| case.wants([3, 3, 3], "nonsense"),
            Reason::NeedsDecision,
            "fits these 9 members",
        ),
        (
            |case| case.spec.regions[2].name = "usa".to_owned(),
            Reason::NeedsDecision,
            "no member in usa",
        ),
        (
            |case| case.wants([3, 0, 3], "majority"),
            Reason::NeedsDecision,
            "eu is not in regions",
        ),
        (
            |case| case.wants([0, 3, 0], "majority"),
            Reason::WaitsForRegion,
            "the resource in ap has other regions",
        ),
        (
            |case| case.spec.image = Some("new".to_owned()),
            Reason::WaitsForRegion,
            "ap is upgraded first",
        ),
        (
            |case| _ = case.seen.claims.insert(1, Claim::Lost),
            Reason::NeedsDecision,
            "pvc/data-synod-1",
        ),
        (
            |case| _ = case.seen.claims.insert(2, Claim::Unusable),
            Reason::NeedsDecision,
            "pvc/data-synod-2",
        ),
        (
            |case| {
                case.wants([3, 4, 3], "majority");
                case.tell_all();
                case.seen.claims.insert(3, Claim::Pending);
            },
            Reason::NeedsDecision,
            "kubectl delete pvc data-synod-3",
        ),
        (
            |case| {
                case.wants([3, 3, 3], "majority");
                case.tell_all();
                case.synod.takes_changes = false;
            },
            Reason::NeedsDecision,
            "operator=true",
        ),
        (
            |case| {
                case.outdate();
                case.silence(&[21, 22, 23]);
            },
            Reason::WaitsForRegion,
            "while us does not answer",
        ),
        (
            |case| {
                case.outdate();
                case.synod
                    .others
                    .push(log("orders", configuration([3, 3, 3], "counts 8/2")));
                case.synod.leaves.push("us-0".to_owned());
            },
            Reason::WaitsForLeave,
            "orders has no quorum of phase 1 without eu-0 while us-0 is away",
        ),
    ];
    for (change, reason, words) in table {
        let mut case = Case::new();
        change(&mut case);
        let Plan { steps, notes } = case.plan();
        assert!(
            notes
                .iter()
                .any(|note| note.reason == reason && note.message.contains(words)),
            "{words}: {notes:?}"
        );
        let only_tells = |step: &Step| matches!(step, Step::Record(ledger) if ledger.lock.is_none());
        assert!(steps.iter().all(only_tells), "{words}: {steps:?}");
    }
}

#[test]
fn a_pod_that_is_not_ready_restarts_first_and_the_leader_last() {
    let mut case = Case::new();
    case.outdate();
    case.synod.default.leader = Some(NodeId(11));
    let next = |case: &Case| match case.plan().steps.pop() {
        Some(Step::Record(ledger)) => ledger.lock.and_then(|lock| lock.pod),
        _ => None,
    };
    assert_eq!(next(&case), Some(1));
    case.seen.pods.get_mut(&2).unwrap().state = State::Unready;
    assert_eq!(next(&case), Some(2));
}

#[test]
fn dead_pods_and_disks_are_seen_to_without_a_quorum() {
    let mut case = Case::new();
    case.outdate();
    case.seen.pods.get_mut(&1).unwrap().state = State::Dead;
    case.spec.storage = Some(Bytes(5));
    for (index, requested) in [(0, 1), (1, 5), (3, 1)] {
        let (requested, capacity) = (Bytes(requested), Bytes(1));
        case.seen.claims.insert(index, Claim::Bound { requested, capacity });
    }
    assert_eq!(
        plan(&case.spec, &case.seen, Err("no quorum")).steps,
        [Step::Enlarge(0, Bytes(5)), Step::Renew(1)]
    );
}

#[test]
fn members_that_are_no_pods_and_acceptors_stay_as_they_are() {
    let mut case = Case::new();
    let mut proposal = case.synod.default.newest.proposal().clone();
    proposal.members[0].role = Role::Acceptor;
    proposal.members.push(quorum::Member {
        name: "archive".to_owned(),
        ..member(2, 7, Role::Learner)
    });
    case.synod.default = log("default", quorum::Configuration::new(proposal).unwrap());
    assert!(case.plan().steps.is_empty() && case.plan().notes.is_empty());
}

#[test]
fn an_eviction_waits_for_the_node_that_an_operator_restarts() {
    let mut case = Case::new();
    case.synod = synod([3, 3, 3], "counts 8/2");
    assert_eq!(may_evict(&case.seen, &case.synod, Some(&case.ledger), 1), Ok(()));
    let region = "us".to_owned();
    case.ledger.lock = Some(Lock { region, pod: Some(2) });
    assert!(
        may_evict(&case.seen, &case.synod, Some(&case.ledger), 1)
            .unwrap_err()
            .ends_with("while us-2 is away")
    );
}

#[test]
fn conditions_follow_the_losses() {
    let holds = |conditions: [Condition; 2]| conditions.map(|condition| condition.holds);
    for (silent, spare, reserves, reason) in [
        (&[][..], Some(3), [true, true], "NoLeader"),
        (&[1], Some(2), [true, true], "NoLeader"),
        (&[1, 2, 3], Some(1), [true, false], "NoLeader"),
        (&[1, 2, 21, 22], None, [false, false], "NoQuorum"),
    ] {
        let mut case = Case::new();
        case.silence(silent);
        case.synod.default.commits = false;
        let found = (
            health::spare(&case.synod),
            holds(health::reserves(&case.synod)),
            health::ready(&case.synod.default).reason,
        );
        assert_eq!(found, (spare, reserves, reason.to_owned()), "without {silent:?}");
    }
}
