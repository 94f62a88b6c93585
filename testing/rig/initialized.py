"""Clusters with the certificates and settings that `synod init` generates. They use TLS on loopback too."""

import json
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from rig.cluster import Cluster, require
from rig.processes import running


class Initialized(Cluster):
    """A subclass sets `pages` to the admin ports, calls `initialize`, and spawns each `start_command`."""

    command_timeout_seconds = 120

    def initialize(self, zones: Iterable[str], *options: str) -> None:
        self.root = Path(self.folder, self.name)
        self.ca_file, self.token_file = self.root / "ca/ca.pem", self.root / "admin.token"
        nodes = [f"--node={','.join(node)}" for node in zip(self.hosts, self.regions, zones, strict=True)]
        self.run_once([self.arguments.synod, "init", self.name, "--tls", *options, *nodes])

    def settings_file(self, index: int) -> Path:
        return self.root / f"n{index + 1}/synod.toml"

    def data_dir(self, index: int) -> Path:
        return self.root / f"n{index + 1}/data"

    def start_command(self, index: int, *settings: str) -> list[str]:
        overrides = [f"--set={setting}" for setting in (*settings, *self.arguments.set)]
        return [self.arguments.synod, "start", f"--settings={self.settings_file(index)}", "--bootstrap", *overrides]

    def begin_command(self, *words: str) -> subprocess.Popen[str]:
        """Starts a command with the environment that `synod init` prints, which also names nodes that are down."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("SYNOD_", "ETCDCTL_"))}
        environment["SYNOD_ENDPOINTS"] = self.admin_endpoints("https://")
        environment["SYNOD_CLI_TOKEN_FILE"] = str(self.token_file)
        environment["ETCDCTL_CACERT"] = str(self.ca_file)
        return subprocess.Popen(
            [self.arguments.synod, *words], cwd=self.folder, env=environment, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )

    def synod(self, *words: str, code: int = 0) -> str:
        """Runs a command that must end with `code`. Returns its output, and after a failure also its errors."""
        with running(self.begin_command(*words)) as command:
            output, errors = command.communicate(timeout=self.command_timeout_seconds)

        transcript = f"synod {' '.join(words)} ended with {command.returncode}:\n{output}{errors}"
        with Path(self.folder, "commands").open("a") as log:
            log.write(transcript)
        require(command.returncode == code, transcript)
        return str(output + errors if code else output)

    def query(self, *words: str) -> Any:
        return json.loads(self.synod(*words, "-o", "json"))
