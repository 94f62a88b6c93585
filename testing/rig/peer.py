"""Finds the etcd to compare with: at least version 3.5, fetched once where the distribution has an older one."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

OLDEST = (3, 5)
# The distribution's release with the newest packages.
SUITE = "sid"
PACKAGE = "etcd-server"


def version(binary: str) -> tuple[int, ...] | None:
    """The version of an etcd, for example (3, 5, 30); nothing if it does not run."""
    try:
        told = subprocess.run([binary, "--version"], capture_output=True, text=True, timeout=20).stdout
    except (OSError, subprocess.TimeoutExpired):
        return None
    found = re.search(r"etcd Version: (\d+)\.(\d+)\.(\d+)", told)
    return tuple(map(int, found.groups())) if found else None


def find() -> str:
    """The installed etcd if it is new enough, else one that is kept in the user's cache."""
    installed = shutil.which("etcd")
    if installed and (version(installed) or (0,)) >= OLDEST:
        return installed
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "synod-etcd"
    fetched = cache / "usr" / "bin" / "etcd"
    if (version(str(fetched)) or (0,)) < OLDEST:
        fetch(cache)
    return str(fetched)


def fetch(cache: Path) -> None:
    """Unpacks the newest Debian package into `cache`, from where this machine gets its packages; nothing is installed."""
    sources = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Identifier: Packages"], capture_output=True, text=True, check=True
    ).stdout.split()
    archive = next((source.rstrip("/") for source in sources if source.rstrip("/").endswith("/debian")), None)
    if archive is None:
        raise OSError("this machine gets no packages from a Debian archive: name an etcd of 3.5 or newer with --etcd")
    print(f"downloading etcd from Debian {SUITE}, because the installed version is older than 3.5", file=sys.stderr)
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "lists" / "partial").mkdir(parents=True)
        (directory / "sources.list").write_text(f"deb {archive} {SUITE} main\n")
        # APT verifies the signatures. With these options, it leaves the machine's own package lists unchanged.
        options = {
            "Dir::Etc::SourceList": directory / "sources.list",
            "Dir::Etc::SourceParts": "-",
            "Dir::State::Lists": directory / "lists",
            "Dir::Cache": directory,
        }
        apt = ["apt-get", "-qq", *(f"-o{option}={value}" for option, value in options.items())]
        subprocess.run([*apt, "update"], stdout=sys.stderr, check=True)
        subprocess.run([*apt, "download", f"{PACKAGE}/{SUITE}"], cwd=directory, stdout=sys.stderr, check=True)
        cache.mkdir(parents=True, exist_ok=True)
        subprocess.run(["dpkg", "-x", next(directory.glob("*.deb")), cache], check=True)
