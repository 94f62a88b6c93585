//! Tests of repeated attempts, and of the revisions of uncertain votes.

use super::*;

fn commands(sequence: u64) -> Value {
    let id = CommandId {
        origin: NodeId(3),
        boot: 1,
        sequence,
    };
    Value::Commands(Batch::pack(&[Command {
        id,
        payload: vec![7].into(),
    }]))
}

/// Node 2 has votes for a no-op in slot 11, and for commands in slots 12 and 13.
fn with_votes(system: &str) -> Survivors {
    let mut survivors = Survivors::new(system);
    for (slot, value) in [(11, Value::Noop), (12, commands(1)), (13, commands(2))] {
        survivors.replica(2, DEFAULT).add_entry(Slot(slot), &vote(value));
    }
    survivors
}

fn installation(mut survivors: Survivors) -> Installation {
    survivors
        .recover()
        .unwrap()
        .keyspaces
        .remove(0)
        .installations
        .remove(0)
        .1
}

fn after_possible_loss(mut survivors: Survivors, phase: RecoveryPhase) -> Survivors {
    let record = Survivors::new(SMALL_PHASE_2).recover().unwrap().record.unwrap();
    for report in survivors.reports.values_mut() {
        report.record = Some(RecoveryRecord {
            phase,
            ..record.clone()
        });
    }
    survivors.order.attempt = 5;
    survivors
}

#[test]
fn an_earlier_loss_is_reported_until_the_rejoin_without_another_acceptance() {
    for (phase, overall) in [
        (Finished, PossibleLoss { after_revision: 7 }),
        (RecoveryPhase::Rejoined, NoLoss),
    ] {
        let mut survivors = after_possible_loss(Survivors::new("majority"), phase);
        survivors.order.accept.clear();
        let outcome = survivors.recover().unwrap();
        let log = &outcome.keyspaces[0];
        assert_eq!((log.verdict, log.overall_verdict), (NoLoss, overall));
        assert_eq!(outcome.record.unwrap().logs[&DEFAULT].verdict, overall);
    }
}

#[test]
fn revisions_are_skipped_before_the_first_uncertain_commands() {
    let skipped = |survivors| installation(survivors).skip_revisions_at;
    assert_eq!(skipped(with_votes("majority")), None);
    assert_eq!(skipped(with_votes(SMALL_PHASE_2)), Some(12));
    assert_eq!(
        skipped(after_possible_loss(with_votes("majority"), Installing)),
        Some(12)
    );

    // A survivor of release 0.5 could not apply the command.
    let mut report = serde_json::to_value(&*with_votes(SMALL_PHASE_2).report(1)).unwrap();
    assert!(serde_json::from_value::<NodeReport>(report.clone()).is_ok());
    report.as_object_mut().unwrap().remove("command_format");
    assert!(serde_json::from_value::<NodeReport>(report).is_err());
}

#[test]
fn a_page_is_the_same_before_and_after_its_source_has_installed_it() {
    let installation = installation(with_votes(SMALL_PHASE_2));
    let copy = |from, values| {
        let records = installation.page_records(ATTEMPT, Slot(from), values);
        Vec::from_iter(records.into_iter().filter_map(|record| match record {
            Record::Learned { value, .. } => Some(value),
            _ => None,
        }))
    };
    let installed = copy(11, vec![Value::Noop, commands(1), commands(2)]);
    assert_ne!(installed[1], commands(1));
    assert_eq!(copy(11, installed.clone()), installed);
    assert_eq!(
        [copy(12, vec![commands(1)]), copy(13, vec![commands(2)])].concat(),
        installed[1..]
    );
}

#[test]
fn a_trimmed_journal_gets_the_configurations_with_its_first_page() {
    let first_page = |trimmed| {
        let mut survivors = Survivors::new("majority");
        let ahead = survivors.replica(2, DEFAULT);
        (ahead.applied, ahead.trimmed, ahead.chosen) = (Slot(30), Slot(trimmed), Slot(30));
        let known = Record::Configurations(ahead.configurations.clone());
        let records = installation(survivors).page_records(ATTEMPT, Slot(31), vec![Value::Noop]);
        records.contains(&known)
    };
    assert_eq!([0, 20].map(first_page), [false, true]);
}
