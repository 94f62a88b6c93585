use super::TenantCa::{Absent, Loaded, Unusable, Waived};
use super::*;

fn report(has_replica: bool, ca: TenantCa) -> ServingReport {
    ServingReport {
        has_replica,
        ca,
        has_address: true,
        backup_error: None,
    }
}

fn may_join(own: TenantCa, reports: &[ServingReport]) -> bool {
    check_join("orders", own, reports).is_ok()
}

fn member<'a>(name: &'a str, report: &'a ServingReport) -> MoveMember<'a> {
    let report = Some(report);
    MoveMember { name, report }
}

fn move_error(from: &ServingReport, to: &ServingReport) -> Option<ServingError> {
    check_move("orders", &[member("old", from)], &[member("new", to)]).err()
}

#[test]
fn a_new_replica_needs_the_ca_that_any_replica_requires() {
    for required in [Loaded, Unusable] {
        let reports = [report(true, Absent), report(true, required)];
        for (own, is_allowed) in [(Absent, false), (Unusable, false), (Loaded, true), (Waived, true)] {
            assert_eq!(may_join(own, &reports), is_allowed, "{own:?}");
            assert_eq!(
                move_error(&reports[1], &report(false, own)).is_none(),
                is_allowed,
                "{own:?}"
            );
        }
    }
}

#[test]
fn only_a_replica_can_tell_that_there_is_no_ca() {
    assert!(!may_join(Absent, &[]));
    assert!(!may_join(Absent, &[report(false, Absent)]));
    assert!(may_join(Loaded, &[]));
    for replica in [report(true, Absent), report(true, Waived)] {
        assert!(may_join(Absent, &[replica, report(false, Unusable)]));
    }
}

#[test]
fn a_move_creates_no_replica_that_its_waiver_would_leave_closed() {
    let (loaded, waived) = (report(true, Loaded), report(false, Waived));
    let planned = [member("old", &loaded), member("new", &waived)];
    assert!(check_move("orders", &planned[..1], &planned).is_err());
    assert_eq!(check_move("orders", &planned[..1], &planned[1..]), Ok(()));
}

#[test]
fn a_move_keeps_an_address_and_a_working_backup() {
    let complete = report(true, Absent);
    let (mut no_address, mut no_backup) = (complete.clone(), complete.clone());
    no_address.has_address = false;
    no_backup.backup_error = Some("access denied".to_owned());
    assert!(matches!(
        move_error(&complete, &no_address),
        Some(ServingError::NoAddress(_))
    ));
    assert!(matches!(
        move_error(&complete, &no_backup),
        Some(ServingError::NoBackupAccess { .. })
    ));
    for unchanged in [&complete, &no_address, &no_backup] {
        assert_eq!(move_error(unchanged, unchanged), None);
    }
    let both = [member("old", &complete), member("new", &no_address)];
    assert_eq!(check_move("orders", &both[..1], &both), Ok(()));
    assert!(check_move("orders", &both, &both[1..]).is_err());
}

#[test]
fn a_node_that_is_down_does_not_prevent_a_move() {
    let (replica, name) = (report(true, Loaded), "down");
    let (up, down) = ([member("up", &replica)], [MoveMember { name, report: None }]);
    assert_eq!(check_move("orders", &up, &down), Ok(()));
    assert_eq!(check_move("orders", &down, &up), Ok(()));
}

#[test]
fn each_mutant_opens_a_keyspace() {
    for (mutant, report) in [
        (ControlMutant::TenantCaDropped, report(true, Loaded)),
        (ControlMutant::SilenceMeansNoCa, report(false, Absent)),
    ] {
        let reports = [report];
        for enabled in [Some(mutant), None] {
            crate::mutant::set(enabled);
            assert_eq!(may_join(Absent, &reports), enabled.is_some());
        }
    }
}
