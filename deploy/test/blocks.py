#!/usr/bin/env python3
"""The code blocks of the manual, and the groups of handbook.py that run them.

    blocks.py PAGE WORDS      prints the line and the commands of the page's only block with these words
"""

import re
import shlex
import sys
import textwrap
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
GROUPS = {path.stem: path for path in sorted(ROOT.glob("deploy/test/handbook/*.sh"))}
FENCED = re.compile(
    r"^(?: *<!-- not run: (?P<reason>[^\n]*) -->\n)?"
    r"(?P<indent>[ >]*)(?P<fence>```+|~~~+) *(?P<language>[^\n]*)\n(?P<text>.*?)^[ >]*(?P=fence)[`~]* *$",
    re.MULTILINE | re.DOTALL,
)


@dataclass(frozen=True)
class Block:
    page: str
    line: int
    language: str
    text: str
    # Why no test runs the block, from the comment above it.
    reason: str | None

    def __str__(self) -> str:
        return f"{self.page}:{self.line}"

    def commands(self) -> str:
        """In a transcript, only the lines with a prompt are commands."""
        if self.language != "console":
            return self.text
        return "".join(re.findall(r"^\$ ((?:.*\\\n)*.*\n)", self.text, re.MULTILINE))


def parse(page: str, markdown: str) -> list[Block]:
    blocks = []
    for found in FENCED.finditer(markdown):
        line = markdown.count("\n", 0, found.start("fence")) + 1
        blocks.append(Block(page, line, found["language"], textwrap.dedent(found["text"]), found["reason"]))
    return blocks


@cache
def read(page: str) -> list[Block]:
    return parse(page, (ROOT / page).read_text())


def select(page: str, words: str) -> Block:
    """In the words, ^ and $ stand for the beginning and the end of the block."""
    found = [block for block in read(page) if words in f"^{block.text.strip()}$"]
    if len(found) != 1:
        sys.exit(f"{page} has {len(found)} blocks with {words!r}")
    return found[0]


def followed_by(group: str) -> set[Block]:
    """The blocks that a group's script names. handbook.py fails if the script ends without having run one of them."""
    calls = re.findall(r"^follow(?:_on \S+)? (.*?)\\?$", GROUPS[group].read_text(), re.MULTILINE)
    return {select(*shlex.split(call)[:2]) for call in calls}


if __name__ == "__main__":
    selected = select(*sys.argv[1:])
    print(selected, selected.commands(), sep="\n", end="")
