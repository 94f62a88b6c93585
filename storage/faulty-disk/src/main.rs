//! A disk for tests that loses unsynced data in a crash, and fails on command.
//!
//! After a process is killed, the kernel still has all its writes, synced or not. This file system lives in the memory
//! of a separate process, which survives the process under test, and records for every byte and every name whether it
//! was synced. The command `forget` drops all or part of the unsynced data, as a real disk would. Other commands make
//! operations fail, slow down or falsely report success (`--help`).
//!
//! | module | content |
//! |---|---|
//! | `file`, `names` | contents and names, with undo logs back to the last sync |
//! | `disk` | both together, capacity, crashes |
//! | `faults` | kinds and times of faults |
//! | `commands` | the commands on standard input |
//! | `mount` | the kernel's requests |
//!
//! Permissions and timestamps other than the last change are not modelled. Mounting requires Linux and root.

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
