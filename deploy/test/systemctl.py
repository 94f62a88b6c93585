#!/usr/bin/python3
"""Replaces systemd on the machines of the tests: reads a unit with its drop-ins, and runs, restarts and stops its process accordingly.

    systemctl daemon-reload | list-jobs | is-active UNIT | [enable [--now]] start | restart | stop UNIT
"""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import confinement

# The unit is read from the first directory that has it, and drop-ins from all of them.
UNITS = [Path("/etc/systemd/system"), Path("/run/systemd/system"), Path("/usr/lib/systemd/system")]
# The running job, as a line of `list-jobs`.
JOB = Path("/run/systemctl.job")


class Service:
    """A service: its unit, and its supervisor process."""

    def __init__(self, name: str) -> None:
        self.name = name.removesuffix(".service")
        units = [folder / f"{self.name}.service" for folder in UNITS]
        drop_ins = sorted(path for folder in UNITS for path in folder.glob(f"{self.name}.service.d/*.conf"))
        self.files = [path for path in units if path.exists()][:1] + drop_ins
        if not self.files:
            sys.exit(f"Unit {self.name}.service could not be found.")
        self.unit = confinement.Unit("\n".join(path.read_text() for path in self.files))
        self.credentials = Path(f"/run/credentials/{self.name}.service")
        self.pid = Path(f"/run/{self.name}.pid")
        self.watcher = Path(f"/run/{self.name}.watcher")

    def expand(self, text: str) -> str:
        return text.replace("%S", "/var/lib").replace("%d", str(self.credentials))

    def environment(self) -> dict[str, str]:
        words = [word for value in self.unit.all("Environment") for word in shlex.split(self.expand(value))]
        for name in self.unit.all("EnvironmentFile"):
            path = Path(name.removeprefix("-"))
            if path.exists() or not name.startswith("-"):
                words += [line for line in path.read_text().splitlines() if "=" in line and line[0] != "#"]
        return {"PATH": "/usr/bin:/bin", "CREDENTIALS_DIRECTORY": str(self.credentials)} | dict(word.split("=", 1) for word in words)

    def dependencies(self) -> list[Service]:
        """The services that start before this one, and stop after it."""
        names = [name for value in self.unit.all("Wants") for name in value.split()]
        return [Service(name) for name in names if name.endswith(".service")]

    def command(self, line: str) -> list[str]:
        """A command of the unit: confined, unless it begins with a plus or the service runs as root."""
        line = self.expand(line).removeprefix("-")
        words = shlex.split(line.removeprefix("+"))
        if line.startswith("+") or not self.unit.says("DynamicUser"):
            # systemd applies bind mounts to privileged commands too.
            script = 'mount --bind -o ro "$0" "$1" && shift && exec "$@"'
            for source, target in self.unit.bind_mounts():
                words = ["unshare", "--mount", "sh", "-c", script, source, target, *words]
            return words
        return [sys.executable, confinement.__file__, ",".join(str(path) for path in self.files), *words]

    def main_pid(self) -> int | None:
        """The process of the service, if it runs."""
        try:
            number = int(self.pid.read_text())
            stat = Path(f"/proc/{number}/stat").read_text()
        except (OSError, ValueError):
            return None
        # An exited process remains a zombie until its parent reaps it.
        return None if ") Z " in stat else number

    def load_credentials(self) -> None:
        """Creates credential copies that only the service may read. Files of a directory get its name as a prefix, with _ for every /."""
        shutil.rmtree(self.credentials, ignore_errors=True)
        self.credentials.mkdir(parents=True)
        for credential in self.unit.all("LoadCredential"):
            name, source = credential.split(":", 1)
            paths = sorted(path for path in Path(source).rglob("*") if path.is_file() and not path.is_symlink())
            copies = {f"{name}_{str(path.relative_to(source)).replace('/', '_')}": path for path in paths} if Path(source).is_dir() else {name: Path(source)}
            for copy, path in copies.items():
                (self.credentials / copy).write_bytes(path.read_bytes())
                give(self.credentials / copy, 0o400)
        give(self.credentials, 0o500)

    def start(self) -> None:
        if self.main_pid():
            return
        for service in self.dependencies():
            service.start()
        if name := self.unit.last("RuntimeDirectory"):
            Path("/run", name).mkdir(int(self.unit.last("RuntimeDirectoryMode") or "755", 8), exist_ok=True)
        for line in self.unit.all("ExecStartPre"):
            subprocess.run(self.command(line), env=self.environment(), check=True)
        for folder in self.unit.state():
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            for path in (folder, *folder.rglob("*")):
                give(path, None)
        self.load_credentials()
        watcher = os.fork()
        if watcher:
            self.watcher.write_text(str(watcher))
        else:
            os.setsid()
            with open(f"/var/log/{self.name}.log", "ab") as log, open(os.devnull, "rb") as nothing:
                for here, there in ((nothing, 0), (log, 1), (log, 2)):
                    os.dup2(here.fileno(), there)
            self.watch()
        while not self.pid.exists():
            time.sleep(0.01)

    def watch(self) -> None:
        """Restarts the process as Restart=on-failure does, except for exit codes that prevent a restart."""
        final = {0, *(int(code) for codes in self.unit.all("RestartPreventExitStatus") for code in codes.split())}
        code = None
        while code not in final and code != -signal.SIGTERM:
            child = subprocess.Popen(self.command(self.unit.last("ExecStart")), env=self.environment(), cwd="/")
            self.pid.write_text(str(child.pid))
            code = child.wait()
            print(f"the process ended with {code}", file=sys.stderr, flush=True)
            if code not in final:
                time.sleep(float(self.unit.last("RestartSec")))
        os._exit(0)

    def stop(self, job: str) -> None:
        self.stop_process(job)
        for service in self.dependencies():
            service.stop(job)

    def stop_process(self, job: str) -> None:
        if self.watcher.exists():
            os.kill(int(self.watcher.read_text()), signal.SIGKILL)
            self.watcher.unlink()
        if not self.main_pid():
            return
        # Only the node sees the copies.
        hidden = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none "$0" && exec "$@"', str(self.credentials.parent)]
        JOB.write_text(f"1 {self.name}.service {job} running\n")
        for line in self.unit.all("ExecStop"):
            environment = self.environment() | {"SERVICE_RESULT": "success"}
            subprocess.run([*hidden, *self.command(line)], env=environment, check=False)
        JOB.unlink()
        if number := self.main_pid():
            os.kill(number, signal.SIGTERM)
        while self.main_pid():
            time.sleep(0.05)
        self.pid.unlink(missing_ok=True)


def give(path: Path, mode: int | None) -> None:
    """Makes the service's user the owner of a file, if other user IDs are available."""
    if mode is not None:
        path.chmod(mode)
    if confinement.has_users():
        os.chown(path, confinement.USER, confinement.USER, follow_symlinks=False)


def main() -> int:
    words = [word for word in sys.argv[1:] if not word.startswith("-")]
    if words == ["daemon-reload"]:
        return 0
    if words == ["list-jobs"]:
        print(JOB.read_text() if JOB.exists() else "", end="")
        return 0
    verb, name = words
    service = Service(name)
    if verb == "is-active":
        print("active" if service.main_pid() else "inactive")
        return 0 if service.main_pid() else 3
    if verb == "kill":
        if number := service.main_pid():
            os.kill(number, signal.SIGTERM)
        return 0
    if verb in ("stop", "restart"):
        service.stop(verb)
    if verb in ("start", "restart") or (verb == "enable" and "--now" in sys.argv):
        service.start()
    elif verb not in ("stop", "enable"):
        sys.exit(f"systemctl: {verb} is not played here")
    return 0


if __name__ == "__main__":
    sys.exit(main())
