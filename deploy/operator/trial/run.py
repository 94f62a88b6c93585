#!/usr/bin/env python3
"""Follows docs/operator.md in three Kubernetes clusters on this machine, while clients write. It needs root.

API servers, controllers, Helm, kubectl, the operator and the nodes are real. kubelet.py stands in for the machines. All of it runs in
namespaces that reach nothing outside and end with this program.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

from events import STORIES
from world import World

ALONE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=Path)
    parser.add_argument("--operator", required=True, type=Path)
    parser.add_argument("--old", type=Path, help="the program before the upgrade, such as a released one; by default the same")
    parser.add_argument("--story", choices=STORIES, help="only this one")
    parser.add_argument("--only", nargs="+", choices=sorted({event.__name__ for story in STORIES.values() for event in story[1:]}))
    parser.add_argument("--keep", action="store_true", help="leave the logs, and say where")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    return parser.parse_args()


def tell(given: argparse.Namespace) -> int:
    """One story, inside the namespaces."""
    first, *others = STORIES[given.story]
    try:
        world = World(given.inside, given.synod, given.old or given.synod, given.operator)
        for event in [first, *(event for event in others if not given.only or event.__name__ in given.only)]:
            world.play(event)
    except (AssertionError, TimeoutError):
        traceback.print_exc()
        return 1
    return 0


def main() -> int:
    given = arguments()
    if given.inside:
        return tell(given)
    if os.geteuid() != 0:
        sys.exit("The trial gives each pod a network and a user of its own: run it as root.")
    failed = 0
    for story in [given.story] if given.story else STORIES:
        folder = tempfile.mkdtemp(prefix=f"synod-{story}-")
        code = subprocess.run([*ALONE, sys.executable, "-B", *sys.argv, f"--story={story}", f"--inside={folder}"], check=False).returncode
        failed += code != 0
        if code or given.keep:
            print(f"The logs of {story} are in {folder}", file=sys.stderr)
        else:
            shutil.rmtree(folder)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
