use quorum::goal::Survive;
use quorum::latency::RoundTrips;
use quorum::{Incarnation, Member, Proposal, Role};
use storage::machine::{GoalRecord, Keyspace, MaintenancePermit, MaintenancePermits, PermitKind};

use super::*;
use crate::mutant::{self, ControlMutant};

mod down_voters;
mod removal;
mod warnings;

/// A cluster with one node for each letter, which is its region. Each node has its own zone.
struct Cluster(ClusterView);

fn running(configuration: Configuration) -> LogView {
    LogView {
        voting: Some(configuration.members().iter().map(|member| member.node).collect()),
        configurations: vec![configuration],
        ..LogView::default()
    }
}

fn rule(regions: &str) -> PlacementRule {
    PlacementRule {
        regions: regions.chars().map(String::from).collect(),
        ..PlacementRule::default()
    }
}

impl Cluster {
    fn new(regions: &str) -> Cluster {
        let mut text = String::new();
        for (node, region) in (1..).zip(regions.chars()) {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\nzone = \"z{node}\"\naddress = \"h:{node}\"\n"
            );
        }
        Cluster(ClusterView {
            default: running(toml::from_str(&text).expect("valid")),
            keyspaces: Vec::new(),
            permits: MaintenancePermits::default(),
            round_trips: RoundTrips::default(),
            failed_links: Vec::new(),
        })
    }

    fn present(&self) -> &Configuration {
        &self.0.default.configurations[0]
    }

    fn with(mut self, name: &str, regions: &str, system: &str) -> Cluster {
        let mut proposal = self.present().proposal().clone();
        proposal.members.retain(|member| rule(regions).allows(&member.region));
        proposal.system = system.parse().expect("a system");
        let genesis = Configuration::new(proposal).expect("valid");
        let mut row = Keyspace::new(name.to_owned(), 1, String::new(), genesis.clone());
        row.record_disks(&genesis, self.present());
        row.set_placement(rule(regions));
        row.placement.as_mut().expect("just set").met = true;
        self.0.keyspaces.push(LogView {
            row: Some(row),
            ..running(genesis)
        });
        self
    }

    fn with_orders(self, regions: &str) -> Cluster {
        self.with("orders", regions, "majority")
    }

    fn leaderless(mut self) -> Cluster {
        self.0.keyspaces[0].voting = None;
        self
    }

    fn deleted(mut self) -> Cluster {
        self.0.keyspaces[0].row.as_mut().expect("a keyspace").deleted = Some(1);
        self.leaderless()
    }

    fn down(mut self, node: u64) -> Cluster {
        let logs = self.0.keyspaces.iter_mut().chain([&mut self.0.default]);
        for voting in logs.filter_map(|log| log.voting.as_mut()) {
            voting.remove(&NodeId(node));
        }
        self
    }

    /// Changes `default`. The keyspaces do not follow.
    fn after(mut self, edit: impl Fn(&mut Proposal)) -> Cluster {
        self.0.default = running(self.next(edit));
        self
    }

    fn next(&self, edit: impl Fn(&mut Proposal)) -> Configuration {
        let mut proposal = self.present().proposal().clone();
        edit(&mut proposal);
        self.present().followed_by(proposal).expect("valid")
    }

    /// Also checks that the keyspaces that a node does not poll have no findings.
    fn assess(&self, edit: impl Fn(&mut Proposal)) -> Assessment {
        let next = self.next(edit);
        let assessment = assess(&self.0, &Change::reconfigure("default", next.clone()));
        for finding in &assessment.findings {
            let row = self.0.log(&finding.log).expect("a log").row.as_ref();
            assert!(
                row.is_none_or(|row| may_affect(row, self.present(), &next, &[])),
                "{finding}"
            );
        }
        assessment
    }

    fn risks(&self, edit: impl Fn(&mut Proposal)) -> String {
        summary(&self.assess(edit))
    }

    /// Returns whether the change has to wait for a keyspace.
    fn waits(&self, edit: impl Fn(&mut Proposal)) -> bool {
        let is_wait = |problem: &Problem| matches!(problem, Problem::Unsettled(_) | Problem::Unavailable(_));
        self.assess(edit).findings.iter().any(|found| is_wait(&found.problem))
    }

    fn risks_of(&self, change: &Change) -> String {
        summary(&assess(&self.0, change))
    }
}

fn summary(assessment: &Assessment) -> String {
    let describe = |finding: &Finding| format!("{} {}", finding.log, finding.risk().map_or("refused", Risk::name));
    Vec::from_iter(assessment.findings.iter().map(describe)).join(", ")
}

fn update(node: u64, edit: impl Fn(&mut Member)) -> impl Fn(&mut Proposal) {
    move |proposal| {
        edit(
            proposal
                .members
                .iter_mut()
                .find(|member| member.node.0 == node)
                .expect("a member"),
        )
    }
}

fn set_role(node: u64, role: Role) -> impl Fn(&mut Proposal) {
    update(node, move |member| member.role = role)
}

fn remove(node: u64) -> impl Fn(&mut Proposal) {
    move |proposal| proposal.members.retain(|member| member.node.0 != node)
}

fn replace(node: u64) -> impl Fn(&mut Proposal) {
    update(node, |member| {
        member.incarnation = Incarnation(member.incarnation.0 + 10)
    })
}

/// Checks the findings, and that each of the mutants changes them.
#[track_caller]
fn assert_kills(mutants: &[ControlMutant], risks: impl Fn() -> String, expected: &str) {
    assert_eq!(risks(), expected);
    for bug in mutants {
        mutant::set(Some(*bug));
        let mutated = risks();
        mutant::set(None);
        assert_ne!(mutated, expected, "{bug:?} survives");
    }
}

#[test]
fn a_disk_does_not_vote_for_its_own_replacement() {
    let cluster = Cluster::new("aabbc").with_orders("a").with("users", "b", "majority");
    let mutants = [ControlMutant::KeyspacesUnassessed, ControlMutant::ReplacedDiskVotes];
    assert_kills(&mutants, || cluster.risks(replace(2)), "orders no-quorum");
    assert_eq!(cluster.risks(replace(5)), "");
    // The disk of a stopped node may be intact, so that the keyspace would recover without the change.
    assert_eq!(cluster.down(2).leaderless().risks(replace(2)), "orders no-quorum");
    assert_eq!(Cluster::new("ab").risks(replace(2)), "default no-quorum");
}

#[test]
fn a_leader_may_replace_a_failed_disk_that_elections_need() {
    let cluster = Cluster::new("abc").with("orders", "", "counts 3/1");
    assert_eq!(cluster.risks(replace(3)), "orders no-quorum");
    assert_eq!(cluster.down(3).risks(replace(3)), "");
}

#[test]
fn a_change_waits_for_the_members_that_a_keyspace_needs() {
    let cluster = Cluster::new("aaabbcc").with_orders("a").down(1);
    assert_eq!(cluster.risks(replace(2)), "default one-region-stops, orders behind");
    assert!(
        cluster
            .assess(replace(2))
            .admit(&[])
            .is_err_and(|refusal| refusal.is_temporary())
    );
    assert_eq!(
        cluster.risks(remove(2)),
        "default one-region-stops, orders behind, orders one-node-stops"
    );
    assert_eq!(cluster.risks(replace(1)), "");
    assert_eq!(cluster.risks(remove(1)), "");

    let mut cluster = Cluster::new("aaabbcc").with_orders("a");
    let permit = MaintenancePermit {
        granted: 1,
        seconds: 60,
        kind: PermitKind::Taken,
    };
    cluster.0.permits.nodes.insert(NodeId(1), permit);
    assert_eq!(cluster.risks(replace(2)), "orders behind");
}

#[test]
fn a_removal_that_a_keyspace_cannot_follow_needs_its_risk_accepted() {
    let assessment = Cluster::new("aabbcc").with_orders("a").assess(remove(2));
    assert_eq!(summary(&assessment), "orders no-quorum, orders keyspace-stuck");
    let refusal = assessment
        .admit(&[Risk::OneDisk, Risk::Behind])
        .expect_err("not covered");
    assert!(refusal.to_string().contains("synod keyspace place orders"), "{refusal}");
    assert_eq!((refusal.risks(), refusal.is_temporary()), (vec![Risk::NoQuorum], false));
    assert!(!refusal.is_checked_by_leader("default"));
    assert_eq!(assessment.admit(&[Risk::NoQuorum]), Ok(()));
}

#[test]
fn a_keyspace_follows_once_its_placement_accepts_the_risk() {
    let mut cluster = Cluster::new("aabbcc").with_orders("a");
    let row = cluster.0.keyspaces[0].row.as_mut().expect("a keyspace");
    row.set_placement(PlacementRule {
        accepts_one_disk: true,
        ..rule("a")
    });
    assert_eq!(cluster.risks(remove(2)), "orders one-disk");
}

#[test]
fn a_keyspace_that_could_not_meet_its_goal_is_a_finding() {
    let mut cluster = Cluster::new("aabcde").with_orders("bcd");
    cluster.0.keyspaces[0].goal = Some(GoalRecord::new(Survive::Region, false));
    assert_eq!(cluster.risks(remove(3)), "orders keyspace-stuck");
}

#[test]
fn a_region_label_that_moves_a_replica_out_is_assessed() {
    let relabel = || update(1, |member| member.region = "d".to_owned());
    let assessment = Cluster::new("aaabc").with_orders("a").assess(relabel());
    assert_eq!(summary(&assessment), "orders one-node-stops");
    assert_eq!(assessment.report("default").following[0].changes, ["n1 leaves"]);
    assert_eq!(
        Cluster::new("aabbc").with_orders("a").risks(relabel()),
        "orders keyspace-stuck"
    );
}

#[test]
fn a_zone_label_that_weakens_only_a_keyspace_is_assessed() {
    let cluster = Cluster::new("aaaabbbcc").with_orders("a");
    assert_eq!(
        cluster.risks(update(1, |member| member.zone = "z2".to_owned())),
        "orders one-zone-stops"
    );
    assert_eq!(cluster.risks(update(1, |member| member.zone = "new".to_owned())), "");
}

#[test]
fn a_deleted_keyspace_is_judged_by_the_disks_that_still_hold_it() {
    let cluster = || Cluster::new("aaabbcc").with_orders("a").deleted();
    assert_eq!(cluster().risks(replace(1)), "");
    assert_eq!(
        cluster().down(2).risks(replace(1)),
        "default one-region-stops, orders behind"
    );
    assert_eq!(cluster().after(remove(1)).risks(remove(2)), "orders no-quorum");

    let cluster = cluster().after(replace(1)).down(2);
    let mutants = [ControlMutant::DeletedUnassessed, ControlMutant::ReplacedDiskCounted];
    assert_kills(&mutants, || cluster.risks(replace(2)), "orders no-quorum");
    assert_kills(
        &mutants,
        || cluster.risks_of(&Change::ReplaceDisk(NodeId(2))),
        "orders no-quorum",
    );
    assert_eq!(cluster.risks(replace(1)), "default one-region-stops");
    assert_eq!(cluster.risks_of(&Change::Stop(NodeId(3))), "");
}

#[test]
fn a_keyspace_that_is_not_made_worse_blocks_no_repair() {
    let stopped = Cluster::new("aabbccdd").with_orders("a").down(1).leaderless().down(3);
    let join = Change::ReplaceDisk(NodeId(3));
    assert_kills(&[ControlMutant::UnaffectedAssessed], || stopped.risks_of(&join), "");
    assert_eq!(stopped.risks(replace(3)), "");
    assert_eq!(stopped.risks(remove(3)), "");

    let stuck = Cluster::new("aabbccdd").with_orders("a").after(remove(1));
    assert_eq!(stuck.down(3).risks(replace(3)), "");
    let lost = Cluster::new("aabbccdd").with_orders("a").after(replace(1)).leaderless();
    assert_eq!(lost.down(2).risks(replace(2)), "");
}

#[test]
fn a_running_replica_is_kept_although_its_keyspace_seems_lost() {
    let lost = Cluster::new("aabbccdd").with_orders("a").after(replace(1)).leaderless();
    assert_eq!(lost.risks(replace(2)), "orders behind");
    assert_eq!(lost.risks(replace(3)), "");
}

#[test]
fn the_roles_in_a_keyspace_decide_whether_it_can_have_a_leader() {
    let role = |node, role| update(node, move |member| member.role = role);
    let voters = Cluster::new("aaabbcc").with_orders("a");
    let voters = (1..=3).fold(voters, |cluster, node| cluster.after(role(node, Role::Acceptor)));
    assert!(voters.risks(role(3, Role::Learner)).contains("orders one-node-stops"));

    let acceptor = Cluster::new("aabbccdd").after(role(1, Role::Acceptor)).with_orders("a");
    let assessment = acceptor.after(role(1, Role::Voter)).assess(role(2, Role::Learner));
    let refusal = assessment.admit(&[]).unwrap_err().to_string();
    assert!(refusal.contains("synod member role --keyspace orders"), "{refusal}");
}

#[test]
fn a_removed_node_gets_no_new_disk_while_a_quorum_needs_a_replaced_one() {
    let cluster = Cluster::new("aaabbcc").with_orders("a");
    let returning = Member {
        role: Role::Learner,
        ..cluster.present().members()[2].clone()
    };
    let cluster = cluster.after(remove(3)).after(replace(2)).down(3);
    assert_eq!(
        cluster.risks(|proposal| proposal.members.push(returning.clone())),
        "orders no-quorum"
    );
}

#[test]
fn a_removed_node_may_still_hold_a_keyspace_without_a_leader() {
    let cluster = Cluster::new("aabbccdd").with_orders("a").after(remove(1)).leaderless();
    assert_eq!(cluster.risks(replace(2)), "orders no-quorum, orders keyspace-stuck");
    assert_eq!(cluster.risks(replace(3)), "");
    assert_eq!(
        cluster.down(2).risks_of(&Change::ReplaceDisk(NodeId(2))),
        "orders no-quorum"
    );
}

#[test]
fn adding_a_removed_node_again_replaces_the_disk_that_a_keyspace_still_needs() {
    let cluster = Cluster::new("aabbccdd").with_orders("a");
    let returning = quorum::Member {
        incarnation: Incarnation(9),
        role: quorum::Role::Learner,
        ..cluster.0.default.configurations[0].members()[0].clone()
    };
    let add = |proposal: &mut Proposal| proposal.members.push(returning.clone());
    let cluster = cluster.after(remove(1)).leaderless();
    assert!(
        cluster.risks(add).contains("orders no-quorum"),
        "{}",
        cluster.risks(add)
    );
    assert_eq!(cluster.deleted().risks(add), "orders no-quorum");
}

#[test]
fn a_disk_is_not_replaced_while_a_keyspace_is_about_to_need_it() {
    let cluster = Cluster::new("aaabbcc").with_orders("a");
    assert_eq!(cluster.risks(replace(2)), "");
    // The keyspace still has three voters, but may have two before it learns of the new disk.
    assert_eq!(
        cluster.after(remove(1)).risks(replace(2)),
        "orders no-quorum, orders behind"
    );
}

#[test]
fn a_stopped_keyspace_may_need_any_of_its_remaining_disks() {
    let cluster = || Cluster::new("aaabbcc").with_orders("a");
    assert_eq!(
        cluster().down(1).down(2).leaderless().risks(replace(1)),
        "orders behind"
    );
    assert_eq!(
        cluster().down(1).down(2).risks(replace(3)),
        "default one-node-stops, orders behind"
    );
    let deleted = cluster().after(replace(1)).after(replace(2)).deleted();
    assert_eq!(deleted.risks(remove(3)), "orders behind");
}

#[test]
fn a_member_that_was_recorded_without_a_disk_holds_nothing() {
    let mut cluster = Cluster::new("aaabbcc").with_orders("a").leaderless();
    let without_first = cluster.next(remove(1));
    let orders = &mut cluster.0.keyspaces[0];
    let mut row = Keyspace::new("orders".to_owned(), 1, String::new(), orders.configurations[0].clone());
    row.record_disks(&orders.configurations[0], &without_first);
    orders.row = Some(row);
    assert_eq!(cluster.risks(replace(2)), "orders no-quorum");
}

#[test]
fn the_outdated_configuration_of_a_replica_does_not_make_a_keyspace_lost() {
    let cluster = Cluster::new("aaabc").with_orders("a");
    let genesis = cluster.0.keyspaces[0].configurations[0].clone();
    let replaced = Cluster::new("aaabc").after(replace(1)).after(replace(2));
    let mut cluster = replaced.with_orders("a").leaderless();
    cluster.0.keyspaces[0].configurations.insert(0, genesis);
    assert_eq!(cluster.risks_of(&Change::Stop(NodeId(1))), "orders refused");
    assert_eq!(cluster.assess(replace(1)).findings[0].problem, Problem::Unconfirmed);
    let mut findings = cluster.down(2).assess(replace(1)).findings;
    findings.retain(|finding| finding.log == "orders");
    assert!(matches!(findings[0].problem, Problem::Unavailable(_)), "{findings:?}");
}

#[test]
fn a_failed_node_that_a_keyspace_needs_may_return() {
    let without_home = Cluster::new("abc")
        .with("orders", "", "counts 3/1")
        .down(1)
        .leaderless();
    assert_eq!(without_home.risks(remove(1)), "orders no-quorum");
    assert_eq!(without_home.deleted().risks(remove(1)), "orders no-quorum");
}

#[test]
fn a_member_does_not_count_at_an_address_that_does_not_work() {
    let risks = |cluster: Cluster, unreachable: &[u64]| {
        cluster.risks_of(&Change::Reconfigure(Reconfiguration {
            unreachable: unreachable.iter().copied().map(NodeId).collect(),
            ..Reconfiguration::new(
                "default",
                cluster.next(update(1, |member| member.address = "other:1".to_owned())),
            )
        }))
    };
    assert_eq!(risks(Cluster::new("a").with_orders("a"), &[1]), "");
    assert_eq!(risks(Cluster::new("ab"), &[]), "");
    assert_eq!(risks(Cluster::new("ab"), &[1]), "default no-quorum");
    assert_eq!(risks(Cluster::new("abc"), &[1]), "");
    assert_eq!(risks(Cluster::new("abc"), &[1, 2]), "default no-quorum");
    assert_eq!(risks(Cluster::new("abc").down(2), &[1, 2]), "default behind");
    assert_eq!(risks(Cluster::new("aab").with_orders("a"), &[1]), "orders no-quorum");
    assert_eq!(
        risks(Cluster::new("aab").with_orders("a").down(1).leaderless(), &[1]),
        ""
    );
}

#[test]
fn accepting_a_future_outage_does_not_permit_an_immediate_one() {
    let acceptor = |node| update(node, |member| member.role = Role::Acceptor);
    let cluster = Cluster::new("abc").after(acceptor(3)).down(2);
    assert_eq!(cluster.risks(acceptor(1)), "default one-node-stops, default behind");
}

#[test]
fn an_etcd_client_accepts_only_the_risks_that_it_has_seen() {
    let admit = |assessment: &Assessment| assessment.admit(&assessment.risks_judged_by_client("default"));
    let shared = Cluster::new("abc").with_orders("").assess(remove(3));
    assert_eq!(shared.report("default").findings[0].keyspaces, ["default", "orders"]);
    assert_eq!(admit(&shared), Ok(()));
    assert!(admit(&Cluster::new("aaabbcc").with_orders("a").assess(remove(3))).is_err());
    assert!(admit(&Cluster::new("ab").assess(remove(2))).is_err());
}

#[test]
fn a_stop_names_every_log_that_needs_the_node() {
    let cluster = Cluster::new("aabbc").with_orders("a").with("users", "ac", "majority");
    let stop = Change::Stop(NodeId(1));
    assert_eq!(cluster.risks_of(&stop), "orders one-node-stops");
    assert_eq!(
        cluster.down(2).leaderless().risks_of(&stop),
        "orders refused, users refused"
    );
}

#[test]
fn placements_and_goals_affect_only_their_keyspace() {
    let cluster = Cluster::new("aabbc").with_orders("").with("users", "c", "majority");
    let log = || "orders".to_owned();
    let place = |regions| {
        cluster.risks_of(&Change::Place {
            log: log(),
            rule: rule(regions),
        })
    };
    assert_eq!(place("abc"), "");
    assert_eq!(place("a"), "orders one-region, orders one-node-stops");
    assert_eq!(place("c"), "orders one-disk, orders one-node-stops");

    let goal = SurvivalGoal {
        survive: Survive::Region,
        home: None,
        adapt: false,
    };
    let set_goal = Change::SetGoal { log: log(), goal };
    assert_eq!(cluster.risks_of(&set_goal), "");
    let mut moving = cluster;
    moving.0.keyspaces[0]
        .row
        .as_mut()
        .expect("a keyspace")
        .set_placement(rule("ab"));
    assert_eq!(moving.risks_of(&set_goal), "orders refused");
}

#[test]
fn a_change_that_the_leader_would_undo_is_refused() {
    let mut cluster = Cluster::new("abcde").with_orders("");
    assert_eq!(
        cluster.risks_of(&Change::reconfigure("orders", cluster.next(remove(5)))),
        "orders refused"
    );
    cluster.0.default.goal = Some(GoalRecord::new(Survive::Region, false));
    let set_system = |proposal: &mut Proposal| proposal.system = "counts 4/2".parse().expect("a system");
    assert_eq!(cluster.risks(set_system), "default refused");
}

#[test]
fn giving_up_a_deleted_keyspace_does_not_wait_for_its_lost_region() {
    let cluster = Cluster::new("aaabbcc").with_orders("a").deleted().down(1).down(2);
    let assessment = cluster.assess(remove(1));
    let finding = assessment.findings.iter().find(|finding| finding.log == "orders");
    let finding = finding.expect("node 2 may not return");
    assert!(finding.is_temporary() && !finding.is_accepted(&[]));
    assert!(finding.is_accepted(&[Risk::NoQuorum]) && finding.is_accepted(&[Risk::Behind]));
}

#[test]
fn a_replaced_disk_cannot_lead_the_changes_of_its_keyspace() {
    let cluster = Cluster::new("aaabbcc").with_orders("a");
    let findings = cluster.after(replace(1)).after(remove(2)).assess(remove(3)).findings;
    let expected = Problem::CannotFollow(super::FollowError::NoPossibleLeader);
    assert!(findings.iter().any(|one| one.problem == expected), "{findings:?}");
}

#[test]
fn new_labels_are_assessed_for_a_deleted_keyspace() {
    let cluster = Cluster::new("aaabc").with_orders("a").deleted();
    let relabel = update(3, |member| member.zone = "z2".to_owned());
    assert_eq!(cluster.risks(relabel), "orders keyspace-stuck");
}

#[test]
fn a_voting_disk_is_not_replaced_while_default_cannot_elect() {
    let flexible = |proposal: &mut Proposal| proposal.system = "counts 4/2".parse().expect("a system");
    let cluster = Cluster::new("abcab").after(flexible);
    assert_eq!(cluster.risks(replace(5)), "");
    assert_eq!(cluster.down(2).down(4).risks(replace(5)), "default behind");
}

#[test]
fn a_new_keyspace_must_not_need_nodes_in_maintenance() {
    let cluster = Cluster::new("abc");
    let risks = |nodes: &[NodeId]| {
        summary(&assess_creation(
            "k",
            cluster.present(),
            &nodes.iter().copied().collect(),
        ))
    };
    assert_eq!(risks(&[NodeId(2)]), "");
    assert_eq!(risks(&[NodeId(2), NodeId(3)]), "k behind");
}

#[test]
fn a_keyspace_replaces_a_disk_before_it_changes_roles() {
    let demote = set_role(1, Role::Learner);
    let cluster = Cluster::new("abc").with_orders("").after(replace(2)).after(demote);
    let log = &cluster.0.keyspaces[0];
    let row = log.row.as_ref().expect("a keyspace");
    let target = row
        .target_configuration(&log.configurations[0], cluster.present())
        .expect("valid");
    assert!(target.members().iter().all(|member| member.role.votes()));
    assert_eq!(target.members()[1].incarnation, Incarnation(2));
}

#[test]
fn a_replacement_waits_until_the_keyspace_has_a_leader() {
    let cluster = Cluster::new("aaabb").with_orders("a").leaderless();
    assert_eq!(cluster.risks(replace(1)), "orders behind");
    assert!(cluster.risks(remove(1)).contains("orders behind"));
    assert_eq!(cluster.risks(replace(4)), "");
}

#[test]
fn a_disk_that_votes_in_default_has_not_failed() {
    let mut cluster = Cluster::new("abc").with("orders", "", "counts 3/1");
    cluster.0.keyspaces[0].voting = Some([NodeId(1), NodeId(2)].into());
    assert_eq!(cluster.risks(replace(3)), "orders no-quorum");
}

#[test]
fn a_deletion_waits_until_the_keyspace_has_updated_its_members() {
    let check = |cluster: Cluster| {
        let log = &cluster.0.keyspaces[0];
        let row = log.row.as_ref().expect("a keyspace");
        let members = cluster.present().members();
        check_deletion(row, &log.configurations, members, log.is_sealed, |node| log.votes(node))
    };
    let placed = |regions| Cluster::new("aabcd").with_orders(regions);
    assert!(check(placed("a").after(remove(1))).is_err());
    assert!(check(placed("ab").after(remove(1))).is_ok());
    assert!(check(placed("ab").down(2)).is_ok());
    assert!(check(placed("ab").after(remove(1)).down(2)).is_err());
    assert_eq!(check(placed("ab").after(replace(2))), Err(DeletionError::Changing));
    // After an interrupted deletion, the keyspace cannot update its members. It only needs to keep its quorums.
    let sealed = |regions| {
        let mut cluster = placed(regions).after(replace(2));
        cluster.0.keyspaces[0].is_sealed = true;
        cluster
    };
    assert_eq!(check(sealed("ab")), Ok(()));
    for stuck in [sealed("a"), sealed("ab").down(1)] {
        assert!(matches!(check(stuck), Err(DeletionError::NeedsRemoved(_))));
    }
    let mut changing = placed("");
    let next = changing.next(replace(1));
    changing.0.keyspaces[0].configurations.push(next);
    assert_eq!(check(changing), Err(DeletionError::Changing));
}

#[test]
fn a_permit_does_not_hide_that_elections_would_need_a_failed_node() {
    let cluster = Cluster::new("abc");
    let next = cluster.next(|proposal| proposal.system = "counts 3/1".parse().expect("a system"));
    let votes = MemberVotes {
        leader: None,
        voting: &[NodeId(1), NodeId(3)].into(),
        in_maintenance: &[NodeId(3)].into(),
    };
    assert_eq!(votes.find_unready(cluster.present(), &next), Some(NodeId(2)));
}

#[test]
fn a_removed_node_returns_only_once_its_keyspaces_are_known_to_have_retired_it() {
    let whole = Cluster::new("aaaa").present().clone();
    let mut cluster = Cluster::new("aaaa")
        .after(|proposal| proposal.members.truncate(3))
        .with_orders("a");
    cluster.0.keyspaces[0]
        .row
        .as_mut()
        .expect("a keyspace")
        .record_disks(&whole, &whole);
    let add = |proposal: &mut Proposal| {
        proposal.members.push(Member {
            incarnation: Incarnation(3),
            role: Role::Learner,
            ..whole.members()[3].clone()
        });
    };
    assert_eq!(cluster.risks(add), "");
    assert!(cluster.leaderless().risks(add).starts_with("orders "));
}

#[test]
fn a_pending_step_counts_although_a_member_misses_the_vote_check() {
    let others =
        |role| move |proposal: &mut Proposal| proposal.members[1..].iter_mut().for_each(|member| member.role = role);
    let cluster = Cluster::new("abc").after(others(Role::Learner));
    let mut cluster = cluster.with("orders", "", "counts 1/1").after(others(Role::Voter));
    cluster.0.keyspaces[0].voting = Some([NodeId(1), NodeId(2)].into());
    assert_eq!(cluster.risks(replace(2)), "orders no-quorum, orders behind");
}

#[test]
fn a_configuration_that_was_chosen_during_the_poll_counts() {
    let risks = |edit: &dyn Fn(&mut Proposal)| {
        let mut cluster = Cluster::new("abc").with_orders("");
        let later = cluster.next(edit);
        cluster.0.keyspaces[0].add_later(later);
        cluster.risks(replace(3))
    };
    assert_eq!(risks(&|_| {}), "orders behind");
    assert_eq!(
        risks(&|next| next.system = "counts 1/3".parse().expect("a system")),
        "orders no-quorum, orders behind"
    );

    let cluster = Cluster::new("abc");
    let mut log = cluster.0.default.clone();
    log.add_later(cluster.next(replace(2)));
    assert_eq!(log.voting, Some([NodeId(1), NodeId(3)].into()));
}

#[test]
fn a_permit_names_a_keyspace_whose_earlier_configuration_needs_the_node() {
    let mut cluster = Cluster::new("abc").with_orders("a");
    let moved = cluster.next(|proposal| proposal.members.retain(|member| member.region == "b"));
    cluster.0.keyspaces[0].configurations.push(moved);
    assert_eq!(cluster.risks_of(&Change::Stop(NodeId(1))), "orders one-node-stops");
}

#[test]
fn a_keyspace_without_a_leader_may_need_the_disk_of_a_node_that_was_moved_out() {
    let mut cluster = Cluster::new("aaab").with_orders("a");
    let all = cluster.present().clone();
    let row = cluster.0.keyspaces[0].row.as_mut().expect("a keyspace");
    row.record_disks(&all, &all);
    assert_eq!(cluster.risks(replace(4)), "");
    assert_eq!(cluster.leaderless().risks(replace(4)), "orders behind");
}

#[test]
fn a_keyspace_without_a_quorum_may_need_any_voter_that_is_down() {
    let cluster = || {
        Cluster::new("aaaaaabbbccc")
            .with_orders("a")
            .leaderless()
            .down(1)
            .down(2)
    };
    // Enough nodes run, but one of them may have lost its replica.
    assert_eq!(cluster().assess(remove(1)).findings[0].problem, Problem::Unconfirmed);
    assert_eq!(cluster().down(3).risks(remove(1)), "orders behind");
}

#[test]
fn a_permit_names_a_keyspace_that_still_commits_with_a_replaced_disk() {
    let cluster = Cluster::new("aabbc").with_orders("a").after(replace(2));
    assert_eq!(cluster.risks_of(&Change::Stop(NodeId(2))), "orders one-node-stops");
}

#[test]
fn a_voting_disk_is_kept_while_a_keyspace_may_adapt_to_another_loss() {
    let cluster = |adapt| {
        let mut cluster = Cluster::new("abcde").with_orders("");
        cluster.0.keyspaces[0].goal = Some(GoalRecord::new(Survive::Region, adapt));
        cluster
    };
    assert_eq!(
        cluster(true).down(3).risks(replace(4)),
        "default one-node-stops, orders behind, orders one-node-stops"
    );
    assert_eq!(cluster(true).down(3).risks(replace(3)), "");
    assert_eq!(cluster(true).risks(replace(4)), "");
    assert_eq!(
        cluster(false).down(3).risks(replace(4)),
        "default one-node-stops, orders one-node-stops"
    );
}

#[test]
fn a_sealed_keyspace_keeps_its_voting_disks_and_blocks_no_repair() {
    let cluster = |is_sealed| {
        let mut cluster = Cluster::new("abcde").with_orders("");
        cluster.0.keyspaces[0].is_sealed = is_sealed;
        cluster
    };
    assert_eq!(cluster(false).risks(replace(4)), "");
    assert_eq!(cluster(true).risks(replace(4)), "orders keyspace-stuck");
    assert_eq!(cluster(true).down(4).risks(replace(4)), "");
    let place = Change::Place {
        log: "orders".to_owned(),
        rule: rule("abcde"),
    };
    assert_eq!(cluster(false).risks_of(&place), "");
    assert_eq!(cluster(true).risks_of(&place), "orders keyspace-stuck");
}

#[test]
fn a_sealed_keyspace_is_not_expected_to_replace_a_failed_disk() {
    let cluster = Cluster::new("abcde").with("orders", "", "counts 4/2");
    let mut cluster = cluster.after(replace(5)).down(4);
    assert_eq!(cluster.risks(replace(4)), "");
    cluster.0.keyspaces[0].is_sealed = true;
    assert_eq!(cluster.risks(replace(4)), "orders no-quorum");
}

#[test]
fn a_running_node_is_kept_while_an_election_needs_its_unstarted_replica() {
    let waits = |voting: &[u64]| {
        let mut cluster = Cluster::new("abcde").with("orders", "", "counts 4/2");
        cluster.0.keyspaces[0].voting = Some(voting.iter().copied().map(NodeId).collect());
        cluster.waits(remove(5))
    };
    assert!(waits(&[1, 2, 3]));
    assert!(!waits(&[1, 2, 3, 4]));
}

#[test]
fn a_running_node_is_kept_although_its_unstarted_replica_would_not_complete_a_quorum() {
    // If only one of the nodes 4 and 5 returns, an election needs node 3.
    let cluster = || {
        let mut cluster = Cluster::new("aaaaabbbccc").with("orders", "a", "counts 4/2");
        cluster.0.keyspaces[0].voting = Some([NodeId(1), NodeId(2)].into());
        cluster.down(4).down(5)
    };
    assert!(cluster().waits(remove(3)));
    assert!(cluster().waits(replace(3)));
    assert!(!cluster().down(3).waits(remove(3)));
    assert!(!cluster().down(3).waits(replace(3)));
}

#[test]
fn a_running_node_is_kept_although_its_next_replica_would_not_complete_a_quorum() {
    let cluster = || {
        Cluster::new("aaaaabbbccc")
            .with("orders", "a", "counts 4/2")
            .after(replace(3))
    };
    assert!(cluster().down(4).down(5).waits(remove(3)));
    assert!(cluster().down(4).down(5).waits(replace(3)));
    assert!(!cluster().down(3).waits(remove(3)));
    assert!(!cluster().down(3).waits(replace(3)));
}

#[test]
fn a_keyspace_without_a_leader_may_be_promoting_any_learner() {
    let cluster = || {
        Cluster::new("aaaabbc")
            .after(set_role(4, Role::Learner))
            .with_orders("a")
    };
    assert_eq!(cluster().risks(remove(4)), "");
    assert_eq!(cluster().risks(replace(4)), "");
    assert_eq!(cluster().leaderless().risks(remove(4)), "orders behind");
    assert_eq!(cluster().leaderless().risks(replace(4)), "orders behind");
}

#[test]
fn a_missing_leader_does_not_hide_that_a_pending_step_loses_its_quorum() {
    let cluster = Cluster::new("aabbc").after(set_role(2, Role::Learner)).with_orders("a");
    let cluster = cluster.after(set_role(2, Role::Voter));
    assert_eq!(cluster.risks(replace(2)), "orders no-quorum, orders behind");
    assert_eq!(cluster.leaderless().risks(replace(2)), "orders no-quorum");
}

#[test]
fn a_replacement_waits_for_a_restarting_voter_although_a_step_is_pending() {
    let cluster = Cluster::new("aaabbcc").with_orders("a");
    let cluster = cluster.after(update(1, |member| member.zone = "x".to_owned()));
    assert_eq!(
        cluster.down(3).risks(replace(2)),
        "default one-region-stops, orders behind, orders behind"
    );
}

#[test]
fn a_removal_waits_while_a_keyspace_may_make_the_node_its_only_voter() {
    let cluster = Cluster::new("aabbc").after(set_role(1, Role::Learner)).with_orders("a");
    assert!(!cluster.waits(remove(1)));
    let cluster = cluster.after(|proposal| {
        set_role(1, Role::Voter)(proposal);
        set_role(2, Role::Learner)(proposal);
    });
    assert!(cluster.waits(|proposal| {
        set_role(2, Role::Voter)(proposal);
        remove(1)(proposal);
    }));
}

#[test]
fn a_change_is_not_blamed_for_an_earlier_removal() {
    let cluster = Cluster::new("aaabbcc").with("orders", "a", "counts 3/1");
    let mut cluster = cluster.after(remove(3));
    // The node votes until its removal is retired.
    cluster.0.default.voting.as_mut().expect("a leader").insert(NodeId(3));
    assert_eq!(cluster.risks(replace(7)), "");
}

#[test]
fn a_replacement_takes_the_current_labels_only_if_that_brings_it_inside_the_placement() {
    let cluster = Cluster::new("abc");
    let relabelled = cluster.next(update(1, |member| member.region = "b".to_owned()));
    for (placement, expected) in [("b", "b"), ("a", "a"), ("ab", "a"), ("c", "a")] {
        let mut member = cluster.present().members()[0].clone();
        adopt_current_region(&mut member, &relabelled, |region| rule(placement).allows(region));
        assert_eq!(member.region, expected, "placed in {placement}");
    }
}
