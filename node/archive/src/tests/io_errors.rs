//! C12: when one I/O call fails, in the archive's directory or in the temporary state, a restore is complete or fails.

use std::path::Path;

use io_faults::{fail_every_call, fail_sampled_calls, with_injector};

use super::keyspace::{history_id, local_reader};
use crate::{History, Target};

#[test]
fn a_listing_omits_no_segment() {
    with_injector(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        fail_every_call(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/format-1"),
            |trial| {
                let (reader, directory) = (local_reader(&trial.dir()), format!("{}/log", history_id()));
                let listed = trial.inject(|| runtime.block_on(reader.bucket().list(&directory, "", |_| Some(()))));
                assert!(listed.is_none_or(|segments| segments.len() == 4));
            },
        );
    });
}

#[test]
fn a_restore_reaches_the_newest_revision() {
    with_injector(|| {
        let mut without_fault = None;
        fail_sampled_calls(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata"), |trial| {
            let (reader, file) = (
                local_reader(&trial.dir().join("format-1")),
                trial.dir().join("restored.snap"),
            );
            let history = History::new(reader.bucket().clone(), history_id());
            let restored = trial.inject(|| reader.restore(&history, Target::Latest, &file, &mut |_| {}));
            if restored.is_some() || file.exists() {
                let summary = backup::inspect(&file).unwrap();
                assert_eq!(summary.revision, 11);
                assert_eq!(*without_fault.get_or_insert(summary.clone()), summary);
            }
        });
    });
}
