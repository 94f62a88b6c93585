#!/usr/bin/env python3
"""Checks that every link between pages, and every page that another file cites, leads to an existing file and heading.

Messages, alerts, settings and scripts cite a page by a path with a directory. An anchor may follow it, or a comma and a
heading in double quotes.
"""

from __future__ import annotations

import re
import subprocess
import sys
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
CITATION = re.compile(
    r"(?<![\w$/.-])(?P<path>(?:[\w.-]+/)+[\w.-]+\.md)\b"
    r'(?:#(?P<anchor>[\w-]+)|, \\?"(?P<heading>[^"\\\n]+)\\?")?'
)
# A fixture with a version in its name records that release, including the paths that its pages had.
RELEASE_FIXTURE = re.compile(r"/(fixtures|testdata)/[^/]*-\d+\.\d+\.\d+\.\w+$")


def anchor_of(heading: str) -> str:
    words = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading).lower()
    return re.sub(r"[^\w\- ]", "", words).replace(" ", "-")


@cache
def anchors(page: Path) -> frozenset[str]:
    """The anchors that GitHub generates for a page's headings."""
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    names: list[str] = []
    for heading in re.findall(r"^#+ +(.+?)\s*$", text, re.MULTILINE):
        name = anchor_of(heading)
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
    if anchor and other.suffix == ".md" and anchor not in anchors(other):
        return f"{other.name} has no such heading"
    return None


def links(text: str) -> list[str]:
    prose = re.sub(r"^```.*?^```|`[^`\n]*`", "", text, flags=re.MULTILINE | re.DOTALL)
    return re.findall(r"\]\(([^)\s]+)\)", prose)


def citations(file: Path, text: str) -> list[str]:
    """The pages that a file cites, as links from that file. A path starts at its directory or at any above it."""
    joined = re.sub(r"\\\n\s*", "", text).replace("\\n", "\n")
    prefixes = ["../" * level for level in range(len(file.relative_to(ROOT).parts))]
    targets = []
    for cited in CITATION.finditer(joined):
        paths = [prefix + cited["path"] for prefix in prefixes]
        path = next((path for path in paths if (file.parent / path).exists()), cited["path"])
        anchor = cited["anchor"] or anchor_of(cited["heading"] or "")
        targets.append(f"{path}#{anchor}" if anchor else path)
    return targets


def faults_in(file: Path, targets: list[str]) -> list[str]:
    return [f"{file.relative_to(ROOT)}: {target}: {wrong}" for target in targets if (wrong := fault(file, target))]


def undetected_faults() -> list[str]:
    """Shows that the check can fail, with one broken reference of each kind."""
    file = Path(__file__).resolve()
    # These are assembled from parts, because this file is checked too.
    index = "docs/README" + ".md"
    broken = {
        "a link to a missing page": links("[text](missing.md)"),
        "a link to a missing heading": links("[text](README.md#missing)"),
        "a citation of a missing page": citations(file, "see docs/missing" + ".md."),
        "a citation of a missing anchor": citations(file, f"runbook_url: {index}#missing"),
        "a citation of a missing heading": citations(file, f'see {index}, \\\n    \\"Missing heading\\"'),
    }
    return [f"{kind} is not detected" for kind, targets in broken.items() if not faults_in(file, targets)]


def main() -> int:
    listed = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True)
    link_count, citation_count, faults = 0, 0, undetected_faults()
    for name in listed.stdout.splitlines():
        file = ROOT / name
        if not file.is_file() or RELEASE_FIXTURE.search(name):
            continue
        text = file.read_text(errors="replace")
        if file.suffix == ".md":
            targets = links(text)
            link_count += len(targets)
        else:
            targets = citations(file, text) if ".md" in text else []
            citation_count += len(targets)
        faults += faults_in(file, targets)
    for sentence in faults:
        print(sentence, file=sys.stderr)
    print(f"links: {link_count} in pages, {citation_count} in other files, {len(faults)} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
