"""The links between regions: delays, drops and queues packets between hosts of different regions. `network.py` starts it.

Each region has one link to the middle of the ocean, with a way there and a way back. A way is a router's port: packets queue for a line
with a certain rate, a full queue drops them, and packets on the line may be lost. Packets of one way never overtake each other.

One process does all this, with an Ethernet interface for each region: on few cores a chain of several programs would cost more and add delays.

Arguments: one REGION,MILLISECONDS,PERCENT,BYTES_PER_SECOND,QUEUE_BYTES for each region. An interface of the name REGION is made; the rest holds
for each way. Lines of that form on the standard input change a region. The line cut,FROM>TO,... drops all packets in these directions,
and heals all others. Each line is answered with the counts of all packets, as JSON. It ends with that input.
"""

import errno
import fcntl
import json
import os
import random
import select
import signal
import struct
import sys
import time
from collections import deque
from dataclasses import asdict, dataclass

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000

# Hosts have the addresses 02:00:00:00:REGION:HOST.
HOSTS = b"\x02\0\0\0"
FRAME = 2048
# Frames from one region before the next region is served.
BURST = 64
LONGEST_PAUSE = 0.5
# Seconds: packets that come or are due within this time share one wake-up.
TICK = 0.0005


@dataclass
class Counts:
    """Counts of the packets of one way."""

    carried: int = 0
    lost: int = 0
    dropped: int = 0


class Way:
    """One direction of a region's link."""

    def __init__(self) -> None:
        # Seconds, share of packets, bytes a second; and the queue's length as the time that the line takes for it.
        self.delay = self.loss = self.rate = self.patience = 0.0
        # The time when the line will have sent the whole queue.
        self.idle = 0.0
        self.under_way: deque[tuple[float, bytes]] = deque()
        self.counts = Counts()

    def take(self, now: float, frame: bytes) -> None:
        begin = max(now, self.idle)
        sent = begin + len(frame) / self.rate
        # An idle line accepts every packet.
        if begin > now and sent - now > self.patience:
            self.counts.dropped += 1
            return
        self.idle = sent
        if self.loss and random.random() < self.loss:
            self.counts.lost += 1
            return
        self.counts.carried += 1
        self.under_way.append((sent + self.delay, frame))


class Region:
    def __init__(self, name: str) -> None:
        self.name = name
        self.interface = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(self.interface, TUNSETIFF, struct.pack("16sH22x", self.name.encode(), IFF_TAP | IFF_NO_PI))
        self.there, self.back = Way(), Way()
        # The names of the regions that this region's packets do not reach.
        self.cut_from: set[str] = set()

    def change(self, milliseconds: str, percent: str, rate: str, room: str) -> None:
        for way in (self.there, self.back):
            way.delay, way.loss, way.rate = float(milliseconds) / 1e3, float(percent) / 100, float(rate)
            way.patience = float(room) / way.rate

    def read(self, now: float) -> None:
        """Takes the packets of the region's hosts to other regions."""
        for _ in range(BURST):
            try:
                frame = os.read(self.interface, FRAME)
            except OSError as error:
                # No more packets, or the region is cut off.
                if error.errno in (errno.EAGAIN, errno.EIO, errno.EBADFD):
                    return
                raise
            if frame.startswith(HOSTS):
                self.there.take(now, frame)

    def write(self, frame: bytes) -> None:
        try:
            os.write(self.interface, frame)
        except OSError as error:
            if error.errno not in (errno.EAGAIN, errno.EIO, errno.ENOBUFS):
                raise


def carry(regions: list[Region], now: float) -> float:
    """Delivers all packets that are due; returns the time of the next one."""
    soonest = now + LONGEST_PAUSE
    for region in regions:
        queue = region.there.under_way
        while queue and queue[0][0] <= now:
            due, frame = queue.popleft()
            # Regions count from 1.
            if 0 < frame[4] <= len(regions) and regions[frame[4] - 1].name not in region.cut_from:
                regions[frame[4] - 1].back.take(due, frame)
        if queue:
            soonest = min(soonest, queue[0][0])
    for region in regions:
        queue = region.back.under_way
        while queue and queue[0][0] <= now:
            region.write(queue.popleft()[1])
        if queue:
            soonest = min(soonest, queue[0][0])
    return soonest


def hurry() -> None:
    """Gives the link's process priority over other work of the machine."""
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    except OSError:
        os.nice(-20)


def main() -> None:
    regions = []
    for words in sys.argv[1:]:
        name, *line = words.split(",")
        regions.append(Region(name))
        regions[-1].change(*line)
    hurry()
    # The parent program handles the terminal's interrupt.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    print("ready", flush=True)
    readers = {region.interface: region for region in regions}
    while True:
        soonest = carry(regions, time.monotonic())
        # Unlike poll, it can wait for less than a millisecond.
        ready, _, _ = select.select([*readers, sys.stdin], [], [], max(0.0, soonest - time.monotonic()))
        now = time.monotonic()
        for source in ready:
            if source in readers:
                readers[source].read(now)
            elif words := sys.stdin.readline().strip():
                name, *line = words.split(",")
                for region in regions:
                    if name == "cut":
                        region.cut_from = {other.name for other in regions if f"{region.name}>{other.name}" in line}
                    elif region.name == name:
                        region.change(*line)
                print(json.dumps({region.name: [asdict(region.there.counts), asdict(region.back.counts)] for region in regions}), flush=True)
            else:
                return
        time.sleep(TICK)


if __name__ == "__main__":
    main()
