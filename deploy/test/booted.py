"""Minimal Debian machines that run the real systemd as PID 1, in namespaces that end with the test.

It tests the parts of systemd that `systemctl.py` does not imitate. Needs root, and a folder made with:

    debootstrap --variant=minbase --include=systemd-sysv,dbus,ca-certificates,openssl bookworm FOLDER
"""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

from machines import run

# The machine's own namespaces, as options of `nsenter`.
NAMESPACES = ("--net", "--mount", "--pid", "--uts", "--ipc", "--cgroup")

# The arguments are the machine's root directory, name and cgroup.
BOOT = """
set -e
echo $$ >"$2/cgroup.procs"
exec unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child sh -c '
set -e
cd "$0"
hostname "$1"
mount --make-rprivate /
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=0666,mode=0620 devpts dev/pts
mount -t tmpfs tmpfs dev/shm
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
for number in 0:stdin 1:stdout 2:stderr; do ln -s "/proc/self/fd/${number%:*}" "dev/${number#*:}"; done
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs tmpfs tmp
ip link set lo up
mkdir -p old
pivot_root . old
umount --lazy old
mount --make-rshared /
exec env -i container=lxc PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --system --log-target=console --log-level=notice \
    systemd.unified_cgroup_hierarchy=1
' "$0" "$1"
"""
READY = 'until systemctl is-system-running 2>/dev/null | grep -q -E "running|degraded"; do sleep 0.2; done'


def groups() -> Path:
    """The cgroup mount that systemd needs."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    return Path(next(where for _, where, kind, *_ in mounts if kind == "cgroup2"))


def boot(own: Path, debian: Path, name: str) -> int:
    """Boots a machine whose changes are stored in `own`, waits until it is up, and returns its init process."""
    for part in ("changes", "work", "root"):
        (own / part).mkdir(parents=True)
    made = own / "root"
    run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={debian},upperdir={own / 'changes'},workdir={own / 'work'}", str(made))
    group = groups() / name
    group.mkdir(exist_ok=True)
    with (own / "console").open("wb") as console:
        outer = subprocess.Popen(["sh", "-c", BOOT, str(made), name, str(group)], stdin=subprocess.DEVNULL, stdout=console, stderr=console)
    children = Path(f"/proc/{outer.pid}/task/{outer.pid}/children")
    while not (first := children.read_text().split()) or Path(f"/proc/{first[0]}/comm").read_text() != "systemd\n":
        if outer.poll() is not None:
            raise RuntimeError(f"{name} does not boot: {(own / 'console').read_text()}")
        time.sleep(0.1)
    run("nsenter", "--target", first[0], *NAMESPACES, "--", "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-c", READY)
    return int(first[0])
