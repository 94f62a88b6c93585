"""Reads the commands of the manuals, and the files of earlier releases from this clone's history."""

import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The commit of the last release, as in `dev`.
LAST_RELEASE = "6ac03a3f"


def manual(page: str, words: str) -> str:
    """Returns the only code block of a page that contains these words."""
    blocks: list[str] = re.findall(r"^```[^\n]*\n(.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
    found = [block for block in blocks if words in block]
    assert len(found) == 1, f"{page} has {len(found)} blocks with {words!r}"
    return found[0]


def released_deploy(directory: Path, commit: str = LAST_RELEASE) -> Path:
    """Unpacks deploy/ of the release into a directory, and returns its path."""
    archive = subprocess.check_output(["git", "archive", commit, "deploy"], cwd=ROOT)
    subprocess.run(["tar", "--extract", f"--directory={directory}"], input=archive, check=True)
    return directory / "deploy"
