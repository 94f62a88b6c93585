//! C12: when one I/O call fails, a backup file is either complete or absent.

use io_faults::{fail_sampled_calls, with_injector};

use super::*;

/// Checks the conversion of the file `from`, which is `etcd.db` or `synod.snap`.
fn check_conversion(from: &str, options: ConvertOptions) {
    let template = tempfile::tempdir().expect("a directory");
    let at = |name| template.path().join(name);
    let row = |number: u8| {
        (
            (vec![b'k', number], i64::from(number) + 2),
            Some((vec![number; 500], 1)),
        )
    };
    backup(&(0..100).map(row).collect(), 0, &at("etcd.db"));
    converted(&at("etcd.db"), &at("synod.snap"), TO_SYNOD);
    converted(&at(from), &at("expected"), options);
    let expected = fs::read(at("expected")).expect("the output");
    fail_sampled_calls(template.path(), |trial| {
        let (from, into) = (trial.dir().join(from), trial.dir().join("output"));
        let summary = trial.inject(|| convert(&from, &into, options, &mut Vec::new(), &mut |_, _, _| {}));
        if summary.is_some() || into.exists() {
            assert!(fs::read(&into).expect("the output") == expected, "wrong output");
        }
    });
    fail_sampled_calls(template.path(), |trial| {
        let (from, existing) = (trial.dir().join(from), trial.dir().join("expected"));
        let converted =
            trial.inject(|| Ok::<_, ()>(convert(&from, &existing, options, &mut Vec::new(), &mut |_, _, _| {})));
        assert!(matches!(converted, Some(Err(_))), "an existing backup was replaced");
    });
}

#[test]
fn a_converted_etcd_backup_is_complete() {
    with_injector(|| check_conversion("etcd.db", TO_SYNOD));
}

#[test]
fn a_backup_for_etcd_is_complete() {
    with_injector(|| check_conversion("synod.snap", TO_ETCD));
}
