#!/usr/bin/env python3
"""Follows the manual by copy and paste, on machines in several regions, and checks the effect of each block.

    handbook.py --synod PATH [--keep] [--debian FOLDER] [GROUP …]

A group is a script in handbook/, which runs in one shell on new machines. By default, all groups run in turn.
Each machine has its own address, loopback, processes and files, in namespaces that end with the group and reach nothing
outside. The administrator has a machine too, with `ssh` and `scp` to the others.
Unlike on real machines, a small `systemctl` replaces systemd, and confines the node as the unit does.
With --debian the machines are bare Debian with the real systemd: see booted.py.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import blocks
import booted
import machines
from blocks import GROUPS, ROOT
from machines import run
from rig import peer

HOSTS = ["10.1.0.1", "10.1.0.2", "10.2.0.1", "10.2.0.2", "10.3.0.1", "10.3.0.2", "10.3.0.3"]
DESK = "10.0.0.1"
INSIDE = "SYNOD_HANDBOOK_INSIDE"
# Pages wait for nodes to become ready, however long that takes.
GROUP_TIMEOUT_SECONDS = 1800

SSH = """#!/bin/bash
# ssh [-n] [USER@]HOST [COMMAND …]
[ "$1" != -n ] || { shift; exec </dev/null; }
host=${1##*@}; shift
pid=$(cat "$MACHINES/$host.pid") || { echo "ssh: no machine $host" >&2; exit 255; }
login=${*:-exec bash -eu}
exec nsenter --target "$pid" $NAMESPACES -- env -i --chdir=/root HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin bash -c "$login"
"""
SCP = """#!/bin/bash
# scp FILE … [USER@]HOST:PATH, or scp [USER@]HOST:FILE … PATH
set -e
words=()
for word; do
    case $word in
        -*) ;;
        *:*) host=${word%%:*}; path=${word#*:}; words+=("$MACHINES/${host##*@}/root/${path#/}") ;;
        *) words+=("$word") ;;
    esac
done
cp -rL "${words[@]}"
"""


def asleep(own: Path) -> int:
    """Starts a machine on an overlay of this machine's file system, and returns its init process."""
    root = machines.root(own)
    shutil.copy(shutil.which("etcdctl") or "etcdctl", root / "usr/bin/etcdctl")
    command = ["unshare", "--net", "--mount", "sh", "-c", f"{machines.ENTER} && exec sleep infinity", str(root)]
    sleeper = subprocess.Popen(command, stdin=subprocess.DEVNULL)
    while os.readlink(f"/proc/{sleeper.pid}/ns/net") == os.readlink("/proc/self/ns/net"):
        time.sleep(0.01)
    return sleeper.pid


def machine(folder: Path, host: str, number: int, debian: Path | None) -> None:
    """Starts a machine that is connected to the others."""
    process = str(booted.boot(folder / host, debian, f"synod-{number}") if debian else asleep(folder / host))
    (folder / f"{host}.pid").write_text(process)
    run("ip", "link", "add", f"m{number}", "type", "veth", "peer", "name", "eth0", "netns", process)
    run("ip", "link", "set", f"m{number}", "master", "lan", "up")
    inside = f"ip link set lo up && ip addr add {host}/8 dev eth0 && ip link set eth0 up"
    run("nsenter", "--target", process, "--net", "sh", "-c", inside)


def build(folder: Path, synod: str, debian: Path | None) -> None:
    """Sets up the network, the machines and the administrator's tools."""
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "lan", "type", "bridge")
    run("ip", "addr", "add", f"{DESK}/8", "dev", "lan")
    run("ip", "link", "set", "lan", "up")
    for number, host in enumerate(HOSTS):
        machine(folder, host, number, debian)
    tools = folder / "bin"
    tools.mkdir()
    for name, text in (("ssh", SSH), ("scp", SCP)):
        (tools / name).write_text(text)
        (tools / name).chmod(0o755)
    (tools / "synod").symlink_to(synod)
    (tools / "etcdctl-3.5").symlink_to(peer.find("etcdctl"))


def follow(folder: Path, group: str, namespaces: tuple[str, ...]) -> str | None:
    """Runs a group in one shell of the administrator until a command fails, and returns the fault."""
    desk = folder / "desk"
    # The pages assume a clone of the repository.
    desk.mkdir()
    for name in ("deploy", "dashboards", "docs"):
        shutil.copytree(ROOT / name, desk / name, ignore=shutil.ignore_patterns("target"))
    for name in ("CHANGELOG.md", "LICENSE", "README.md"):
        shutil.copy(ROOT / name, desk / name)
    for name in ("followed", "output"):
        (folder / name).touch()

    environment = {
        "PATH": f"{folder / 'bin'}:{os.environ['PATH']}", "HOME": str(desk), "LANG": "C.UTF-8",
        "MACHINES": str(folder), "NAMESPACES": " ".join(namespaces),
    }
    shell = ["bash", "-c", f"source deploy/test/handbook/functions.bash; source deploy/test/handbook/{group}.sh"]
    command = ["timeout", "--foreground", str(GROUP_TIMEOUT_SECONDS), *shell]
    code = subprocess.run(command, cwd=desk, env=environment, stdin=subprocess.DEVNULL, check=False).returncode
    if code:
        print(f"The last output:\n{(folder / 'output').read_text(errors='replace')}", file=sys.stderr)
        return "timed out" if code == 124 else "a command failed"

    skipped = set(map(str, blocks.followed_by(group))) - set((folder / "followed").read_text().split())
    return f"ended without running {', '.join(sorted(skipped))}" if skipped else None


def run_group(group: str, synod: str, debian: Path | None, keep: bool) -> int:
    """Call it in private namespaces."""
    folder, started = Path(tempfile.mkdtemp(prefix="synod-handbook-")), time.monotonic()
    try:
        build(folder, synod, debian)
        fault = follow(folder, group, booted.NAMESPACES if debian else ("--net", "--mount"))
        print(f"handbook, {group}: {fault or 'passed'} after {time.monotonic() - started:.0f} s", flush=True)
        return 1 if fault else 0
    finally:
        if keep:
            print(f"the machines' files are in {folder}/*/changes")
        else:
            for host in folder.glob("*/root"):
                subprocess.run(["umount", "--lazy", "--recursive", str(host)], check=False)
            shutil.rmtree(folder, ignore_errors=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=lambda path: str(Path(path).resolve()))
    parser.add_argument("--keep", action="store_true", help="leave the files of the machines, and say where")
    parser.add_argument("--debian", type=lambda path: Path(path).resolve(), help="the files of a bare Debian")
    parser.add_argument("groups", nargs="*", metavar="GROUP", default=list(GROUPS), help=", ".join(GROUPS))
    arguments = parser.parse_args()
    if unknown := set(arguments.groups) - set(GROUPS):
        parser.error(f"there is no group {', '.join(unknown)}")
    if INSIDE in os.environ:
        return run_group(os.environ[INSIDE], arguments.synod, arguments.debian, arguments.keep)

    alone = machines.ALONE if os.geteuid() == 0 else [*machines.ALONE, "--user", "--map-root-user"]
    failed = []
    for group in arguments.groups:
        environment = os.environ | {INSIDE: group}
        if subprocess.run([*alone, sys.executable, *sys.argv], env=environment, check=False).returncode:
            failed.append(group)
    print(f"handbook: {len(arguments.groups)} groups; failed: {', '.join(failed) or 'none'}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
