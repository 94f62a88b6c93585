//! The parts of the fuzz targets that need only public interfaces. The other parts are in the `fuzz` modules of `api`,
//! `backup` and `transport`.

pub mod expression;
pub mod message;

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;

/// Adds seed inputs to the target's corpus directory.
///
/// # Panics
/// If there are none, or if they cannot be written.
pub fn add_seeds(target: &str, seeds: Vec<Vec<u8>>) {
    assert!(!seeds.is_empty(), "{target} has no seeds");
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    fs::create_dir_all(&corpus).expect("the corpus is writable");
    for seed in seeds {
        let mut hasher = DefaultHasher::new();
        seed.hash(&mut hasher);
        fs::write(corpus.join(format!("seed-{:016x}", hasher.finish())), seed).expect("the corpus is writable");
    }
}

/// Returns the content of each file in a directory of the repository.
fn test_files(directory: &str) -> Vec<String> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(directory);
    let entries = fs::read_dir(directory).expect("a directory of tests");
    let paths = entries.map(|entry| entry.expect("a directory entry").path());
    let files = paths.filter(|path| path.is_file());
    files
        .map(|path| fs::read_to_string(path).expect("a text file"))
        .collect()
}
