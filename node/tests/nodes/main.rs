//! Tests of real nodes: processes, sockets and disks, with Synod's and etcd's clients.
//!
//! All are in one program, because each program links RocksDB again. `cargo test --release -p synod --test nodes NAME` runs the tests
//! with NAME in their path.

#[path = "../../../storage/faulty-disk/client.rs"]
mod faulty_disk;
mod history;
mod support;

mod absence;
mod archive;
mod backup;
mod bench;
mod catch_up;
mod clients;
mod compaction;
mod crashes;
mod damage;
mod demo;
mod etcd_semantics;
mod from_etcd;
mod hand_over;
mod import_cycles;
mod join_documents;
mod keyspaces;
mod large_values;
mod leader_killed;
mod long_gone;
mod lossy_links;
mod machine;
mod old_copy;
mod operators;
mod output;
mod quota;
mod reconfiguration;
mod recover;
mod relay;
mod released;
mod restart;
mod restarted;
mod restored;
mod self_join;
mod shutdown;
mod takeover;
mod transport;
mod upgrade;
mod upkeep;
mod watches;
