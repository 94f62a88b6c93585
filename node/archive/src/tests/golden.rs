//! Every build restores the archive in `testdata/format-1`. Never regenerate it: add an archive for each new format.

use std::path::Path;

use super::keyspace::{content, local_reader, restore, time_of};
use crate::Target;

#[test]
fn an_archive_of_format_1_is_restored() {
    let reader = local_reader(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/format-1"));
    let histories = reader.histories().unwrap();
    let names: Vec<String> = histories.iter().map(|history| history.id().to_string()).collect();
    assert_eq!(names, ["test-00000000000000c1/orders-000000000000001d"]);

    let (restored, state) = restore(&reader, Target::Latest).unwrap();
    assert_eq!(content(&state), ["c=1", "large=small", "z=9"]);
    assert_eq!(
        (
            restored.summary.slot,
            restored.summary.revision,
            restored.summary.compacted
        ),
        (13, 11, 4)
    );
    assert_eq!(state.lease_keys(9).unwrap(), ["z"]);
    assert!(state.auth().enabled && state.auth().is_root("root"));
    assert_eq!(restored.settings.home, "r2");
    assert_eq!(restored.settings.configuration.spec().to_string(), "counts 3/1");

    let state = restore(&reader, Target::Time(time_of(4))).unwrap().1;
    assert_eq!(content(&state), ["a=2", "b=1", "x=7", "y=8", "z=9"]);
}

#[test]
#[ignore = "writes the archive for a new format into a temporary directory, and prints its path"]
fn write_an_archive_of_the_current_format() {
    println!("{}", super::replay::varied_keyspace().dir.keep().display());
}
