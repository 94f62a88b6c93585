"""Faults at each step of a switch, under writers that have both addresses. Afterwards the same line must finish, or --abort restore."""

import argparse
import base64
import itertools
import re
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress

from rig.cluster import free_port, require
from rig.processes import running
from migrate_stage import CheckedWriter, New, Old, Store, migrate, wait_for

# Each case has a keyspace, which the header `Host` names.
DOMAIN = "synod.example"

# The switch stands before the request of this name; at "opened", before the answer to its last one.
MOMENTS = ["fence", "leases", "open", "opened"]
FAULTS = ["kill", "hang-up", "sleep", "old leader", "new leader", "line to etcd", "line to Synod"]
ENDINGS = ["--switch", "--abort"]

# Seconds for which a line is cut: longer than a switch waits.
CUT = 7

# A gRPC message that raises the alarm CORRUPT.
FENCE = re.compile(rb"\0\0\0\0.\x08\x01\x10.{5,10}\x18\x02", re.DOTALL)
# The numbers of two kinds of `MirrorStep`.
STEPS = {8: "leases", 9: "open"}


def moment_of(request: bytes) -> str | None:
    if FENCE.search(request):
        return "fence"
    if not (command := re.search(rb'"command":"([^"]*)"', request)):
        return None
    # Variable-length numbers: format, command, source, kind of copy, turn, time, revision, step.
    numbers = re.findall(rb"[\x80-\xff]*[\0-\x7f]", base64.b64decode(command[1])[:64])
    return STEPS.get(numbers[7][0])


class Trap:
    """Holds the bytes of one moment until a fault has happened."""

    def __init__(self) -> None:
        self.moment: str | None = None
        self.reached, self.released = threading.Event(), threading.Event()

    def set(self, moment: str) -> None:
        self.reached, self.released = threading.Event(), threading.Event()
        self.moment = moment

    def passes(self, moment: str | None) -> None:
        if moment is not None and moment == self.moment:
            self.reached.set()
            self.released.wait()


class Line:
    """Relays connections to the members of a cluster."""

    def __init__(self, targets: list[int], trap: Trap) -> None:
        self.trap = trap
        self.whole = threading.Event()
        self.whole.set()
        self.ports = [free_port() for _ in targets]
        for port, target in zip(self.ports, targets, strict=True):
            threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", port)), target), daemon=True).start()

    def cut(self) -> None:
        """Nothing passes for a while. What was sent arrives afterwards, too late."""
        self.whole.clear()
        threading.Timer(CUT, self.whole.set).start()

    def accept(self, listener: socket.socket, target: int) -> None:
        while True:
            threading.Thread(target=self.relay, args=(listener.accept()[0], target), daemon=True).start()

    def relay(self, client: socket.socket, target: int) -> None:
        asked: list[str | None] = [None]

        def on_request(data: bytes) -> None:
            asked[0] = moment_of(data)
            self.trap.passes(asked[0])

        with suppress(OSError), client, socket.create_connection(("127.0.0.1", target)) as server:
            threading.Thread(target=self.copy, args=(client, server, on_request), daemon=True).start()
            self.copy(server, client, lambda _: self.trap.passes("opened" if asked[0] == "open" else None))

    def copy(self, source: socket.socket, sink: socket.socket, look: Callable[[bytes], None]) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 20):
                look(data)
                self.whole.wait()
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Stage:
    def __init__(self, arguments: argparse.Namespace, old: Old, new: New) -> None:
        self.arguments, self.old, self.new = arguments, old, new
        self.trap = Trap()
        self.to_etcd, self.to_synod = Line(old.clients, self.trap), Line(new.pages, self.trap)

    def command(self, name: str, *more: str) -> subprocess.Popen[str]:
        return migrate(self.arguments, self.to_etcd.ports, self.to_synod.ports, name, *more)

    def strike(self, fault: str, name: str, command: subprocess.Popen[str], later: ExitStack) -> None:
        """`later` gets what mends the fault."""
        if fault in ("old leader", "new leader"):
            cluster = self.old if fault == "old leader" else self.new
            leader = self.old.leader() if cluster is self.old else self.new.keyspace(name)["leader"] - 1
            cluster.kill(leader)
            later.callback(cluster.restart, leader)
        elif fault.startswith("line"):
            line = self.to_etcd if fault == "line to etcd" else self.to_synod
            line.cut()
            later.callback(line.whole.wait)
        elif fault == "sleep":
            # Meanwhile another command follows, and lets the old etcd write. The sleeper's request arrives after that.
            command.send_signal(signal.SIGSTOP)
            with running(migrate(self.arguments, self.old.clients, self.new.pages, name)) as rival:
                wait_for("a store takes writes", lambda: rival.poll() is not None or self.is_unfenced(name))
            command.send_signal(signal.SIGCONT)
        else:
            command.send_signal(signal.SIGKILL if fault == "kill" else signal.SIGHUP)

    def is_unfenced(self, name: str) -> bool:
        # The rival needs a moment for its claim.
        time.sleep(1)
        return Store(self.old.clients).put(f"{name}-probe") is not None

    def case(self, name: str, moment: str, fault: str, ending: str) -> str:
        old, new = Store(self.old.clients), Store(self.new.clients, f"{name}.{DOMAIN}")
        lease = int(old.call("lease/grant", {"TTL": 300})["ID"])
        require(old.put(f"{name}-leased", lease=lease, timeout=10), "the old etcd takes no writes")
        first = CheckedWriter(f"{name}/a", 0.02, old.put)
        second = CheckedWriter(f"{name}/b", 0.02, lambda key, turn: (new if turn % 2 else old).put(key, turn))
        with first, second:
            self.trap.set(moment)
            with ExitStack() as later, running(self.command(name, "--switch", "--yes")) as command:
                later.callback(self.trap.released.set)
                require(self.trap.reached.wait(60), f"the switch does not get to {moment}")
                self.strike(fault, name, command, later)
                self.trap.released.set()
                command.communicate(timeout=120)
                time.sleep(1)
            wait_for("the keyspace has a leader", lambda: self.new.keyspace(name)["healthy"])
            with running(self.command(name, ending, "--yes")) as again:
                text, _ = again.communicate(timeout=120)
            is_open = "is open" in text
            require(again.returncode == int(is_open and ending == "--abort"), f"{ending} has ended with {again.returncode}:\n{text}")
            require(is_open or (ending == "--abort" and command.returncode != 0), f"the keyspace is not open:\n{text}")
            second.goes_on()
        serving, other = (new, old) if is_open else (old, new)
        require(not any(other.put("late", member) for member in range(3)), "both stores take writes")
        first.check(serving)
        second.check(serving)
        held = serving.call("lease/timetolive", {"ID": lease, "keys": True})
        require(held.get("grantedTTL") == "300" and len(held.get("keys", [])) == 1, f"the lease is {held}")
        if is_open:
            self.new.synod("keyspace", "delete", name)
            self.old.run_once(["etcdctl", "--endpoints", self.old.url(0), "alarm", "disarm"])
        writes = len(first.times) + len(second.times)
        return f"exit {command.returncode}, then {'open' if is_open else 'back'}; {writes} writes, none lost"


def run(arguments: argparse.Namespace) -> None:
    arguments.set = [f"listen.domain={DOMAIN}"]
    with Old(arguments) as old, New(arguments) as new:
        stage = Stage(arguments, old, new)
        for number, (moment, fault, ending) in enumerate(itertools.product(MOMENTS, FAULTS, ENDINGS)):
            title = f"{fault} at {moment}, {ending}"
            if arguments.only in title:
                print(f"{title}: ", end="", flush=True)
                print(stage.case(f"case-{number}", moment, fault, ending), flush=True)
