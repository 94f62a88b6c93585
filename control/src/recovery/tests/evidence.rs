//! Tests of R19.

use paxos::{ConfigChange, DiskWatermark};

use super::*;

const LOSS: KeyspaceVerdict = PossibleLoss { after_revision: 7 };

impl Survivors {
    fn with_empty_disk(mut self, node: u64) -> Survivors {
        let replica = self.replica(node, DEFAULT);
        let genesis = replica.configurations.newest();
        *replica = ReplicaSummary::new(
            replica.member,
            genesis,
            RecoveredState::default(),
            LogReferences::default(),
        );
        self
    }

    fn verdict(&mut self, log: usize) -> KeyspaceVerdict {
        self.recover().unwrap().keyspaces[log].verdict
    }
}

#[test]
fn an_empty_disk_supports_no_verdict_and_is_no_copy() {
    let mut survivors = Survivors::new("majority").with_empty_disk(2);
    assert_eq!(survivors.verdict(0), LOSS);
    assert_eq!(survivors.with_empty_disk(1).recover(), Err(RecoveryError::NoDefault));
    let two_of_three = Survivors::new("majority").with_log(DEFAULT, "majority", &[1, 2, 3]);
    assert_eq!(two_of_three.with_empty_disk(2).verdict(0), LOSS);
}

#[test]
fn an_outdated_disk_supports_no_verdict() {
    let mut survivors = Survivors::new("majority");
    let (member, own) = survivors.replica(2, DEFAULT).watermarks[0];
    let remembered = DiskWatermark {
        chosen: Slot(11),
        ..own
    };
    survivors.replica(1, DEFAULT).watermarks.push((member, remembered));
    assert_eq!(survivors.verdict(0), LOSS);
}

#[test]
fn the_writes_of_an_unfinished_attempt_do_not_turn_an_empty_disk_into_evidence() {
    // Every commit needs all nodes, so one disk proves that nothing is lost.
    let first = Survivors::new("counts 1/4").with_empty_disk(2).recover().unwrap();
    assert_eq!(first.keyspaces[0].verdict, NoLoss);
    let mut repeated = Survivors::new("counts 1/4");
    repeated.reports.remove(&NodeId(1));
    (repeated.order.lost, repeated.order.survivors) = (nodes(&[1, 3, 4]), nodes(&[2]));
    repeated.report(2).record = first.record;
    assert_eq!(repeated.verdict(0), LOSS);
}

#[test]
fn a_node_that_an_unknown_recovery_has_fenced_shows_that_the_survivors_are_excluded() {
    let known = Some(record(&[4, 5], Finished, &[1, 2]));
    for (own, id, is_refused) in [
        (&None, None, true),
        (&None, Some(5), true),
        (&known, Some(6), true),
        (&known, Some(4), false),
        (&known, None, false),
    ] {
        let mut survivors = Survivors::new("majority");
        survivors
            .reports
            .values_mut()
            .for_each(|report| report.record.clone_from(own));
        survivors.report(1).fenced.insert(NodeId(3), id);
        let refusal = RecoveryError::SurvivorsExcluded("node 3 (n3)".to_owned());
        assert_eq!(survivors.recover().err(), is_refused.then_some(refusal));
    }
}

#[test]
fn a_log_that_only_looked_broken_while_it_ran_is_not_recovered() {
    let working = || Survivors::new("majority").with_log(DEFAULT, "majority", &[1, 2, 3]);
    let mut running = working();
    let (member, own) = running.replica(2, DEFAULT).watermarks[0];
    let later = DiskWatermark {
        chosen: Slot(11),
        ..own
    };
    running.replica(1, DEFAULT).watermarks.push((member, later));
    let mut coordinator = Coordinator::new(running.order.clone());
    let requests =
        [BTreeMap::new(), running.reports, working().reports].map(|reports| match coordinator.advance(&reports) {
            Ok(Step::Send(mut requests)) => requests.remove(&NodeId(1)).unwrap(),
            other => panic!("{other:?}"),
        });
    assert_eq!(
        requests[1..],
        [Request::Seal(ATTEMPT, [DEFAULT].into()), Request::Unseal(ATTEMPT)]
    );
}

#[test]
fn a_vote_for_a_change_to_the_lost_nodes_affects_the_log() {
    for is_leading in [false, true] {
        let mut survivors = Survivors::new("majority").with_log(1, "majority", &[1, 2, 3]);
        survivors.replica(2, 1).is_leading = is_leading;
        assert_eq!(survivors.verdict(1), Unaffected);
        let next = Proposal {
            epoch: Epoch(2),
            ..configuration("majority", &[2, 3, 4]).proposal().clone()
        };
        let change = ConfigChange {
            id: RecoveryCommand::id(1),
            configuration: Configuration::new(next).unwrap(),
        };
        survivors
            .replica(2, 1)
            .add_entry(Slot(11), &vote(Value::Reconfigure(Box::new(change))));
        assert_eq!(survivors.verdict(1), NoLoss);
        // The window is full, so the lost nodes may have committed under the new configuration.
        for slot in 12..15 {
            survivors.replica(2, 1).add_entry(Slot(slot), &vote(Value::Noop));
        }
        assert_eq!(survivors.verdict(1), LOSS);
    }
}

#[test]
fn only_disks_from_the_same_side_of_every_recovery_are_merged() {
    let (first, second) = (record(&[5], Finished, &[1, 2]), record(&[5, 6], Finished, &[1]));
    let rival = record(&[9], Finished, &[3, 4]);
    let [first, second, rival] = [&first, &second, &rival].map(Some);
    let disk = |node, record, fenced_by| DiskRecord {
        node: NodeId(node),
        record,
        fenced_by,
    };
    let mixed = Err(MixedLineageError {
        included: 1,
        excluded: 0,
    });
    let (survivor, unaware, fenced) = (disk(2, first, None), disk(3, None, None), disk(4, None, first));
    for (disks, expected) in [
        ([disk(1, first, None), survivor], Ok(Lineage::Current(first))),
        ([unaware, fenced], Ok(Lineage::Excluded)),
        // Node 3 has rejoined after the first recovery.
        ([disk(3, first, second), survivor], Ok(Lineage::Excluded)),
        ([unaware, survivor], mixed),
        ([fenced, survivor], mixed),
        ([disk(3, rival, None), survivor], mixed),
        ([survivor, disk(1, second, None)], mixed),
        ([disk(3, None, second), disk(2, first, second)], mixed),
        ([fenced, disk(2, None, second)], mixed),
    ] {
        assert_eq!(Lineage::of(&disks), expected, "{disks:?}");
    }
}
