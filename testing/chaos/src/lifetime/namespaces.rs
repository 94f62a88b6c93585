//! Gives the drill its own network, host names and volumes, without the rights of root.

use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, ensure};

/// In the namespaces, this variable names the mount namespace of the caller.
const OUTER_NAMESPACE: &str = "CHAOS_OUTER_NAMESPACE";
const MAX_HOSTS: u16 = 1000;

/// Runs this process again in new user, mount and network namespaces. Returns only there, or with an error.
pub(crate) fn enter_namespaces() -> anyhow::Result<()> {
    let own = fs::read_link("/proc/self/ns/mnt").context("--lifetime needs the namespaces of Linux")?;
    if let Some(outer) = env::var_os(OUTER_NAMESPACE) {
        ensure!(own != outer, "unshare has not created a mount namespace");
        return run(Command::new("ip").args(["link", "set", "lo", "up"]));
    }
    let error = Command::new("unshare")
        .args(["--user", "--map-root-user", "--mount", "--net", "--"])
        .arg(env::current_exe()?)
        .args(env::args_os().skip(1))
        .env(OUTER_NAMESPACE, own)
        .exec();
    Err(error).context("cannot run unshare")
}

/// A machine's name and address.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Host(pub(super) u16);

impl Host {
    pub(super) fn name(self) -> String {
        format!("host-{}.machines.test", self.0)
    }

    pub(super) fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(127, 1, (self.0 / 100) as u8, (self.0 % 100) as u8 + 1)
    }
}

/// Makes the names of all hosts resolve.
pub(super) fn mount_hosts(directory: &Path) -> anyhow::Result<()> {
    let lines = (1..=MAX_HOSTS).map(|host| format!("{} {}\n", Host(host).address(), Host(host).name()));
    let file = directory.join("hosts");
    fs::write(&file, format!("127.0.0.1 localhost\n{}", String::from_iter(lines)))?;
    run(Command::new("mount").arg("--bind").arg(file).arg("/etc/hosts"))
}

/// Mounts an empty volume, or with `remount` changes the size of one.
pub(super) fn mount_volume(path: &Path, bytes: u64, remount: bool) -> anyhow::Result<()> {
    fs::create_dir_all(path)?;
    let options = format!("{}size={bytes}", if remount { "remount," } else { "" });
    run(Command::new("mount")
        .args(["-t", "tmpfs", "-o", &options, "volume"])
        .arg(path))
}

pub(super) fn unmount_volume(path: &Path) -> anyhow::Result<()> {
    run(Command::new("umount").arg("--lazy").arg(path))
}

/// Returns the bytes in use on a volume.
pub(super) fn used_bytes(path: &Path) -> anyhow::Result<u64> {
    let output = Command::new("df").args(["--output=used", "-B1"]).arg(path).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let number = text.split_whitespace().last().and_then(|word| word.parse().ok());
    number.with_context(|| format!("unexpected output of df: {output:?}"))
}

/// Runs a program that must succeed.
pub(super) fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} has failed: {error}");
    Ok(())
}
