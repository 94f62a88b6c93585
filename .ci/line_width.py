#!/usr/bin/env python3
"""Checks the width of source lines, including the comments and strings that rustfmt leaves alone.

The file `long-lines` has the number of longer lines that each file still has. A count must match exactly, so that a
shortened line leaves no room for a new one.
"""

import argparse
import subprocess
import sys
from collections import Counter
from pathlib import Path

MAX_COLUMNS = 120
SUFFIXES = {".css", ".js", ".py", ".rs", ".sh"}
ROOT = Path(__file__).resolve().parent.parent
EXCEPTIONS = ROOT / ".ci/long-lines"


def is_source(path: Path) -> bool:
    if path.is_symlink() or not path.is_file():
        return False
    return path.suffix in SUFFIXES or (not path.suffix and path.read_bytes().startswith(b"#!"))


def find_long_lines() -> dict[str, list[int]]:
    """Returns the numbers of the long lines in each tracked source file that has any."""
    found = {}
    for name in subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0"):
        if is_source(ROOT / name):
            lines = (ROOT / name).read_text(encoding="utf-8").split("\n")
            if numbers := [number for number, line in enumerate(lines, 1) if len(line) > MAX_COLUMNS]:
                found[name] = numbers
    return found


def read_exceptions() -> Counter[str]:
    entries = (line.rsplit(" ", 1) for line in EXCEPTIONS.read_text().splitlines())
    return Counter({name: int(count) for name, count in entries})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="rewrite the list, and print the counts that rise")
    arguments = parser.parse_args()
    found, allowed = find_long_lines(), read_exceptions()
    counts = Counter({name: len(numbers) for name, numbers in found.items()})
    for name in counts - allowed:
        print(f"{name}: the lines {found[name]} exceed {MAX_COLUMNS} columns, but only {allowed[name]} may")
    if arguments.update:
        EXCEPTIONS.write_text("".join(f"{name} {count}\n" for name, count in sorted(counts.items())))
        return 0
    for name in allowed - counts:
        print(f"{name}: {counts[name]} of {allowed[name]} long lines remain; run .ci/line_width.py --update")
    return int(counts != allowed)


if __name__ == "__main__":
    sys.exit(main())
