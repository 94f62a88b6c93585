#!/usr/bin/env python3
"""Follows the manuals by copy and paste: every block marked ```sh, on five machines in three regions.

    handbook.py --synod PATH [--keep] [--debian FOLDER] [PAGE … | --script FILE [ARGUMENT …]]

The machines are those of deploy/synod.toml, each with its own address, loopback, processes and files, in namespaces that end with this
program and reach nothing outside. The administrator has a machine too, with `ssh` and `scp` to the others.
Unlike on real machines, a small `systemctl` replaces systemd, and confines the node as the unit does.
With --debian the machines are bare Debian with the real systemd: see booted.py. With --script the operator runs that file, such as day.sh.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path

import booted
import machines
from machines import run

ROOT = Path(__file__).resolve().parent.parent.parent
# Each page continues with the cluster that the previous page left.
TASKS = ["operating/backup", "operating/restore", "operating/status", "operating/restarts"]
TASKS += ["outages/troubleshooting", "outages/full-disk", "operating/change-quorums"]
TASKS += ["operating/add-node", "operating/replace-node", "operating/remove-node"]
TASKS += ["operating/security", "operating/certificates"]
PAGES = ["docs/install/machines.md", *(f"docs/{task}.md" for task in TASKS)]
DESK = "10.0.0.1"
INSIDE = "SYNOD_HANDBOOK_INSIDE"
# The timeout of the whole run, in seconds. Pages wait for nodes to become ready, however long that takes.
PATIENCE = 900

# The checks after a page, for what its commands do not show.
REJECTED = "if {} etcdctl put intruder here; then false; fi; etcdctl get hello"
CHECKS = {
    "docs/install/machines.md": REJECTED.format("env -u ETCDCTL_CERT -u ETCDCTL_KEY"),
    "docs/operating/certificates.md": REJECTED.format(
        "ETCDCTL_CERT=example/ca/client-billing.pem ETCDCTL_KEY=example/ca/client-billing.key"
    ),
}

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


def blocks(page: str) -> Iterator[tuple[int, str]]:
    """The blocks to paste: the line of each, and its commands."""
    text = (ROOT / page).read_text()
    for found in re.finditer(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
        yield text.count("\n", 0, found.start()) + 2, found[1]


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
    members = tomllib.loads((ROOT / "deploy" / "synod.toml").read_text())["member"]
    hosts = [str(member["address"]).rsplit(":", 1)[0] for member in members]
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "lan", "type", "bridge")
    run("ip", "addr", "add", f"{DESK}/8", "dev", "lan")
    run("ip", "link", "set", "lan", "up")
    # Two more machines: one to add a node, and one to replace it.
    for number, host in enumerate([*hosts, "10.3.0.2", "10.3.0.3"]):
        machine(folder, host, number, debian)
    tools = folder / "bin"
    tools.mkdir()
    for name, text in (("ssh", SSH), ("scp", SCP)):
        (tools / name).write_text(text)
        (tools / name).chmod(0o755)
    (tools / "synod").symlink_to(synod)


def pasted(pages: list[str]) -> list[str]:
    """The commands of every block, one after the other."""
    lines = []
    for page in pages:
        for line, commands in blocks(page):
            lines.append(f"echo; echo '=== {page}, line {line}' >&2; place='{page}, line {line}'")
            lines.append(commands)
        if page in CHECKS:
            lines.append(f"place='the check after {page}'; {CHECKS[page]}")
    return lines


def follow(folder: Path, commands: list[str], namespaces: tuple[str, ...]) -> int:
    """Runs the commands in one shell of the administrator until one fails, and returns the exit code."""
    desk = folder / "desk"
    # The pages assume a clone of the repository.
    desk.mkdir()
    for name in ("deploy", "dashboards", "docs"):
        shutil.copytree(ROOT / name, desk / name)
    for name in ("CHANGELOG.md", "LICENSE"):
        shutil.copy(ROOT / name, desk / name)
    script = folder / "pasted.sh"
    trap = """trap 'echo "FAILED (${place:-}): $BASH_COMMAND" >&2' ERR"""
    script.write_text("\n".join([trap, "set -Eeu", f"cd {desk}", *commands]) + "\n")
    environment = {"PATH": f"{folder / 'bin'}:{os.environ['PATH']}", "HOME": str(desk), "MACHINES": str(folder), "LANG": "C.UTF-8", "NAMESPACES": " ".join(namespaces)}
    done = subprocess.run(["bash", str(script)], env=environment, stdin=subprocess.DEVNULL, check=False)
    print(f"handbooks: {'a command failed' if done.returncode else '0 faults'}")
    return done.returncode


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=lambda path: str(Path(path).resolve()))
    parser.add_argument("--keep", action="store_true", help="leave the files of the machines, and say where")
    parser.add_argument("--debian", type=lambda path: Path(path).resolve(), help="the files of a bare Debian, for machines with a real systemd")
    parser.add_argument("--script", nargs="+", help="a file of commands in deploy/ and its arguments, in place of the pages")
    parser.add_argument("page", nargs="*", default=PAGES)
    arguments = parser.parse_args()
    if INSIDE not in os.environ:
        alone = machines.ALONE if os.geteuid() == 0 else [*machines.ALONE, "--user", "--map-root-user"]
        return subprocess.run(["timeout", "--kill-after=5", str(PATIENCE), *alone, sys.executable, *sys.argv], env=os.environ | {INSIDE: "1"}, check=False).returncode
    folder = Path(tempfile.mkdtemp(prefix="synod-handbook-"))
    try:
        namespaces = booted.NAMESPACES if arguments.debian else ("--net", "--mount")
        build(folder, arguments.synod, arguments.debian)
        commands = [shlex.join(["source", *arguments.script])] if arguments.script else pasted(arguments.page)
        code = follow(folder, commands, namespaces)
        if arguments.keep:
            print(f"the machines' files are in {folder}/*/changes")
        return code
    finally:
        if not arguments.keep:
            for host in folder.glob("*/root"):
                subprocess.run(["umount", "--lazy", "--recursive", str(host)], check=False)
            shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
