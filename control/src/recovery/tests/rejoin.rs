//! What a rejoin undoes, and what it keeps (R21).

use super::*;
use crate::system_chooser::SystemChooser;

const ALL: [u64; 4] = [1, 2, 3, 4];

pub(super) fn with_roles(present: &Configuration, numbers: &[u64], role: Role) -> Configuration {
    let mut proposal = present.proposal().clone();
    let members = proposal
        .members
        .iter_mut()
        .filter(|member| numbers.contains(&member.node.0));
    members.for_each(|member| member.role = role);
    Configuration::new(proposal).unwrap()
}

/// `default` after the loss of nodes 3 and 4.
struct Recovered {
    record: RecoveryRecord,
    present: Configuration,
    home: &'static str,
}

impl Recovered {
    fn new(before: &Configuration, earlier: Option<&RecoveryRecord>) -> Recovered {
        Recovered::without(&[3, 4], before, earlier)
    }

    fn without(lost: &[u64], before: &Configuration, earlier: Option<&RecoveryRecord>) -> Recovered {
        let mut survivors = Survivors::new("majority").with_log(1, "majority", &ALL);
        survivors.order.attempt = earlier.map_or(1, |earlier| earlier.id() + 1);
        for node in [1, 2] {
            survivors.replica(node, DEFAULT).configurations = Configurations::new(before.clone());
            survivors.report(node).record = earlier.cloned();
        }
        survivors.reports.retain(|node, _| !lost.contains(&node.0));
        (survivors.order.lost, survivors.order.survivors) = (nodes(lost), &nodes(&ALL) - &nodes(lost));
        let mut outcome = survivors.recover().unwrap();
        Recovered {
            record: RecoveryRecord {
                phase: Finished,
                ..outcome.record.unwrap()
            },
            present: outcome.keyspaces.remove(0).configuration.unwrap(),
            home: "",
        }
    }

    fn again(&self) -> Recovered {
        Recovered::new(&self.present, Some(&self.record))
    }

    /// Returns whether the configuration has changed.
    fn rejoin(&mut self, returned: &[u64]) -> bool {
        let view = RejoinView {
            log: DEFAULT,
            present: &self.present,
            cluster: &self.present,
            home: self.home,
            keyspaces: &[],
            chooser: &SystemChooser::default(),
            returned: &nodes(returned),
        };
        let step = self.record.plan_rejoin(&view).unwrap();
        self.record.progress.add(DEFAULT, &step.progress);
        step.next.map(|next| self.present = next).is_some()
    }
}

#[test]
fn the_quorum_system_is_restored_once_all_voters_are_back_and_only_once() {
    let (before, majority) = (configuration(SMALL_PHASE_2, &ALL), configuration("majority", &ALL));
    let mut log = Recovered::new(&before, None);
    assert!(log.rejoin(&[3]) && log.present.is_same(&with_roles(&majority, &[4], Role::Learner)));
    assert!(log.rejoin(&[3, 4]) && log.present.is_same(&before));
    log.present = majority.clone();
    assert!(!log.rejoin(&[3, 4]));
    let mut second = log.again();
    assert!(second.rejoin(&[3, 4]) && second.present.is_same(&majority));
}

#[test]
fn all_roles_return_also_after_a_second_recovery_and_from_a_record_of_release_0_5() {
    let acceptors = with_roles(&configuration(SMALL_PHASE_2, &ALL), &[1, 2, 3], Role::Acceptor);
    for before in [standby(), acceptors] {
        let [first, mut released] = [(); 2].map(|()| Recovered::new(&before, None));
        released.record.logs.get_mut(&DEFAULT).unwrap().changes = None;
        for mut log in [first.again(), released.again(), first, released] {
            assert!(log.rejoin(&[4]) && log.present.members()[0].role.leads());
            assert!(log.rejoin(&[3, 4]) && log.present.is_same(&before), "{:?}", log.present);
        }
    }
}

#[test]
fn later_decisions_stay() {
    let recovered = || Recovered::new(&configuration("counts 4/1", &ALL), None);
    let mut log = recovered();
    log.present = configuration("counts 2/3", &ALL);
    assert!(!log.rejoin(&[3, 4]));

    let mut log = recovered();
    log.home = "elsewhere";
    assert!(log.rejoin(&[3, 4]) && log.present.is_same(&configuration("majority", &ALL)));

    let mut log = recovered();
    assert!(log.rejoin(&[3]));
    log.present = with_roles(&log.present, &[3], Role::Learner);
    for mut log in [log.again(), log] {
        assert!(log.rejoin(&[3, 4]));
        assert!(
            log.present
                .is_same(&with_roles(&configuration("majority", &ALL), &[3], Role::Learner))
        );
    }
}

#[test]
fn quorum_sizes_return_if_the_demotions_have_made_the_log_choose_majorities() {
    for (system, returns) in [("counts 2/3", true), ("counts 3/2", false)] {
        let before = configuration(system, &ALL);
        let mut log = Recovered::new(&before, None);
        let record = log.record.logs.get_mut(&DEFAULT).unwrap();
        record.is_sealed = false;
        record.changes = Some(LogChanges {
            demoted: [(NodeId(4), Role::Voter)].into(),
            ..LogChanges::default()
        });

        log.present = with_roles(&configuration("majority", &ALL), &[4], Role::Learner);
        assert!(log.rejoin(&[3, 4]));
        assert_eq!(log.present.is_same(&before), returns, "{system}");
    }
}

#[test]
fn the_weights_of_a_goal_that_has_ended_do_not_return() {
    let mut log = Recovered::new(&configuration(SMALL_PHASE_2, &ALL), None);
    let before = log.record.logs.get_mut(&DEFAULT).unwrap();
    before.changes.as_mut().unwrap().had_goal = true;
    assert!(log.rejoin(&[3, 4]) && log.present.is_same(&configuration("majority", &ALL)));
}

#[test]
fn majorities_that_an_administrator_keeps_stay_also_after_a_second_recovery() {
    let mut log = Recovered::new(&configuration(SMALL_PHASE_2, &ALL), None);
    log.record.progress.merge(&RejoinProgress {
        keeps_systems: true,
        ..RejoinProgress::default()
    });
    for mut log in [log.again(), log] {
        assert!(log.rejoin(&[3, 4]) && log.present.is_same(&configuration("majority", &ALL)));
    }
}

#[test]
fn a_node_that_only_an_earlier_recovery_has_lost_may_still_have_fenced_data() {
    let first = Recovered::new(&configuration("majority", &ALL), None);
    let second = Recovered::without(&[2, 3], &configuration("majority", &[1, 2, 3]), Some(&first.record));
    assert!(!second.record.has_lost(NodeId(4)));
    let holders = second.record.list_fenced_keyspaces();
    assert_eq!(BTreeSet::from_iter(holders.keys().copied()), nodes(&[2, 3, 4]));
    assert_eq!(holders[&NodeId(4)], first.record.list_fenced_keyspaces()[&NodeId(4)]);
    assert!(!holders[&NodeId(4)].is_empty() && second.record.redacted().earlier_fenced.is_empty());
}

#[test]
fn a_lost_node_that_an_administrator_has_demoted_stays_a_learner() {
    let mut log = Recovered::new(&configuration("majority", &[1, 2, 3]), None);
    log.present = with_roles(&log.present, &[3], Role::Learner);
    assert!(!log.rejoin(&[3]));
}

#[test]
fn only_a_log_that_is_known_to_be_left_over_is_restored_after_the_end() {
    let mut log = Recovered::new(&configuration(SMALL_PHASE_2, &ALL), None);
    log.rejoin(&[3, 4]);
    log.record.phase = RecoveryPhase::Rejoined;
    assert_eq!([DEFAULT, 1].map(|id| log.record.awaits_rejoin(id)), [false, true]);
    log.record.progress = RejoinProgress::default();
    assert_eq!([DEFAULT, 1].map(|id| log.record.awaits_rejoin(id)), [false, false]);
}

fn standby() -> Configuration {
    let mut proposal = with_roles(&configuration("majority", &ALL), &[1, 2], Role::Learner)
        .proposal()
        .clone();
    proposal.members[..2]
        .iter_mut()
        .for_each(|member| member.region = "standby".to_owned());
    Configuration::new(proposal).unwrap()
}

#[test]
fn a_promoted_standby_that_is_lost_too_votes_until_the_others_are_back() {
    let first = Recovered::new(&standby(), None);
    let mut log = Recovered::without(&[2, 3, 4], &first.present, Some(&first.record));
    assert!(log.rejoin(&[2]) && log.present.is_same(&first.present));
    assert!(log.rejoin(&[2, 3, 4]) && log.present.is_same(&standby()));
}

#[test]
fn a_keyspace_is_not_complete_before_the_cluster_has_demoted_its_standby() {
    let Recovered {
        mut record, present, ..
    } = Recovered::new(&standby(), None);
    record.logs.insert(1, record.logs[&DEFAULT].clone());
    let is_complete = |cluster: &Configuration| {
        let view = RejoinView {
            log: 1,
            present: &present,
            cluster,
            home: "",
            keyspaces: &[],
            chooser: &SystemChooser::default(),
            returned: &nodes(&[3, 4]),
        };
        record.plan_rejoin(&view).unwrap().progress.is_complete
    };
    assert!(!is_complete(&configuration("majority", &ALL)) && is_complete(&standby()));
}

#[test]
fn a_standby_that_has_become_the_home_keeps_its_votes() {
    let mut log = Recovered::new(&standby(), None);
    log.home = "standby";
    assert!(log.rejoin(&[3, 4]) && log.present.is_same(&with_roles(&standby(), &ALL, Role::Voter)));
}

#[test]
fn a_new_node_with_the_number_of_a_removed_one_inherits_nothing() {
    for role in [Role::Learner, Role::Voter] {
        let mut log = Recovered::new(&configuration(SMALL_PHASE_2, &ALL), None);
        log.record.progress.removed = nodes(&[4]);
        log.present = with_roles(&log.present, &[4], role);
        assert!(log.rejoin(&[3]) && !log.record.awaits_rejoin(DEFAULT));
        assert!(
            log.present
                .is_same(&with_roles(&configuration("majority", &ALL), &[4], role))
        );
    }
}

#[test]
fn only_lost_voters_that_the_cluster_has_demoted_become_learners() {
    let with_learners = |nodes: &[u64]| with_roles(&configuration("majority", &ALL), nodes, Role::Learner);
    let [keyspace, default, demoted] = [&[][..], &[1, 2], &[1]].map(|nodes| with_learners(nodes).members().to_vec());
    let lost = [0, 2].map(|index| keyspace[index].name.clone());
    assert_eq!(follow_demotions(&keyspace, &default, &lost).as_ref(), Some(&demoted));
    assert_eq!(follow_demotions(&demoted, &default, &lost), None);
    assert_eq!(follow_demotions(&keyspace, &default, &[]), None);
}
