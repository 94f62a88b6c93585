//! Gives a new development node a day of history. A directory that has kept all of its history continues to do so.

use std::fs::File;
use std::io;
use std::path::Path;

use storage::{DirectoryStatus, Store};

/// The empty file that marks a directory whose history is compacted automatically.
const MARKER_FILE: &str = "auto-compaction";

/// Returns whether the node in `dir` is new, or was new when it got automatic compaction.
pub(super) fn is_limited(dir: &Path) -> bool {
    let is_new = |status| status != DirectoryStatus::Something;
    dir.join(MARKER_FILE).exists() || Store::try_directory_status(&dir.join("data")).is_ok_and(is_new)
}

/// Records the result of [`is_limited`]. Must be called before the node creates its data.
pub(super) fn record(dir: &Path) -> io::Result<()> {
    if is_limited(dir) {
        File::create(dir.join(MARKER_FILE))?;
        File::open(dir)?.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use settings::Retention;

    use super::super::Arguments;
    use super::*;

    #[derive(Parser)]
    struct Dev {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn retention(dir: &Path, more: &[&str]) -> Retention {
        let words = ["dev", "--data-dir", dir.to_str().expect("UTF-8")];
        let dev = Dev::parse_from(words.iter().chain(more));
        dev.arguments.plan().expect("valid settings").1.compaction.keep
    }

    fn create_data(dir: &Path) {
        let part = dir.join("data");
        for name in ["journal", "state"] {
            std::fs::create_dir_all(part.join(name)).expect("created");
        }
    }

    #[test]
    fn only_a_new_directory_gets_a_day_of_history_and_it_keeps_that() {
        let day = Retention::Age(std::time::Duration::from_secs(24 * 3600));
        let (new, old) = (tempfile::tempdir().expect("made"), tempfile::tempdir().expect("made"));
        create_data(old.path());
        for (dir, wanted) in [(new.path(), day), (old.path(), Retention::Everything)] {
            assert_eq!(retention(dir, &[]), wanted);
            record(dir).expect("written");
            create_data(dir);
            assert_eq!(retention(dir, &[]), wanted);
            let chosen = retention(dir, &["--set", "compaction.mode=revisions"]);
            assert_eq!(chosen, Retention::Revisions(10_000));
        }
    }
}
