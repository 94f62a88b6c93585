"""Test machines: overlays of this machine's file system, whose changes are discarded after the test."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

HERE = Path(__file__).resolve().parent
ALONE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


# Switches to a machine's root directory, in a private mount namespace. A plain chroot would forbid user namespaces.
ENTER = 'cd "$0" && pivot_root . . && umount --lazy . && cd /'


def run(*words: str) -> None:
    """Runs a command that must succeed; shows only its errors."""
    subprocess.run(words, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)


def root(own: Path) -> Path:
    """The files of a machine without Synod, and with a small `systemctl`. Call it in a private mount namespace."""
    for part in ("changes", "work", "root"):
        (own / part).mkdir(parents=True)
    made = own / "root"
    layers = f"lowerdir=/,upperdir={own / 'changes'},workdir={own / 'work'}"
    run("mount", "-t", "overlay", "overlay", "-o", layers, str(made))
    for shared in ("proc", "dev"):
        run("mount", "--rbind", f"/{shared}", str(made / shared))
    for fresh in ("run", "tmp"):
        run("mount", "-t", "tmpfs", "none", str(made / fresh))
    shutil.copy(HERE / "systemctl.py", made / "usr/bin/systemctl")
    (made / "usr/bin/systemctl").chmod(0o755)
    shutil.copy(HERE / "confinement.py", made / "usr/bin/confinement.py")
    (made / "usr/bin/synod").unlink(missing_ok=True)
    # Otherwise each installation of a package indexes all manual pages.
    (made / "var/lib/man-db/auto-update").unlink(missing_ok=True)
    for folder in ("etc/synod", "var/lib/synod"):
        shutil.rmtree(made / folder, ignore_errors=True)
    return made
