//! A disk for tests that loses unsynced data in a crash, and fails on command.
//!
//! Killing a process does not lose its unsynced writes, because the kernel still has them. This file system therefore
//! keeps its data in the memory of a separate process, which survives the process under test, and records for every
//! byte and every directory entry whether it was synced. The command `forget` drops all or part of the unsynced data,
//! as a real disk would in a power failure. Other commands make operations fail, slow down or falsely report success
//! (see `--help`).
//!
//! | module | content |
//! |---|---|
//! | `file`, `names` | file contents and directory entries, each with an undo log of unsynced changes |
//! | `disk` | the whole disk: its files, its capacity, and crashes |
//! | `faults` | the rules that inject faults |
//! | `commands` | the commands on standard input |
//! | `mount` | the FUSE interface, which handles the kernel's requests |
//!
//! Permission checks are not modelled, and the only timestamp is that of the last change. Mounting requires Linux and
//! root.

mod commands;
mod disk;
mod faults;
mod file;
mod mount;
mod names;
mod random;

use std::io::{BufRead, Write, stdin, stdout};
use std::process::ExitCode;

use fuser::{Config, MountOption, Session};

use disk::Disk;
use mount::{FuseFileSystem, SharedDisk};

/// Default capacity.
const DEFAULT_CAPACITY: u64 = 16 << 30;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (directory, space) = match arguments.as_slice() {
        [directory] if !directory.starts_with('-') => (directory, Some(DEFAULT_CAPACITY)),
        [directory, space] => (directory, space.parse().ok()),
        _ => {
            println!("{}", commands::HELP);
            return ExitCode::from(2);
        }
    };
    let Some(space) = space else {
        eprintln!("faulty-disk: the capacity must be a number of bytes");
        return ExitCode::from(2);
    };
    match serve(directory, SharedDisk::new(Disk::new(space))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("faulty-disk: {directory}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(directory: &str, shared: SharedDisk) -> std::io::Result<()> {
    let mut config = Config::default();
    config.mount_options = vec![
        MountOption::FSName("faulty-disk".to_owned()),
        MountOption::NoAtime,
        MountOption::RW,
    ];
    config.n_threads = Some(2);
    let session = Session::new(FuseFileSystem(shared.clone()), directory, &config)?.spawn()?;
    let mut out = stdout();
    writeln!(out, "ready")?;
    out.flush()?;
    for line in stdin().lock().lines() {
        let answer = commands::handle_command(&line?, &mut shared.lock());
        shared.wake();
        writeln!(out, "{answer}")?;
        out.flush()?;
    }
    shared.lock().faults.heal();
    shared.wake();
    session
        .umount_and_join()
        .map_err(|error| std::io::Error::new(error.kind(), format!("when unmounting: {error}")))
}
