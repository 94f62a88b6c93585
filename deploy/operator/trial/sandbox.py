"""Addresses and files of their own for the processes that stand in for containers. Only for a process that is alone in its namespaces."""

import os
import shlex
import subprocess
from functools import cache
from pathlib import Path

# All that a container sees of this machine.
SHARED = [path for path in ("/usr/lib", "/usr/lib64", "/lib", "/lib64", "/dev", "/proc", "/sys") if os.path.exists(path)]


def ip(line: str) -> None:
    subprocess.run(["ip", *line.split()], check=True)


def build_network(own: list[str]) -> None:
    """One network, 10.0.0.0/8, with no way out, in which this process has these addresses."""
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    ip("link set lo up")
    # A bridge without an address of its own would change it with its ports.
    ip("link add lan address 02:00:00:00:00:01 type bridge")
    for address in own:
        ip(f"address add {address}/8 dev lan")
    ip("link set lan up")


@cache
def plug_in(address: str) -> None:
    ip(f"netns add {address}")
    ip(f"link add {address} master lan up type veth peer name eth0 netns {address}")
    for line in ("link set lo up", f"address add {address}/8 dev eth0", "link set eth0 up"):
        ip(f"-netns {address} {line}")


def connect(address: str, connected: bool) -> None:
    ip(f"link set {address} {'up' if connected else 'down'}")


def run(root: Path, disks: dict[str, Path], address: str, user: str, environment: dict[str, str], words: list[str]) -> subprocess.Popen[bytes]:
    """Starts a program below `root`, with `disks` at their paths there. Its output goes to the file beside `root`."""
    plug_in(address)
    lines = []
    for inside, outside in ({path: Path(path) for path in SHARED} | disks).items():
        (root / inside.lstrip("/")).mkdir(parents=True, exist_ok=True)
        lines.append(shlex.join(["mount", "--rbind", str(outside), f"{root}{inside}"]))
    lines.append(shlex.join(["exec", "chroot", f"--userspec={user}", str(root), *words]))
    with root.with_suffix(".log").open("ab") as log:
        # The mounts end with the process, so nobody who removes `root` meets them.
        command = ["nsenter", f"--net=/run/netns/{address}", "unshare", "--mount", "sh", "-ec", "\n".join(lines)]
        path = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
        return subprocess.Popen(command, env=environment | path, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
