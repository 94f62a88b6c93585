//! The control protocol: each command is one line, and gets a one-line response.

use std::time::Duration;

use crate::disk::{CrashMode, Disk};
use crate::faults::{FaultEffect, FaultRule, FsOp};

/// The help text.
pub(crate) const HELP: &str = "\
usage: faulty-disk DIRECTORY [BYTES]

Mounts a file system in memory on DIRECTORY, with a capacity of BYTES (16 GiB), and prints `ready`. Unmounts at the end of its
standard input, from which it reads commands, one per line; each is answered with a line that begins with `ok` or `error`.
OP is read, write, sync or name (create, rename, remove); PATH is a part of a path, or several with `*` between; TIMES is a number or `*`.

  fail OP PATH SKIP TIMES ERRNO     after SKIP matches, fail TIMES times (5 is EIO, 28 ENOSPC)
  delay OP PATH MILLISECONDS        delay each matching operation
  lie PATH                          syncing does nothing, but reports success
  cut CHANGES                       after CHANGES more changes the power fails: everything fails
  heal                              remove all faults and delays, and restore power
  forget all                        drops all data that was not synced (the processes must have exited)
  forget tail SEED                  … but some first writes of each file stay, the next may be torn
  forget scattered SEED             … but any pages may stay, as on a system that writes them in any order
  space BYTES                       set the capacity
  flip PATH OFFSET BIT              flip one bit of a file
  count                             changes so far, faults so far, bytes used, whether the power is cut";

/// Executes one command line, and returns the response.
pub(crate) fn handle_command(line: &str, disk: &mut Disk) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    execute(&words, disk).unwrap_or_else(|| format!("error: \"{line}\" is not a valid command"))
}

fn execute(words: &[&str], disk: &mut Disk) -> Option<String> {
    let number = |text: &str| text.parse::<u64>().ok();
    let often = |text: &str| if text == "*" { Some(u64::MAX) } else { text.parse().ok() };
    let path = |text: &str| if text == "*" { String::new() } else { text.to_owned() };
    match words {
        ["fail", op, part, skip, times, errno] => disk.faults.add(FaultRule {
            op: FsOp::named(op)?,
            path: path(part),
            skip: number(skip)?,
            times: often(times)?,
            effect: FaultEffect::Fail(errno.parse().ok()?),
        }),
        ["delay", op, part, milliseconds] => disk.faults.add(FaultRule {
            op: FsOp::named(op)?,
            path: path(part),
            skip: 0,
            times: u64::MAX,
            effect: FaultEffect::Delay(Duration::from_millis(number(milliseconds)?)),
        }),
        ["lie", part] => disk.faults.add(FaultRule {
            op: FsOp::Sync,
            path: path(part),
            skip: 0,
            times: u64::MAX,
            effect: FaultEffect::Lie,
        }),
        ["cut", changes] => disk.faults.cut_after(number(changes)?),
        ["heal"] => disk.faults.heal(),
        ["space", bytes] => disk.set_space(number(bytes)?),
        ["flip", path, offset, bit] => {
            if !disk.flip(path, offset.parse().ok()?, bit.parse().ok()?) {
                return Some(format!("error: {path} has no byte {offset}"));
            }
        }
        ["forget", "all"] => return Some(forget(disk, CrashMode::Everything)),
        ["forget", "tail", seed] => return Some(forget(disk, CrashMode::Tail(number(seed)?))),
        ["forget", "scattered", seed] => return Some(forget(disk, CrashMode::Scattered(number(seed)?))),
        ["count"] => {
            let (faults, used) = (&disk.faults, disk.used());
            let (changes, struck, cut) = (faults.changes, faults.struck, u8::from(faults.is_cut()));
            return Some(format!("ok changes={changes} struck={struck} used={used} cut={cut}"));
        }
        _ => return None,
    }
    Some("ok".to_owned())
}

fn forget(disk: &mut Disk, crash: CrashMode) -> String {
    let losses = disk.forget(crash);
    let (writes, bytes, torn, names) = (losses.writes, losses.bytes, losses.torn, losses.names);
    format!("ok writes={writes} bytes={bytes} torn={torn} names={names}")
}
