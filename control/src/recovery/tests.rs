//! Tests of what the simulator, with its single log, does not reach.

mod abandonment;
mod attempts;
mod evidence;
mod proof;
mod rejoin;
mod space;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use paxos::{
    Ballot, Batch, Command, CommandId, Configurations, JournalEntry, MemberId, Record, RecoveredState, Slot, Value,
};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};
use serde::Serialize;
use serde::de::DeserializeOwned;
use storage::machine::{LogCommand, LogReferences, PlacementRule, RecoveryCommand};

use super::KeyspaceVerdict::{NoLoss, NoReplica, PossibleLoss, Unaffected};
use super::RecoveryPhase::{Finished, Installing};
use super::*;

/// The ID of each log is the number of its keyspace.
const DEFAULT: u64 = 0;
const ATTEMPT: u64 = u64::MAX;
/// Two of four nodes commit.
const SMALL_PHASE_2: &str = "counts 3/2";

fn nodes(numbers: &[u64]) -> BTreeSet<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

fn configuration(system: &str, numbers: &[u64]) -> Configuration {
    let members = numbers.iter().map(|node| Member {
        node: NodeId(*node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: "r".to_owned(),
        zone: format!("z{node}"),
        address: format!("127.0.0.1:700{node}"),
        client_url: String::new(),
        role: Role::Voter,
    });
    Configuration::new(Proposal {
        epoch: Epoch(1),
        alpha: 4,
        system: system.parse().unwrap(),
        members: members.collect(),
    })
    .unwrap()
}

fn label(number: u64) -> KeyspaceLabel {
    KeyspaceLabel {
        name: format!("k{number}"),
        number,
    }
}

fn record(generation: &[u64], phase: RecoveryPhase, survivors: &[u64]) -> RecoveryRecord {
    let lost = (1..=4).filter(|node| !survivors.contains(node)).map(|node| LostNode {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
    });
    RecoveryRecord {
        cluster_id: DEFAULT,
        generation: generation.to_vec(),
        lossy: Vec::new(),
        phase,
        survivors: nodes(survivors),
        lost: lost.collect(),
        logs: BTreeMap::new(),
        earlier_survivors: BTreeMap::new(),
        earlier_fenced: BTreeMap::new(),
        sealed_watermarks: BTreeMap::new(),
        confirmations: Confirmations::default(),
        progress: RejoinProgress::default(),
    }
}

fn vote(value: Value) -> JournalEntry {
    let ballot = Ballot {
        round: 1,
        leader: NodeId(3),
    };
    JournalEntry::Voted(ballot, value)
}

fn assert_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    assert_eq!(
        serde_json::from_slice::<T>(&serde_json::to_vec(value).unwrap()).unwrap(),
        *value
    );
}

/// Nodes 1 and 2 of four. All replicas have applied slot 10, at revision 7.
struct Survivors {
    order: RecoveryOrder,
    reports: BTreeMap<NodeId, NodeReport>,
    sent: Vec<Request>,
}

impl Survivors {
    fn new(system: &str) -> Survivors {
        let order = RecoveryOrder {
            cluster_id: DEFAULT,
            attempt: ATTEMPT,
            lost: nodes(&[3, 4]),
            survivors: nodes(&[1, 2]),
            accept: vec![RecoveryRisk::LostWrites, RecoveryRisk::NoQuorum],
            is_dry_run: false,
        };
        let reports = [1, 2]
            .map(|node| (NodeId(node), NodeReport::new(None, BTreeMap::new())))
            .into();
        Survivors {
            order,
            reports,
            sent: Vec::new(),
        }
        .with_log(DEFAULT, system, &[1, 2, 3, 4])
    }

    fn with_log(mut self, log: u64, system: &str, members: &[u64]) -> Survivors {
        let genesis = configuration(system, members);
        for (node, report) in &mut self.reports {
            report.catalogue.insert(log, label(log));
            let Some(member) = genesis.member(*node) else { continue };
            let disk = RecoveredState {
                chosen: Slot(10),
                recorded: Slot(10),
                applied: Slot(10),
                ..RecoveredState::default()
            };
            let mut replica = ReplicaSummary::new(MemberId::of(member), &genesis, disk, LogReferences::default());
            (replica.keyspace, replica.revision) = (label(log), 7);
            replica.home = Some(String::new());
            report.replicas.insert(log, replica);
        }
        self
    }

    fn report(&mut self, node: u64) -> &mut NodeReport {
        self.reports.get_mut(&NodeId(node)).unwrap()
    }

    fn replica(&mut self, node: u64, log: u64) -> &mut ReplicaSummary {
        self.report(node).replicas.get_mut(&log).unwrap()
    }

    /// Runs an attempt, and checks that all of its reports and requests survive JSON.
    fn recover(&mut self) -> Result<RecoveryOutcome, RecoveryError> {
        assert_round_trip(&self.reports);
        let mut coordinator = Coordinator::new(self.order.clone());
        loop {
            match coordinator.advance(&self.reports)? {
                Step::Send(requests) => self.sent.extend(requests.into_values().inspect(assert_round_trip)),
                Step::Wait(_) => {}
                Step::Done(outcome) => return Ok(*outcome),
            }
        }
    }
}

fn new_entries(log: &KeyspaceOutcome) -> Vec<(Slot, Value)> {
    let entry = |record| match record {
        Record::Learned { slot, value } => Some((slot, value)),
        _ => None,
    };
    log.installations[0]
        .1
        .final_records()
        .into_iter()
        .filter_map(entry)
        .collect()
}

fn varied_logs() -> Survivors {
    Survivors::new("majority")
        .with_log(1, "majority", &[1, 2, 3])
        .with_log(2, "majority", &[2, 3, 4])
        .with_log(3, "majority", &[3, 4])
}

#[test]
fn each_log_has_its_own_verdict_and_only_broken_ones_stop() {
    let mut survivors = varied_logs().with_log(4, SMALL_PHASE_2, &[1, 2, 3, 4]);
    survivors.replica(2, 4).is_leading = true;
    let outcome = survivors.recover().unwrap();
    let verdicts = Vec::from_iter(outcome.keyspaces.iter().map(|log| log.verdict));
    assert_eq!(
        verdicts,
        [
            NoLoss,
            Unaffected,
            PossibleLoss { after_revision: 7 },
            NoReplica,
            Unaffected
        ]
    );
    assert_eq!(outcome.keyspaces[4].demoting_leader, Some(NodeId(2)));
    assert!(survivors.sent.contains(&Request::Seal(ATTEMPT, [DEFAULT, 2].into())));
    let restarted = Participant::new(outcome.record);
    assert_eq!(
        Vec::from_iter((0..5).filter(|log| restarted.is_sealed(*log))),
        [DEFAULT, 2]
    );
}

#[test]
fn a_dry_run_and_a_refused_attempt_only_survey() {
    let mut survivors = varied_logs();
    let risks = std::mem::replace(&mut survivors.order.accept, vec![RecoveryRisk::LostWrites]);
    assert_eq!(survivors.recover(), Err(RecoveryError::UnacceptedRisks(risks.clone())));
    survivors.order.is_dry_run = true;
    assert_eq!(survivors.recover().unwrap().risks, risks);
    survivors.order.lost = nodes(&[3]);
    assert_eq!(
        survivors.recover(),
        Err(RecoveryError::UnknownMember("node 4 (n4)".to_owned()))
    );
    assert!(
        survivors
            .sent
            .iter()
            .all(|request| matches!(request, Request::Survey(_)))
    );
}

#[test]
fn epochs_and_placements_pass_those_that_other_logs_have_recorded() {
    let mut survivors = Survivors::new(SMALL_PHASE_2).with_log(1, SMALL_PHASE_2, &[1, 2, 3, 4]);
    // H7: this is the ID of the archive's history, not an epoch.
    survivors.replica(1, DEFAULT).references.followed = 99;
    survivors.replica(2, DEFAULT).references.epochs.insert(1, 3);
    survivors.replica(2, 1).references.followed = 5;
    survivors.replica(1, 1).references.placement = Some((8, PlacementRule::default()));
    survivors.replica(2, 1).references.placement = Some((6, PlacementRule::default()));
    let outcome = survivors.recover().unwrap();
    let adopted = BTreeMap::from([(1, (8, PlacementRule::default()))]);
    for (log, epoch, placements) in [(0, 6, adopted), (1, 4, BTreeMap::new())] {
        let (entries, mut commands) = (new_entries(&outcome.keyspaces[log]), Vec::new());
        let mut known = Configurations::new(configuration(SMALL_PHASE_2, &[1, 2, 3, 4]));
        for (slot, value) in &entries {
            match value {
                Value::Reconfigure(change) => _ = known.apply_change(*slot, change).unwrap(),
                Value::Commands(batch) => commands.extend(batch.iter().map(|it| LogCommand::decode(&it.payload))),
                Value::Noop => {}
            }
        }
        assert_eq!(known.newest().epoch(), Epoch(epoch));
        assert_eq!(known.newest_from(), entries.last().unwrap().0.next());
        assert_eq!(
            commands,
            [Ok(LogCommand::Recovery(RecoveryCommand::PossibleLoss { placements }))]
        );
    }
}

#[test]
fn votes_are_copied_up_to_the_first_empty_slot_and_reported_without_their_data() {
    let mut survivors = Survivors::new("majority");
    let id = CommandId {
        origin: NodeId(3),
        boot: 1,
        sequence: 1,
    };
    let value = Value::Commands(Batch::pack(&[Command {
        id,
        payload: vec![7; 1000].into(),
    }]));
    let vote = vote(value);
    for slot in [11, 14] {
        survivors.replica(2, DEFAULT).add_entry(Slot(slot), &vote);
    }
    assert!(survivors.replica(2, DEFAULT).entries[&Slot(11)].value().size() < 100);
    let log = &survivors.recover().unwrap().keyspaces[0];
    assert_eq!(
        log.installations[0].1.sources,
        [SlotSource {
            node: NodeId(2),
            from: Slot(11),
            to: Slot(11)
        }]
    );
    assert!(new_entries(log).contains(&(Slot(14), Value::Noop)));
}

#[test]
fn a_trimmed_journal_without_a_state_needs_a_state_that_reaches_it() {
    let recover = |log, applied, trimmed| {
        let mut survivors = Survivors::new("majority").with_log(1, "majority", &[1, 2, 3, 4]);
        let ahead = survivors.replica(2, log);
        (ahead.applied, ahead.trimmed, ahead.chosen) = (Slot(applied), Slot(trimmed), Slot(30));
        survivors
            .recover()
            .map(|mut outcome| outcome.keyspaces.remove(log as usize))
    };
    let copied = SlotSource {
        node: NodeId(2),
        from: Slot(11),
        to: Slot(30),
    };
    assert_eq!(recover(1, 0, 10).unwrap().installations[0].1.sources, [copied]);
    assert_eq!(recover(1, 11, 11).unwrap().installations[0].1.trim, Some(30));
    assert_eq!(recover(1, 0, 11).unwrap().verdict, NoReplica);
    assert_eq!(recover(DEFAULT, 0, 11), Err(RecoveryError::NoDefault));
}

#[test]
fn a_survivor_without_its_replica_counts_as_lost_and_gets_a_new_one() {
    let mut survivors = Survivors::new("majority").with_log(1, "majority", &[1, 2, 3, 4]);
    survivors.report(2).replicas.remove(&1);
    let log = &survivors.recover().unwrap().keyspaces[1];
    assert_eq!(log.verdict, PossibleLoss { after_revision: 7 });
    let member = log.configuration.as_ref().unwrap().member(NodeId(2)).unwrap();
    assert_eq!((member.role, member.incarnation), (Role::Learner, Incarnation(2)));
}

#[test]
fn a_survivor_may_have_missed_only_an_unfinished_attempt_that_includes_it() {
    let generation_after = |earlier| {
        let mut survivors = Survivors::new("majority");
        survivors.report(1).record = Some(earlier);
        survivors.recover().map(|outcome| outcome.record.unwrap().generation)
    };
    assert_eq!(
        generation_after(record(&[5], Installing, &[1, 2])),
        Ok(vec![5, ATTEMPT])
    );
    for earlier in [record(&[5], Installing, &[1]), record(&[5], Finished, &[1, 2])] {
        assert_eq!(
            generation_after(earlier),
            Err(RecoveryError::OtherGeneration(NodeId(2)))
        );
    }
}

#[test]
fn only_a_finished_record_of_a_peer_fences_or_admits_a_disk() {
    use PeerRecordEffect::{Continue, Diverged, Fenced};
    let [begun, done] = [Installing, Finished].map(|phase| record(&[5], phase, &[1, 2]));
    let later = record(&[5, 6], Finished, &[1]);
    let abandoned = record(&[7, 8], Installing, &[1, 2, 3]);
    let other_side = record(&[9], Finished, &[3, 4]);
    let mut twice = record(&[5, 6], Finished, &[4]);
    twice.earlier_survivors.insert(5, nodes(&[1, 2]));
    let forked_later = record(&[5, 7], Installing, &[1, 2]);
    // Each disk is a node, its incarnation, and whether it is empty.
    for (own, peer, disk, effect, adopts) in [
        (None, &begun, (1, 1, false), Continue, false),
        (Some(&begun), &done, (1, 1, false), Continue, true),
        (Some(&done), &begun, (1, 1, false), Continue, false),
        (Some(&later), &done, (1, 1, false), Continue, false),
        (None, &done, (1, 1, false), Fenced, false),
        (Some(&done), &later, (2, 1, false), Fenced, false),
        (None, &begun, (3, 1, false), Continue, false),
        (None, &done, (3, 1, true), Fenced, false),
        (None, &done, (3, 2, false), Fenced, false),
        (None, &done, (3, 2, true), Continue, true),
        (Some(&abandoned), &begun, (2, 1, false), Continue, false),
        (Some(&abandoned), &done, (3, 1, false), Fenced, false),
        (Some(&abandoned), &twice, (3, 1, false), Fenced, false),
        (Some(&forked_later), &twice, (1, 1, false), Diverged, false),
        (Some(&done), &abandoned, (1, 1, false), Continue, false),
        (Some(&done), &other_side, (1, 1, false), Diverged, false),
        (Some(&begun), &other_side, (1, 1, false), Diverged, false),
    ] {
        let mut participant = Participant::new(own.cloned());
        let member = MemberId {
            node: NodeId(disk.0),
            incarnation: Incarnation(disk.1),
        };
        assert_eq!(
            participant.on_peer_record(peer, member, disk.2),
            effect,
            "{disk:?} with {own:?} gets {peer:?}"
        );
        assert_eq!(participant.record(), if adopts { Some(peer) } else { own });
    }
}

#[test]
fn the_stored_record_keeps_its_format() {
    let stored = serde_json::json!({
        "cluster_id": 0, "generation": [ATTEMPT], "lossy": [ATTEMPT], "phase": "installing", "survivors": [1, 2],
        "lost": [{"node": 3, "incarnation": 1, "name": "n3"}, {"node": 4, "incarnation": 1, "name": "n4"}],
        "logs": {"0": {
            "keyspace": {"name": "k0", "number": 0},
            "verdict": {"verdict": "possible_loss", "after_revision": 7},
            "is_sealed": true,
            "system": SMALL_PHASE_2,
            "roles": [[1, "voter"], [2, "voter"], [3, "voter"], [4, "voter"]],
        }},
    });
    let mut record = Survivors::new(SMALL_PHASE_2).recover().unwrap().record.unwrap();
    let changes = serde_json::json!({
        "demoted": {"3": "voter", "4": "voter"}, "promoted": {}, "replaces_system": true, "home": "",
    });
    // Release 0.6 lacks this field.
    let sealed = std::mem::take(&mut record.sealed_watermarks);
    assert_eq!(Vec::from_iter(sealed.into_keys()), [ATTEMPT]);
    // Release 0.5 lacks these two fields.
    let log = record.logs.get_mut(&DEFAULT).unwrap();
    assert_eq!(log.changes.take(), serde_json::from_value(changes).unwrap());
    assert_eq!(std::mem::take(&mut log.epoch), 2);
    assert_eq!(serde_json::from_value::<RecoveryRecord>(stored).unwrap(), record);
}
