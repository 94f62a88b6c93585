#!/usr/bin/env python3
"""Plots puts a second over the size of values, the cluster, the store and the number of clients, for etcd and for Synod.

Each point is one run of `synod bench put` on clusters as in compare.py, one after the other, never at the same time. One thing changes in
each curve; the others stay at 256-byte values, three members, 100,000 keys and 64 clients. For the curve over keys each store is filled
first, and then left alone until its background work is done. Both systems take their points in turn, so that a noisy neighbour hits both.
Takes about half an hour; points in the file of --json are not measured again, so an interrupted run can be continued.

Example:
  node/bench/curves.py --synod target/release/synod --json curves.json --svg curves.svg

Exit codes: 0 measured; 1 a cluster did not start or the generator failed; 2 wrong arguments.
"""

import argparse
import json
import math
import os
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field

import peer
from clusters import Cluster, Etcd, Synod, run_script
from rows import PREFILL, Work, measured

SIZES = [100, 1_000, 10_000, 100_000, 1_000_000]
MEMBERS = [1, 3, 5, 7, 9]
KEYS = [1_000, 10_000, 100_000, 1_000_000, 10_000_000]
# Three members of etcd take 24 GB for ten million.
MOST_KEYS_OF_ETCD = 1_000_000
CLIENTS = [1, 10, 100, 1_000, 10_000]
SYSTEMS: dict[str, tuple[type[Cluster], str]] = {"etcd": (Etcd, "#d1495b"), "synod": (Synod, "#2364aa")}

Points = dict[str, list[tuple[int, float]]]


@dataclass
class Curve:
    """Puts a second of each system, for each value of one parameter."""

    title: str
    unit: str
    points: Points = field(default_factory=lambda: {name: [] for name in SYSTEMS})


class Meter:
    """Runs the generator on clusters of either kind."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.measured: dict[str, dict[str, list[list[float]]]] = {}
        if arguments.json and os.path.exists(arguments.json):
            with open(arguments.json) as file:
                self.measured = json.load(file)

    def curve(
        self, title: str, unit: str, places: list[int], work: Callable[[int], Work], members: Callable[[int], int] | None = None,
        most_of_etcd: float = math.inf,
    ) -> Curve:
        """All points of a curve. With `members` each point has a cluster of its own; otherwise one cluster has them all in turn."""
        curve = Curve(title, unit)
        for name, known in self.measured.get(title, {}).items():
            curve.points[name] = [(int(at), value) for at, value in known]
        missing = [(at, name) for at in places for name in SYSTEMS if at not in dict(curve.points[name])]
        missing = [(at, name) for at, name in missing if name != "etcd" or at <= most_of_etcd]
        groups = [(name, [at]) for at, name in missing]
        if members is None:
            groups = [(name, [at for at, of in missing if of == name]) for name in SYSTEMS]
        for name, group in groups:
            if group:
                kind, _ = SYSTEMS[name]
                with kind(self.arguments, members=members(group[0]) if members else 3) as cluster:
                    for at in group:
                        self.point(curve, at, cluster, work(at))
        return curve

    def point(self, curve: Curve, at: int, cluster: Cluster, work: Work) -> None:
        run = measured(self.arguments.synod, cluster, work, self.arguments.duration)
        curve.points[cluster.name].append((at, run["per second"]))
        curve.points[cluster.name].sort()
        print(f"{curve.title} {at:,}: {cluster.name} {run['per second']:,.0f} a second, p99 {run['p99 ms']:.1f} ms", file=sys.stderr)
        self.measured[curve.title] = {name: [list(point) for point in points] for name, points in curve.points.items()}
        if self.arguments.json:
            with open(self.arguments.json, "w") as file:
                json.dump(self.measured, file, indent=1)

    def curves(self) -> list[Curve]:
        def put(clients: int = 64, value: int = 256, operation: str = "put") -> Work:
            return Work("put", operation, clients, value)

        keys = [count for count in KEYS if count <= self.arguments.most_keys]
        return [
            # No more than 100 MB in all, so that disks and memory have the same influence at each size.
            self.curve(
                "Size of a value", "B", SIZES,
                lambda size: put(value=size, operation=f"put --key-space {min(100_000, 100_000_000 // size)}"), lambda _: 3,
            ),
            self.curve("Members", "", MEMBERS, lambda _: put(), lambda count: count),
            self.curve("Clients at once", "", CLIENTS, lambda count: put(clients=count)),
            self.curve(
                "Keys in the store", "", keys, lambda count: put(operation=f"put{PREFILL} --key-space {count}"),
                most_of_etcd=MOST_KEYS_OF_ETCD,
            ),
        ]


WIDTH, HEIGHT = 350, 170
LEFT, TOP, RIGHT, BOTTOM = 62, 40, 24, 34


def short(number: float) -> str:
    """1500 as 1.5k, for the labels of an axis."""
    for size, letter in ((1e6, "M"), (1e3, "k")):
        if number >= size:
            return f"{number / size:.3g}{letter}"
    return f"{number:.3g}"


def panel(curve: Curve, left: int, top: int) -> str:
    """One curve: its horizontal axis is logarithmic, except for the number of members."""
    places = [at for at, _ in curve.points["synod"]]
    scale = math.log10 if places[-1] > 10 * places[0] else float
    first, last = scale(places[0]), scale(places[-1])
    highest = max(value for points in curve.points.values() for _, value in points)

    def x(at: int) -> float:
        return left + LEFT + WIDTH * (scale(at) - first) / (last - first)

    def y(value: float) -> float:
        return top + TOP + HEIGHT * (1 - value / highest)

    parts = [f'<text x="{left + LEFT}" y="{top + 24}" class="title">{curve.title}</text>']
    for share in (0, 0.5, 1):
        at = y(highest * share)
        parts.append(f'<line x1="{left + LEFT}" y1="{at:.1f}" x2="{left + LEFT + WIDTH}" y2="{at:.1f}" class="grid"/>')
        parts.append(f'<text x="{left + LEFT - 8}" y="{at + 4:.1f}" class="tick" text-anchor="end">{short(highest * share)}</text>')
    for place in places:
        label = f"{short(place)}{curve.unit}"
        parts.append(f'<text x="{x(place):.1f}" y="{top + TOP + HEIGHT + 18}" class="tick" text-anchor="middle">{label}</text>')
    for name, (_, colour) in SYSTEMS.items():
        line = " ".join(f"{x(at):.1f},{y(value):.1f}" for at, value in curve.points[name])
        parts.append(f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>')
        for at, value in curve.points[name]:
            parts.append(f'<circle cx="{x(at):.1f}" cy="{y(value):.1f}" r="3" fill="{colour}"><title>{name}: {value:,.0f}</title></circle>')
    return "\n".join(parts)


def picture(curves: list[Curve]) -> str:
    across, down = LEFT + WIDTH + RIGHT, TOP + HEIGHT + BOTTOM
    body = "\n".join(panel(curve, across * (index % 2), 24 + down * (index // 2)) for index, curve in enumerate(curves))
    names = "".join(
        f'<tspan dx="14" fill="{colour}" font-weight="600">{name.replace("synod", "Synod")}</tspan>' for name, (_, colour) in SYSTEMS.items()
    )
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {2 * across} {24 + down * ((len(curves) + 1) // 2)}" font-family="sans-serif">\n'
        "<style>.title{font-size:13px;font-weight:600;fill:#222}.tick{font-size:11px;fill:#555}.grid{stroke:#ddd;stroke-width:.6}</style>\n"
        f'<rect width="100%" height="100%" fill="#fff"/>\n<text x="{LEFT}" y="20" font-size="13" fill="#222">Puts a second{names}</text>\n{body}\n</svg>\n'
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", default="target/release/synod", help="the binary; also the generator")
    parser.add_argument("--etcd", help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--duration", type=int, default=3, help="seconds of each measurement")
    parser.add_argument("--most-keys", type=int, default=KEYS[-1], help="the largest store")
    parser.add_argument("--dir", default=tempfile.gettempdir(), help="where data folders are made: choose the disk to measure")
    parser.add_argument("--json", metavar="FILE", help="where the figures go, and earlier ones come from")
    parser.add_argument("--svg", metavar="FILE", help="where the picture goes")
    arguments = parser.parse_args()
    arguments.system, arguments.set, arguments.keep = "majority", [], False
    arguments.synod = os.path.abspath(arguments.synod)
    arguments.etcd = os.path.abspath(arguments.etcd) if arguments.etcd else peer.find()
    curves = Meter(arguments).curves()
    if arguments.svg:
        with open(arguments.svg, "w") as file:
            file.write(picture(curves))
    for curve in curves:
        print(curve.title)
        theirs = dict(curve.points["etcd"])
        for at, ours in curve.points["synod"]:
            beside = f"{theirs[at]:>10,.0f} {ours:>10,.0f} {ours / theirs[at]:>7.2f}×" if at in theirs else f"{'–':>10} {ours:>10,.0f}"
            print(f"{at:>12,} {beside}")
    return 0


if __name__ == "__main__":
    run_script(main)
