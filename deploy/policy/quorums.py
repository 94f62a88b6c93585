"""The losses that a quorum system survives, from `synod quorum check`."""

import json
import subprocess
import tempfile


class Quorums:
    """The node sets whose loss is fatal to a phase. The program itself computes them."""

    def __init__(self, synod, settings_text):
        with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
            file.write(settings_text)
            file.flush()
            done = subprocess.run(
                [synod, "quorum", "check", file.name, "-o", "json"], capture_output=True, text=True, check=False
            )
        report = json.loads(done.stdout)
        if not report["valid"]:
            raise ValueError("; ".join(fault["reason"] for fault in report["faults"]))
        self.report = report
        self.members = report["members"]
        self.fatal = {}
        for phase in ("phase1", "phase2"):
            fatal = report["phases"][phase]["resilience"]["node"]["fatal"]
            if fatal is None:
                raise ValueError(f"{phase} has too many fatal sets to list")
            self.fatal[phase] = [frozenset(names) for names in fatal]

    def lost(self, down):
        """The phases that have no quorum left while these nodes are down."""
        return [phase for phase, fatal in self.fatal.items() if any(names <= down for names in fatal)]
