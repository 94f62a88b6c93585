"""Plain streams from one host to another, to measure the link between them. Both use the same clock, because they are on one machine.

`wan.py --check` starts them. By hand, with python3:
       probe.py udp-in ADDRESS          prints what came, as JSON, once nothing has come for a second
       probe.py udp-out ADDRESS MBIT SECONDS
       probe.py tcp-in ADDRESS          prints how many bytes came, and for how long
       probe.py tcp-out ADDRESS SECONDS
"""

import json
import socket
import struct
import subprocess
import sys
import time
from typing import Any

from network import Line, Network, Region

PORT = 7
DATAGRAM = 1200
# With its headers: Ethernet, IP, UDP.
FRAME = DATAGRAM + 42
SILENCE = 1.0
FIRST = 30.0


UDP_SECONDS = 4
TCP_SECONDS = 8
HEAD = "Mbit/s | lost on a hop | of datagrams lost | ms there | ms in a full queue | Mbit/s of datagrams | of TCP, cubic | of TCP, BBR"


def stream(network: Network, hosts: tuple[str, str], kind: str, *words: float) -> dict[str, Any]:
    """One stream between two hosts, and its result."""
    source, target = hosts
    address = network.addresses[target]
    receiver = subprocess.Popen([*network.at(target), sys.executable, __file__, f"{kind}-in", address], stdout=subprocess.PIPE, text=True)
    assert receiver.stdout
    with receiver:
        receiver.stdout.readline()
        command = [*network.at(source), sys.executable, __file__, f"{kind}-out", address]
        subprocess.run([*command, *map(str, words)], check=True, timeout=60)
        came: dict[str, Any] = json.loads(receiver.stdout.read())
    return came


def soundings(regions: tuple[Region, ...], line: Line) -> str:
    """The properties of the way from the first region to the second: a row for `HEAD`."""
    hosts, tcp = (regions[0].hosts[0], regions[1].hosts[0]), []
    with Network(regions, line) as network:
        half = stream(network, hosts, "udp", line.mbit / 2, UDP_SECONDS)
        full = stream(network, hosts, "udp", line.mbit * 1.3, UDP_SECONDS)
    for control in ("cubic", "bbr"):
        with Network(regions, line, control) as network:
            came = stream(network, hosts, "tcp", TCP_SECONDS)
            tcp.append(came["bytes"] * 8 / came["seconds"] / 1e6)
    lost = 1 - half["arrived"] / half["sent"]
    figures = [f"{lost:.2%}", *(f"{value:.1f}" for value in (half["least_ms"], full["median_ms"] - half["least_ms"], full["mbit"], *tcp))]
    return " | ".join([f"{line.mbit:g}", f"{line.loss:g} %", *figures])


def udp_in(address: str) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
        server.bind((address, PORT))
        print("ready", flush=True)
        server.settimeout(FIRST)
        times, sent = [], 0
        try:
            while True:
                datagram = server.recv(2048)
                now = time.monotonic()
                number, since = struct.unpack_from("<Qd", datagram)
                times.append((now, now - since))
                sent = max(sent, number + 1)
                server.settimeout(SILENCE)
        except TimeoutError:
            pass
    delays = sorted(delay for _, delay in times)
    span = times[-1][0] - times[0][0] if times else 0.0
    print(json.dumps({
        "sent": sent,
        "arrived": len(times),
        "least_ms": delays[0] * 1e3 if delays else None,
        "median_ms": delays[len(delays) // 2] * 1e3 if delays else None,
        "most_ms": delays[-1] * 1e3 if delays else None,
        "mbit": len(times) * FRAME * 8 / span / 1e6 if span else 0.0,
    }))


def udp_out(address: str, mbit: float, seconds: float) -> None:
    gap, number = FRAME * 8 / (mbit * 1e6), 0
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.connect((address, PORT))
        begun = time.monotonic()
        while (now := time.monotonic()) < begun + seconds:
            while begun + number * gap <= now:
                client.send(struct.pack("<Qd", number, time.monotonic()).ljust(DATAGRAM, b"\0"))
                number += 1
            time.sleep(gap)


def tcp_in(address: str) -> None:
    with socket.create_server((address, PORT)) as server:
        print("ready", flush=True)
        server.settimeout(FIRST)
        client, _ = server.accept()
        with client:
            total, begun, end = 0, time.monotonic(), 0.0
            while part := client.recv(1 << 20):
                total, end = total + len(part), time.monotonic()
    print(json.dumps({"bytes": total, "seconds": end - begun}))


def tcp_out(address: str, seconds: float) -> None:
    with socket.create_connection((address, PORT)) as client:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            client.send(bytes(1 << 16))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["udp-in", address]:
            udp_in(address)
        case ["udp-out", address, mbit, seconds]:
            udp_out(address, float(mbit), float(seconds))
        case ["tcp-in", address]:
            tcp_in(address)
        case ["tcp-out", address, seconds]:
            tcp_out(address, float(seconds))
        case _:
            sys.exit(__doc__)
