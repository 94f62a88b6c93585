"""The files of an earlier release, from this clone's history."""

import subprocess
from pathlib import Path

# The commit of 0.2.0.
COMMIT = "82ca8084"


def released_deploy(directory: Path, commit: str = COMMIT) -> Path:
    """Unpacks deploy/ of the release into a directory, and returns its path."""
    archive = subprocess.check_output(["git", "archive", commit, "deploy"], cwd=Path(__file__).resolve().parents[2])
    subprocess.run(["tar", "--extract", f"--directory={directory}"], input=archive, check=True)
    return directory / "deploy"
