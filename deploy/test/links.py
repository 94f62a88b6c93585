#!/usr/bin/env python3
"""Checks that every link between the pages of this repository leads to an existing file and heading."""

from __future__ import annotations

import re
import subprocess
import sys
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent


@cache
def anchors(page: Path) -> frozenset[str]:
    """The anchors that GitHub generates for a page's headings."""
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    names: list[str] = []
    for heading in re.findall(r"^#+ +(.+?)\s*$", text, re.MULTILINE):
        words = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading).lower()
        name = re.sub(r"[^\w\- ]", "", words).replace(" ", "-")
        names.append(f"{name}-{names.count(name)}" if name in names else name)
    return frozenset(names)


def fault(page: Path, target: str) -> str | None:
    """What is wrong with a link; nothing if its target exists, or is outside of the repository."""
    if re.match(r"\w+:", target):
        return None
    path, _, anchor = target.partition("#")
    other = (page.parent / path).resolve() if path else page
    if not other.exists():
        return "there is no such file"
    return f"{other.name} has no such heading" if anchor and other.suffix == ".md" and anchor not in anchors(other) else None


def main() -> int:
    listed = subprocess.run(["git", "ls-files", "*.md"], cwd=ROOT, capture_output=True, text=True, check=True)
    count, faults = 0, []
    pages = [ROOT / name for name in listed.stdout.splitlines() if (ROOT / name).exists()]
    for page in pages:
        text = re.sub(r"^```.*?^```|`[^`\n]*`", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
        for target in re.findall(r"\]\(([^)\s]+)\)", text):
            count += 1
            if wrong := fault(page, target):
                faults.append(f"{page.relative_to(ROOT)}: {target}: {wrong}")
    if not fault(ROOT / "README.md", "README.md#no-such-heading"):
        faults.append("a heading that does not exist is not noticed")
    for sentence in faults:
        print(sentence, file=sys.stderr)
    print(f"links: {count} in {len(pages)} pages, {len(faults)} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
