//! The journal, the state machine and whole data directories, on real disks and in memory.
//!
//! All tests are in one binary, because each binary links RocksDB again.
//! `cargo test --release -p synod -p storage --test stores NAME` runs the tests with NAME in their path.

mod common;
#[path = "../../faulty-disk/client.rs"]
mod faulty_disk;
mod naive;

mod background;
mod compaction;
mod configurations;
mod crash;
mod flips;
mod inspect;
mod install;
mod journal;
mod memory;
mod power;
mod semantics;
mod snapshot;
mod store;
mod tables;
mod twin;
