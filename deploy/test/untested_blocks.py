#!/usr/bin/env python3
"""Fails for each code block of the manual that no test runs, unless the line above it gives the reason:

    <!-- not run: needs an account at a cloud provider -->

A block that holds no commands names its language instead, such as `text` or `yaml`. With --list, this prints the test
or the reason of each block.
"""

import argparse
import ast
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import blocks
from blocks import ROOT, Block
from selections import selections

MANUAL = ["README.md", "docs/*.md", "deploy/*.md", "dashboards/*.md", ":!docs/internals", ":!*/test/*", ":!*/trial/*"]
DATA_LANGUAGES = {"text", "toml", "yaml", "json", "ini", "rust", "mermaid"}
COMMAND = re.compile(r"^\s*(\$ |\./dev |(synod|etcdctl|etcdutl|kubectl|helm|curl|ssh|systemctl) [-a-z])", re.MULTILINE)
# Pages on which one reason applies to all blocks.
UNTESTED_PAGES = {
    "docs/reference/commands.md": "the help's examples, each for another cluster; words.py checks their flags",
    "docs/reference/performance.md": "benchmarks, which need an idle machine for hours",
}
# Tests that read a page themselves. They run the `sh` blocks of a page, or all blocks of one section.
PAGE_TESTS = [
    ("node/tests/tutorial", "docs/learn/tutorial.md", None),
    ("node/tests/nodes/custom_quorum_system.rs", "docs/learn/write-a-quorum-system.md", None),
    ("node/tests/nodes/growth.rs", "docs/operating/change-quorums.md", "Grow and move a cluster"),
]


def tracked(*patterns: str) -> list[str]:
    return subprocess.check_output(["git", "ls-files", *patterns], cwd=ROOT, text=True).splitlines()


def run_by_page_test(test: str, page: str, heading: str | None) -> list[Block]:
    source = (ROOT / test).read_text()
    if page not in source or (heading or "") not in source:
        sys.exit(f"{test} no longer reads {page}")
    if heading is None:
        return [block for block in blocks.read(page) if block.language == "sh" and not block.reason]
    section = (ROOT / page).read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    texts = {block.text for block in blocks.parse(page, section)}
    return [block for block in blocks.read(page) if block.text in texts]


def find_tests() -> dict[Block, str]:
    """Returns a test for each block that has one."""
    sources = {path: ast.parse((ROOT / path).read_text()) for path in tracked("deploy/*.py") if (ROOT / path).exists()}
    tests = {blocks.select(page, words): path for path, page, words in selections(sources)}
    for test, page, heading in PAGE_TESTS:
        tests |= dict.fromkeys(run_by_page_test(test, page, heading), test)
    for group in blocks.GROUPS:
        tests |= dict.fromkeys(blocks.followed_by(group), f"deploy/test/handbook.py {group}")
    return tests


def find_fault(block: Block, is_tested: bool) -> str | None:
    if is_tested:
        return "a test runs this block, so remove its comment" if block.reason else None
    if block.reason is not None:
        return "the reason is too short" if len(block.reason.split()) < 3 else None
    if block.language not in DATA_LANGUAGES:
        return "no test runs this block"
    return f"no test runs the commands in this `{block.language}` block" if COMMAND.search(block.text) else None


def check_self() -> Iterator[str]:
    """Yields the ways around this lint that it fails to detect."""
    pages = ["```\nls\n```", "```bash\nls\n```", "~~~\nls\n~~~", "1. Run:\n\n   ```sh\n   ls\n   ```"]
    pages += ["> ```\n> ls\n> ```", "```text\nsynod status\n```", "<!-- not run: later -->\n```sh\nls\n```"]
    for page in pages:
        if not any(find_fault(block, is_tested=False) for block in blocks.parse("example", page)):
            yield f"the lint accepts {page!r}"

    source = """
PAGE = "page.md"
def follow(words): shell(manual(PAGE, words))
def step(): follow("used")
def unused_step(): follow("unused")
STEPS = [step]
"""
    if (found := selections({"test.py": ast.parse(source)})) != {("test.py", "page.md", "used")}:
        yield f"the lint finds {found} in a test that selects one block"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--list", action="store_true")
    arguments = parser.parse_args()

    tests, faults, counts = find_tests(), list(check_self()), Counter[str]()
    for page in tracked(*MANUAL):
        for block in blocks.read(page):
            reason = block.reason or UNTESTED_PAGES.get(page)
            if page not in UNTESTED_PAGES and (fault := find_fault(block, block in tests)):
                faults.append(f"{block}: {fault}")
            elif block.language not in DATA_LANGUAGES:
                counts["run" if block in tests else "not run"] += 1
                if arguments.list:
                    print(f"{block}: {tests.get(block) or f'not run: {reason}'}")

    for fault in faults:
        print(fault, file=sys.stderr)
    if faults:
        print(f"To add a test or a reason, see {Path(__file__).name} --help and handbook.py --help.", file=sys.stderr)
    print(f"blocks of the manual: {counts['run']} run, {counts['not run']} have a reason, {len(faults)} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
