"""The Kubernetes clusters of the first month, and an administrator who follows the manual in them."""

import re
from collections.abc import Callable
from pathlib import Path

from harness import Clusters
from invariants import AccessCheck, QuorumCheck
from rig.polling import Poller
from rig.repository import ROOT, manual

REGIONS = ["us-east-1", "eu-west-1", "ap-northeast-1"]
ADDED_REGION = "sa-east-1"
MACHINES = 3
# These differ from the manual's names, which are the defaults of `synod init`.
RELEASE, CONTEXT_PREFIX = "store", "prod-"

wait_for_output = Poller(timeout_seconds=180, interval_seconds=3, retried=(AssertionError,))


def use_own_names(commands: str) -> str:
    def contexts(*regions: str) -> str:
        return " ".join(f"--context {region}={CONTEXT_PREFIX}{region}" for region in regions)

    commands = re.sub(r"(--context|--kube-context) ", rf"\1 {CONTEXT_PREFIX}", commands)
    commands = re.sub(r"(install|install synod-operator|rollback|history) synod(?!\S)", rf"\1 {RELEASE}", commands)
    commands = commands.replace("--kubernetes", f"--kubernetes --release {RELEASE} {contexts(*REGIONS)}")
    return commands.replace("--add-region", f"{contexts(ADDED_REGION)} --add-region")


def helm_upgrade(region: str) -> str:
    files = f"-f shop/{region}/values.yaml -f shop/{region}/secrets.yaml"
    return f"helm --kube-context {region} -n synod upgrade --install synod deploy/chart {files}"


def printed_commands(output: str) -> list[str]:
    return re.findall(r"^  ((?:helm|kubectl|until|rm) .*)$", output, re.MULTILINE)


def check_output(expected: str, output: str) -> None:
    """The lines must appear in this order. "…" stands for any text, and the widths of columns may differ."""
    lines = (" ".join(line.split()) for line in output.splitlines())
    for line in expected.splitlines():
        pattern = ".*".join(map(re.escape, " ".join(line.split()).split("…")))
        assert any(re.fullmatch(pattern, actual) for actual in lines), f"{line!r} is missing from:\n{output}"


def check_printed_commands(output: str, commands: str) -> None:
    """The manual must show the commands that `synod init` has printed, in their order."""
    shown = " ".join(use_own_names(commands).replace("\\\n", " ").split())
    assert printed_commands(output), f"init prints no commands:\n{output}"
    for command in printed_commands(output):
        _, found, shown = shown.partition(command.replace("/usr/bin/", "").replace("statefulset/", "statefulset "))
        assert found, f"the manual lacks {command!r} at its place in:\n{output}"


class Regions(Clusters):
    def __init__(self, directory: Path, nodes: int) -> None:
        """Each region has this many nodes: the manual's three, or two."""
        super().__init__(directory, MACHINES, [*REGIONS, ADDED_REGION])
        self.nodes = nodes

    def shell(self, commands: str, fails: bool = False) -> str:
        """Runs commands that have the manual's names and sizes."""
        if self.nodes == 2:
            commands = re.sub(r"(=|nodes: |data-synod-)([234])\b", lambda it: f"{it[1]}{int(it[2]) - 1}", commands)
        return self.first.shell(use_own_names(commands), 1200, fails)

    def follow(self, page: str, words: str, *replacements: tuple[str, str]) -> str:
        """Runs the page's block with these words. Its output must have the lines of the text block that follows it."""
        commands = manual(page, words)
        expected = re.search(re.escape(commands) + r"```\n\n```text\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
        for old, new in replacements:
            assert old in commands, f"{old!r} is missing from:\n{commands}"
            commands = commands.replace(old, new)
        output = self.shell(commands)
        check_output(expected[1] if expected and self.nodes == 3 else "", output)
        return output

    def members(self, *added_regions: str) -> set[str]:
        return {f"{region}-{index}" for region in [*REGIONS, *added_regions] for index in range(self.nodes)}

    def run(self, step: Callable[["Regions"], None], since: float) -> str:
        """Runs a step between checks of everything that the first month promises."""
        if not self.first.pods():
            step(self)
            return "no client writes yet"
        with QuorumCheck(self, spare=self.nodes) as quorum, AccessCheck(self, self.directory / "shop/ca") as access:
            step(self)
        access.check_administrator()
        return f"{self.check_writes(since)}; at most {quorum.most_stopped} voters were stopped"
