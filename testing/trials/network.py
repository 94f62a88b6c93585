"""Simulates distant regions on one machine: real packets with delays, losses and limited bandwidths.

A host is a network namespace, a region is a bridge, and `link.py` connects the regions. All are in namespaces of this program, so the
machine's network does not change, several runs can work at the same time, and the kernel removes everything with the last process.
"""

import ctypes
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import FrameType, TracebackType
from typing import NoReturn, Self

LINK = Path(__file__).with_name("link.py")
# From linux/sched.h and linux/prctl.h.
CLONE_NEWNS, CLONE_NEWPID, CLONE_NEWNET = 0x0002_0000, 0x2000_0000, 0x4000_0000
PR_SET_PDEATHSIG = 1
# The states of a bridge's port, from linux/if_bridge.h.
PORT_DISABLED, PORT_FORWARDING = "0", "3"
# A burst must wait in the link's own queue, and in no other.
INTERFACE_QUEUE = 20_000


@dataclass(frozen=True)
class Region:
    name: str
    hosts: tuple[str, ...]
    # The delay to the middle of the ocean: a packet between two regions takes the sum of both.
    milliseconds: float


@dataclass(frozen=True)
class Line:
    """The properties of each region's link, each way."""

    mbit: float
    # Percent of packets.
    loss: float
    # The longest wait of a packet in the queue, in milliseconds.
    queue: float

    def words(self, region: Region) -> str:
        rate = self.mbit * 1e6 / 8
        return f"{region.name},{region.milliseconds},{self.loss},{rate},{rate * self.queue / 1e3}"


def missing() -> str | None:
    """A sentence that names the missing requirements of this machine."""
    if os.geteuid() != 0:
        return "namespaces need root: run it as root, or with sudo"
    if not any(os.access(os.path.join(folder, "ip"), os.X_OK) for folder in os.get_exec_path()):
        return "the command `ip` is missing: apt-get install iproute2"
    if not os.path.exists("/dev/net/tun"):
        return "/dev/net/tun is missing: modprobe tun"
    return None


def isolated(work: Callable[[], int]) -> int:
    """Runs it in a process with its own namespaces for networks, mounts and processes, which end with it; returns its exit code."""
    kernel = ctypes.CDLL(None, use_errno=True)
    if kernel.unshare(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "this machine permits no namespaces")
    child = os.fork()
    if child == 0:
        kernel.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        begin(work)
    # The terminal's interrupt reaches the child as well.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: os.kill(child, number))
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def begin(work: Callable[[], int]) -> NoReturn:
    """The first process of the namespaces."""

    def stop(number: int, _: FrameType | None) -> None:
        raise SystemExit(128 + number)

    code = 1
    try:
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, stop)
        # `ip` keeps the names of namespaces in a folder, which is to be seen in here only.
        os.makedirs("/run/netns", exist_ok=True)
        run("mount", "--make-rprivate", "/")
        run("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
        run("mount", "-t", "proc", "proc", "/proc")
        run("ip", "link", "set", "lo", "up")
        code = work()
    except KeyboardInterrupt:
        code = 130
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else 1
    except BaseException:
        sys.excepthook(*sys.exc_info())
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    if done.returncode != 0:
        raise OSError(f"{' '.join(command)} failed: {done.stderr.strip()}")


class Network:
    """Regions with their hosts; leaving the `with` block removes them."""

    def __init__(self, regions: tuple[Region, ...], line: Line, congestion: str | None = None) -> None:
        """`congestion`: the hosts' TCP congestion control, if not the machine's."""
        self.regions, self.line, self.congestion = regions, line, congestion
        self.addresses = {host: f"10.9.{r}.{h}" for r, region in enumerate(regions, 1) for h, host in enumerate(region.hosts, 1)}
        self.link: subprocess.Popen[str] | None = None

    def __enter__(self) -> Self:
        try:
            words = [self.line.words(region) for region in self.regions]
            self.link = subprocess.Popen([sys.executable, str(LINK), *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            assert self.link.stdout
            if self.link.stdout.readline() != "ready\n":
                raise OSError("the links between regions did not start")
            for number, region in enumerate(self.regions, 1):
                self.settle(number, region)
        except BaseException:
            self.remove()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.remove()

    def settle(self, number: int, region: Region) -> None:
        """Makes a region's bridge and hosts. This program has an address in each, so that its requests have no delay."""
        bridge = f"in-{region.name}"
        run("ip", "link", "add", bridge, "type", "bridge")
        run("ip", "address", "add", f"10.9.{number}.254/24", "dev", bridge)
        run("ip", "link", "set", bridge, "up")
        run("ip", "link", "set", region.name, "txqueuelen", str(INTERFACE_QUEUE), "master", bridge, "up")
        for host in region.hosts:
            run("ip", "netns", "add", host)
            port = ["ip", "link", "add", f"to-{host}", "type", "veth", "peer", "name", "eth0"]
            run(*port, "address", hardware(self.addresses[host]), "netns", host)
            run("ip", "link", "set", f"to-{host}", "master", bridge, "up")
            run(*self.at(host), "sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6")
            run("ip", "-n", host, "link", "set", "lo", "up")
            run("ip", "-n", host, "address", "add", f"{self.addresses[host]}/16", "dev", "eth0")
            run("ip", "-n", host, "link", "set", "eth0", "up")
            if self.congestion:
                # The namespace's own setting accepts only algorithms that the machine permits to all users; a route accepts all.
                run("ip", "-n", host, "route", "replace", "10.9.0.0/16", "dev", "eth0", "src", self.addresses[host], "congctl", self.congestion)
            # Links between regions carry no ARP.
            for other in self.addresses.values():
                if other != self.addresses[host]:
                    run("ip", "-n", host, "neighbour", "add", other, "lladdr", hardware(other), "dev", "eth0", "nud", "permanent")

    def at(self, host: str) -> list[str]:
        """The prefix of a command that runs on a host. `ip netns exec` would hide the command's cgroup from it."""
        return ["nsenter", f"--net=/run/netns/{host}"]

    def region(self, host: str) -> Region:
        return next(region for region in self.regions if host in region.hosts)

    def cut(self, region: Region) -> None:
        """Stops all traffic of a region until it is healed."""
        run("ip", "link", "set", region.name, "down")

    def heal(self, region: Region) -> None:
        run("ip", "link", "set", region.name, "up")

    def cut_links(self, directions: list[tuple[Region, Region]]) -> None:
        """Silently drops the packets from the first region of each pair to the second, and heals all other such cuts."""
        self.tell(",".join(["cut", *(f"{source.name}>{target.name}" for source, target in directions)]))

    @contextmanager
    def host_disconnected(self, host: str) -> Iterator[None]:
        """Silently drops all packets from and to a host, also those of this program.

        The bridge drops them, so no sender gets an error. The link stays up, and the hosts need no ARP.
        """
        port = ["bridge", "link", "set", "dev", f"to-{host}", "state"]
        run(*port, PORT_DISABLED)
        try:
            yield
        finally:
            run(*port, PORT_FORWARDING)

    @contextmanager
    def region_disconnected(self, region: Region) -> Iterator[None]:
        """Silently drops all packets between a region and the others."""
        others = [other for other in self.regions if other != region]
        self.cut_links([pair for other in others for pair in ((region, other), (other, region))])
        try:
            yield
        finally:
            self.cut_links([])

    def left(self, region: Region) -> int:
        """Bytes that have left a region, by the counters of its interface."""
        with open("/proc/net/dev") as file:
            for line in file:
                name, _, counters = line.partition(":")
                if name.strip() == region.name:
                    return int(counters.split()[8])
        raise OSError(f"there is no interface {region.name}")

    def change(self, line: Line) -> None:
        """Replaces the links of all regions; packets under way still arrive."""
        for region in self.regions:
            self.tell(line.words(region))

    def counts(self) -> dict[str, list[dict[str, int]]]:
        """Counts of the packets of each region, from it and to it."""
        return self.tell("counts")

    def tell(self, words: str) -> dict[str, list[dict[str, int]]]:
        assert self.link and self.link.stdin and self.link.stdout
        self.link.stdin.write(f"{words}\n")
        self.link.stdin.flush()
        counts: dict[str, list[dict[str, int]]] = json.loads(self.link.stdout.readline())
        return counts

    def remove(self) -> None:
        if self.link:
            self.link.kill()
            self.link.wait()
        for region in self.regions:
            links = [f"in-{region.name}", *(f"to-{host}" for host in region.hosts)]
            for command in (*(["link", "delete", link] for link in links), *(["netns", "delete", host] for host in region.hosts)):
                # It may not exist.
                subprocess.run(["ip", *command], capture_output=True, timeout=60)


def hardware(address: str) -> str:
    """The Ethernet address of 10.9.REGION.HOST, by which `link.py` finds the region."""
    region, host = address.split(".")[2:]
    return f"02:00:00:00:{int(region):02x}:{int(host):02x}"
