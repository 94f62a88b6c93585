"""Machines in network namespaces, and a cluster on them. This process is their router, and runs the commands."""

import os
import shutil
import socket
import subprocess
import threading
import urllib.request
from datetime import UTC, datetime, timedelta
from pathlib import Path

from rig import processes
from rig.polling import Poller

TIMEOUT = 90
NAME_SERVER, DEAD_NAME_SERVER = "10.0.0.53", "10.0.0.54"


def sh(command):
    subprocess.run(command, shell=True, check=True, stdout=subprocess.DEVNULL)


def ipv4(node):
    return f"10.0.{node}.2"


def ipv6(node):
    return f"2001:db8:{node}::2"


def enter(node):
    return f"nsenter --net=/run/netns/n{node}"


def create_machines(count, has_ipv4=True):
    sh("mount -t tmpfs tmpfs /run && ip link set lo up")
    for family in ("ipv4/ip_forward", "ipv6/conf/all/forwarding"):
        Path("/proc/sys/net", family).write_text("1")
    Path("/proc/sys/net/ipv6/conf/default/accept_dad").write_text("0")
    for node in range(1, count + 1):
        inside = f"{enter(node)} ip"
        sh(f"ip netns add n{node} && ip link add n{node} up type veth peer name eth0 netns n{node}")
        sh(f"{enter(node)} sh -c 'echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad'")
        sh(f"{inside} link set lo up && {inside} link set eth0 up")
        families = [(f"2001:db8:{node}::1", ipv6(node), 64)] + [(f"10.0.{node}.1", ipv4(node), 24)] * has_ipv4
        for router, address, prefix in families:
            sh(f"ip address add {router}/{prefix} dev n{node} && {inside} address add {address}/{prefix} dev eth0")
            sh(f"{inside} route add default via {router}")


def add_rule(rule, hook="forward"):
    kind = "nat hook postrouting priority srcnat" if hook == "postrouting" else f"filter hook {hook} priority filter"
    sh(f"nft 'add table inet test; add chain inet test {hook} {{ type {kind}; }}; add rule inet test {hook} {rule}'")


def replace_file(path, text):
    copy = Path(Path(path).name).absolute()
    copy.write_text(text)
    sh(f"mount --bind {copy} {path}")


def start_name_servers(addresses_of, servers=(NAME_SERVER,)):
    """Answers dbN.test with `addresses_of(N)`, and other names with NXDOMAIN. The dead server never answers."""
    sh(f"ip address add {NAME_SERVER}/32 dev lo && ip address add {DEAD_NAME_SERVER}/32 dev lo")
    add_rule(f"ip daddr {DEAD_NAME_SERVER} drop", "input")
    replace_file("/etc/resolv.conf", "".join(f"nameserver {server}\n" for server in servers))
    replace_file("/etc/nsswitch.conf", "hosts: files dns\n")
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((NAME_SERVER, 53))

    def serve():
        while True:
            query, sender = server.recvfrom(512)
            end = query.index(0, 12)
            name, kind = query[12:end], query[end + 1 : end + 5]
            exists = name[:3] == b"\x03db" and name[4:] == b"\x04test"
            family, mark = (socket.AF_INET, ".") if kind[1] == 1 else (socket.AF_INET6, ":")
            found = [
                socket.inet_pton(family, text)
                for text in (addresses_of(int(name[3:4])) if exists else [])
                if mark in text
            ]
            records = [b"\xc0\x0c" + kind + bytes([0, 0, 0, 30, 0, len(address)]) + address for address in found]
            header = query[:2] + bytes([0x85, 0x80 if exists else 0x83, 0, 1, 0, len(records), 0, 0, 0, 0])
            server.sendto(header + query[12 : end + 5] + b"".join(records), sender)

    threading.Thread(target=serve, daemon=True).start()


until = Poller(TIMEOUT, interval_seconds=0.3)


class Cluster:
    """The nodes of `synod init`, each on its machine. `hosts` are their recorded addresses, `reach` the real ones."""

    def __init__(self, synod, hosts, regions, options=(), reach=ipv4):
        self.synod, self.processes, self.last_output = synod, {}, ""
        self.nodes = range(1, len(hosts) + 1)
        self.reach = lambda node: f"[{reach(node)}]" if ":" in reach(node) else reach(node)
        self.deadline = (datetime.now(UTC) + timedelta(hours=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
        nodes = [f"--node={host},{region}" for host, region in zip(hosts, regions, strict=True)]
        subprocess.run([synod, "init", "shop", "--insecure", *nodes, *options], check=True, stdout=subprocess.DEVNULL)

    def start(self, *nodes, settings=()):
        for node in nodes:
            options = [
                f"--settings=shop/n{node}/synod.toml",
                f"--bootstrap={self.deadline}",
                "--set=storage.reserve_bytes=16MiB",
                *(f"--set={setting}" for setting in settings),
            ]
            command = [*enter(node).split(), self.synod, "start", *options]
            self.processes[node] = processes.start(command, Path(f"n{node}.log"))

    def kill(self, *nodes):
        processes.kill(*map(self.processes.pop, nodes))

    def wipe(self, node):
        shutil.rmtree(f"shop/n{node}/data")

    def log(self, node):
        return Path(f"n{node}.log").read_text()

    def get(self, node, path):
        with urllib.request.urlopen(f"http://{self.reach(node)}:7480{path}", timeout=TIMEOUT) as response:
            return response.read().decode()

    def metric(self, node, series):
        samples = dict(line.rsplit(" ", 1) for line in self.get(node, "/metrics").splitlines())
        return float(samples[series])

    def execute(self, command):
        """Returns whether the command succeeds. Its output is in `last_output`."""
        environment = os.environ | {"SYNOD_CLI_TOKEN_FILE": "shop/admin.token", "ETCDCTL_API": "3"}
        done = subprocess.run(
            command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT
        )
        self.last_output = done.stdout
        return done.returncode == 0

    def run(self, line, at=(1,)):
        return self.execute(
            [self.synod, *line.split(), "--endpoints=" + ",".join(f"{self.reach(node)}:7480" for node in at)]
        )

    def await_output(self, line, *parts, at=(1,)):
        def has_parts():
            self.run(line, at)
            return all(part in self.last_output for part in parts)

        until(f"synod {line} prints {parts}", has_parts)
        return self.last_output

    def await_writes(self, *nodes):
        for node in nodes:
            put = ["etcdctl", f"--endpoints={self.reach(node)}:2379", "--command-timeout=3s", "put", "key", "value"]
            until(f"a write at n{node}", lambda put=put: self.execute(put))
