//! Backup files, Synod's and etcd's.

#![no_main]

libfuzzer_sys::fuzz_target!(init: synod_fuzz::add_seeds("backup", backup::fuzz::seeds()), |input: &[u8]| {
    backup::fuzz::run(input);
});
