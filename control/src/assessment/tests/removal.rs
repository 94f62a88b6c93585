//! M13, M14 and M15.

use super::*;
use crate::links::find_failed;
use crate::links::tests::reports;

impl Cluster {
    fn etcd_risks(&self, edit: impl Fn(&mut Proposal)) -> String {
        self.risks_of(&Change::Reconfigure(Reconfiguration {
            destroys_removed: true,
            ..Reconfiguration::new("default", self.next(edit))
        }))
    }

    /// Fails these links while `leader` leads the keyspace.
    fn cut(mut self, cuts: &[[u64; 2]], leader: u64) -> Cluster {
        self.0.failed_links = find_failed(&reports(self.present().members().len() as u64, cuts));
        self.0.keyspaces[0].leader = Some(NodeId(leader));
        self
    }
}

/// Five voters, of which `orders` has yet to promote the last.
fn promoting() -> Cluster {
    let cluster = Cluster::new("aaaaa").after(set_role(5, Role::Learner));
    cluster.with_orders("").after(set_role(5, Role::Voter))
}

#[test]
fn a_running_node_is_kept_while_a_keyspace_has_a_pending_step() {
    let mutants = [ControlMutant::UnsettledRemoval];
    assert_kills(&mutants, || promoting().risks(remove(1)), "orders behind");
    assert_kills(&mutants, || promoting().risks(replace(1)), "orders behind");
    assert_kills(&mutants, || promoting().etcd_risks(remove(1)), "orders behind");
    let refusal = promoting().assess(remove(1)).admit(&[]).expect_err("unsettled");
    assert!(refusal.is_temporary() && refusal.awaits_keyspaces());
    assert!(refusal.to_string().contains("may need n1"), "{refusal}");
}

#[test]
fn all_findings_of_an_unsettled_keyspace_are_temporary() {
    let assessment = Cluster::new("aaabbcc")
        .with_orders("a")
        .after(remove(1))
        .assess(replace(2));
    assert_eq!(summary(&assessment), "orders no-quorum, orders behind");
    assert!(
        assessment
            .report("default")
            .findings
            .iter()
            .all(|finding| finding.temporary)
    );
    assert!(assessment.admit(&[]).is_err_and(|refusal| refusal.is_temporary()));
    assert_eq!(assessment.admit(&[Risk::NoQuorum]), Ok(()));
    let refusal = assessment.admit(&[Risk::Behind]).expect_err("the loss is known");
    assert!(!refusal.is_temporary());
}

#[test]
fn giving_up_one_keyspace_does_not_skip_the_wait_for_another() {
    let cluster = Cluster::new("aabbcc").after(set_role(6, Role::Learner));
    let cluster = cluster
        .with_orders("a")
        .with("users", "", "majority")
        .after(set_role(6, Role::Voter));
    let refusal = cluster
        .assess(remove(2))
        .admit(&[Risk::NoQuorum, Risk::OneDisk])
        .expect_err("users is unsettled");
    assert!(
        refusal.findings.iter().all(|finding| finding.log == "users"),
        "{refusal}"
    );
}

#[test]
fn a_removal_does_not_wait_for_a_step_that_a_seal_prevents() {
    let mut cluster = promoting();
    cluster.0.keyspaces[0].is_sealed = true;
    assert_eq!(cluster.risks(remove(1)), "orders keyspace-stuck");
}

#[test]
fn a_keyspace_is_unsettled_until_its_change_is_retired_and_listed() {
    let risks = |is_retired: bool| {
        let mut cluster = Cluster::new("aaaaa").with_orders("");
        let next = cluster.next(|_| {});
        let configurations = &mut cluster.0.keyspaces[0].configurations;
        configurations.retain(|_| !is_retired);
        configurations.push(next);
        cluster.risks(remove(1))
    };
    assert_eq!([risks(false), risks(true)], ["orders behind"; 2]);
    assert_eq!(Cluster::new("aaaaa").with_orders("").risks(remove(1)), "");
}

#[test]
fn an_unsettled_keyspace_delays_no_repair() {
    assert_eq!(promoting().down(1).risks(replace(1)), "");
    assert_eq!(promoting().down(1).risks(remove(1)), "");
    assert_eq!(promoting().down(1).etcd_risks(remove(1)), "");
}

#[test]
fn a_released_node_is_removed_although_the_keyspace_is_unsettled() {
    let demoted = || {
        Cluster::new("aaaaaa")
            .after(set_role(1, Role::Learner))
            .after(set_role(6, Role::Learner))
    };
    let released = demoted().with_orders("").after(set_role(6, Role::Voter));
    assert_eq!(released.etcd_risks(remove(1)), "");
    assert_eq!(released.leaderless().risks(remove(1)), "orders behind");
    let demoting = Cluster::new("aaaaaa").with_orders("").after(set_role(1, Role::Learner));
    assert_eq!(demoting.risks(remove(1)), "orders behind");
}

#[test]
fn an_unsettled_keyspace_delays_no_removal_outside_its_placement() {
    let cluster = Cluster::new("aaaabbbcc")
        .with_orders("a")
        .after(set_role(1, Role::Learner));
    assert!(!cluster.waits(remove(5)));
}

#[test]
fn a_removal_waits_while_a_keyspace_is_about_to_add_a_replica_on_the_node() {
    let cluster = Cluster::new("aaabc").with("orders", "a", "counts 3/1");
    assert!(cluster.after(replace(3)).waits(remove(3)));
}

#[test]
fn etcd_removes_only_a_node_that_each_keyspace_can_spare() {
    let mut cluster = Cluster::new("aabbcc").with_orders("a");
    let row = cluster.0.keyspaces[0].row.as_mut().expect("a keyspace");
    row.set_placement(PlacementRule {
        accepts_one_disk: true,
        ..rule("a")
    });
    assert_eq!(cluster.risks(remove(2)), "orders one-disk");
    let expected = "orders no-quorum, orders one-disk";
    assert_kills(
        &[ControlMutant::DestroyedNodeVotes],
        || cluster.etcd_risks(remove(2)),
        expected,
    );
    assert_eq!(Cluster::new("aaaa").with_orders("").etcd_risks(remove(4)), "");
}

#[test]
fn etcd_removes_no_node_without_which_failed_links_separate_a_quorum() {
    // Node 1 is the only member of `orders` that reaches node 4.
    let cluster = |cuts| Cluster::new("aaaabbc").with_orders("a").cut(cuts, 2);
    let separated = cluster(&[[2, 4], [3, 4]]);
    assert_eq!(separated.risks(remove(1)), "", "it votes until `orders` has followed");
    assert_kills(
        &[ControlMutant::SparingIgnoresLinks],
        || separated.etcd_risks(remove(1)),
        "orders behind",
    );

    let triangle = cluster(&[[2, 3], [2, 4], [3, 4]]);
    assert_eq!(
        triangle.etcd_risks(remove(1)),
        "orders behind",
        "the link is named once"
    );
    assert_eq!(separated.etcd_risks(remove(4)), "", "the others reach each other");
    assert_eq!(separated.etcd_risks(remove(7)), "", "it is outside the placement");
    assert!(
        !cluster(&[[2, 4]]).etcd_risks(remove(1)).contains("behind"),
        "node 3 forwards too"
    );
}

#[test]
fn etcd_removes_no_leader_whose_successor_cannot_be_elected_over_the_links() {
    let cluster = Cluster::new("aaaaabbb").with("orders", "a", "counts 4/2");
    // Nodes 4 and 5 reach only each other and region b, which may not forward.
    let cuts = [1, 2, 3].map(|node| [[node, 4], [node, 5]]).concat();
    let cluster = cluster.cut(&cuts, 1);
    assert_kills(
        &[ControlMutant::SparingIgnoresLinks],
        || cluster.etcd_risks(remove(1)),
        "orders behind",
    );
}

#[test]
fn a_second_removal_waits_until_the_keyspace_has_dropped_the_first_node() {
    let cluster = Cluster::new("aaaaa").with_orders("").after(remove(5));
    assert_eq!(cluster.etcd_risks(remove(4)), "orders behind");
}

#[test]
fn a_change_is_complete_once_all_earlier_configurations_are_retired() {
    let cluster = Cluster::new("abc");
    let (old, new) = (cluster.present(), &cluster.next(remove(3)));
    let states = [&[old][..], &[old, new], &[new], &[]];
    let complete = states.map(|unretired| is_complete(new.epoch(), unretired.iter().copied()));
    assert_eq!(complete, [false, false, true, false]);
}

#[test]
fn only_the_listed_configuration_of_a_deleted_keyspace_counts() {
    let deleted = || Cluster::new("aaaaab").with_orders("a").deleted();
    let demoted = || {
        deleted()
            .after(set_role(5, Role::Learner))
            .after(set_role(4, Role::Learner))
    };
    let join = Change::ReplaceDisk(NodeId(1));
    assert_eq!(demoted().risks(replace(1)), "");
    assert_eq!(demoted().down(1).risks_of(&join), "");
    assert_eq!(
        demoted().after(replace(4)).after(replace(5)).risks(replace(1)),
        "orders no-quorum"
    );
}

#[test]
fn a_deletion_does_not_wait_for_a_step_that_the_seal_prevents() {
    let cluster = Cluster::new("aaabc").with_orders("a").after(set_role(3, Role::Learner));
    let orders = &cluster.0.keyspaces[0];
    let row = orders.row.as_ref().expect("a keyspace");
    assert_eq!(
        check_deletion(row, &orders.configurations, cluster.present().members(), true, |_| true),
        Ok(())
    );
}

impl Cluster {
    /// Removes a node from `default`, and returns the keyspaces for which `MemberRemove` waits after `event`.
    fn awaited(self, node: u64, event: impl FnOnce(Cluster) -> Cluster) -> String {
        let removal = Removal {
            node: NodeId(node),
            disk: self.present().member(NodeId(node)).map(|member| member.incarnation),
            epoch: self.next(remove(node)).epoch(),
        };
        let cluster = event(self.after(remove(node)));
        let mut view = cluster.0.clone();
        (view.keyspaces)
            .retain(|log| removal.may_be_needed_by(log.row.as_ref().expect("a row"), cluster.present(), &[]));
        removal.awaited_keyspaces(&view).join(", ")
    }

    /// Lets the keyspace choose its next configuration, and retires the present one if `is_retired`.
    fn followed(mut self, edit: impl Fn(&mut Proposal), is_retired: bool) -> Cluster {
        let configurations = &mut self.0.keyspaces[0].configurations;
        let mut proposal = configurations[0].proposal().clone();
        edit(&mut proposal);
        let next = configurations[0].followed_by(proposal).expect("valid");
        configurations.retain(|_| !is_retired);
        configurations.push(next);
        self
    }
}

#[test]
fn a_running_voter_is_destroyed_only_after_its_keyspaces_have_retired_it() {
    let cluster = || Cluster::new("aaaab").with_orders("a");
    assert_eq!(cluster().etcd_risks(remove(4)), "");
    // After the assessment, n4 becomes the only path between the others.
    let cut = |cluster: Cluster| cluster.cut(&[[1, 2], [1, 3], [2, 3]], 1);
    assert_kills(
        &[ControlMutant::ReleaseUnawaited],
        || cluster().awaited(4, cut),
        "orders",
    );

    assert_eq!(cluster().awaited(4, |it| it), "orders");
    let abstains = |cluster: Cluster| cut(cluster).down(4);
    assert_eq!(cluster().awaited(4, abstains), "orders");
    assert_eq!(cluster().awaited(4, |it| it.followed(remove(4), false)), "orders");
    assert_eq!(cluster().awaited(4, Cluster::leaderless), "orders");
    assert_eq!(cluster().awaited(4, |it| it.followed(remove(4), true)), "");
    assert_eq!(cluster().awaited(5, Cluster::leaderless), "");
}

#[test]
fn a_removal_does_not_wait_for_a_keyspace_that_gains_nothing_from_the_node() {
    let cluster = || Cluster::new("aaabbb").with_orders("a");
    assert_eq!(cluster().awaited(3, |it| it.down(3)), "");
    assert_eq!(cluster().awaited(3, |it| it.down(3).down(2)), "orders");
    assert_eq!(cluster().awaited(3, Cluster::deleted), "");

    let replaced = || cluster().after(replace(3)).leaderless();
    assert_eq!(replaced().awaited(3, |it| it), "", "the replica was on an earlier disk");
    assert_eq!(replaced().awaited(1, |it| it), "orders");
    assert_eq!(
        replaced().after(replace(2)).awaited(1, |it| it),
        "",
        "the quorum is lost"
    );
}

#[test]
fn a_keyspace_that_cannot_follow_holds_back_only_a_learner_that_forwards() {
    let cluster = || {
        let learners = Cluster::new("aaaaa").after(set_role(4, Role::Learner));
        learners.after(set_role(5, Role::Learner)).with_orders("")
    };
    assert_eq!(cluster().awaited(5, |it| it), "orders");

    let stuck = || cluster().after(set_role(4, Role::Voter));
    assert_eq!(stuck().awaited(5, |it| it.down(4)), "");
    let cut = |mut cluster: Cluster| {
        cluster.0.failed_links = find_failed(&reports(5, &[[1, 2], [1, 3], [2, 3], [1, 4], [2, 4], [3, 4]]));
        cluster.down(4)
    };
    assert_eq!(stuck().awaited(5, cut), "orders");
}

#[test]
fn the_own_replica_shows_that_a_keyspace_has_retired_a_node() {
    let cluster = Cluster::new("aaaa").with_orders("");
    let (old, new) = (cluster.present().clone(), cluster.next(remove(4)));
    let row = cluster.0.keyspaces[0].row.as_ref().expect("a row");
    let removal = Removal {
        node: NodeId(4),
        disk: None,
        epoch: new.epoch(),
    };
    let states = [vec![], vec![old.clone()], vec![old, new.clone()], vec![new.clone()]];
    let needed = states.map(|unretired| removal.may_be_needed_by(row, &new, &unretired));
    assert_eq!(needed, [true, true, true, false]);
}
