#!/usr/bin/env python3
"""Measures a three-member etcd and a three-node Synod on this machine, one after the other, with the same generator.

Both clusters run on loopback with their data on the same disk and fsync on, never at the same time. Rounds alternate, and each cell of the
table is the median of its rounds, so a noisy neighbour hits both. The generator is `synod bench`; its CPU and the servers' CPU are shown
per request, because on few cores they compete for processors.

Examples:
  node/bench/compare.py --synod target/release/synod --rounds 3 --duration 5 --clients 64,256
  node/bench/compare.py --synod target/release/synod --table        every row of docs/reference/performance.md, in about ten minutes a round

Exit codes: 0 measured; 1 a cluster did not start or the generator failed; 2 wrong arguments.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys

import peer
from clusters import Etcd, Failed, Synod, run_script
from rows import Rows, table


def measure(arguments, cluster, clients):
    """One run of the generator; its JSON with the servers' CPU added."""
    endpoints = ",".join(f"127.0.0.1:{port}" for port in cluster.clients)
    command = [
        arguments.synod, "bench", *arguments.operation.split(), "--endpoints", endpoints, "--clients", str(clients),
        "--value-size", str(arguments.value_size), "--duration", f"{arguments.duration}s", "--warm-up", "1s",
        "-o", "json",
    ]
    if arguments.target == "leader":
        command.append("--target-leader")
    before = cluster.cpu_seconds()
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=arguments.duration + 60)
    except subprocess.TimeoutExpired as error:
        raise Failed(f"{cluster.name}: the generator did not end\n{cluster.logs()}") from error
    if done.returncode != 0:
        raise Failed(f"{cluster.name}: the generator failed: {done.stderr.strip()}{done.stdout}\n{cluster.logs()}")
    result = json.loads(done.stdout)
    # CPU was counted over warm-up and measurement, requests over the measurement only.
    span = (result["seconds"] + 1) / result["seconds"]
    requests = sum(kind["requests"] for kind in result["latency_ms"].values()) * span
    result["server_cpu_us"] = (cluster.cpu_seconds() - before) / max(requests, 1) * 1e6
    result["generator_cpu_us"] = result["generator_cpu_seconds"] / max(requests, 1) * 1e6
    result["resident_mib"] = cluster.resident_mib()
    return result


def latency(result, key):
    kinds = [kind for kind in result["latency_ms"].values() if kind["requests"] > 0]
    return max(kind[key] for kind in kinds)


COLUMNS = [
    ("requests/s", lambda result: result["throughput_rps"], "{:,.0f}"),
    ("p50 ms", lambda result: latency(result, "p50"), "{:.2f}"),
    ("p99 ms", lambda result: latency(result, "p99"), "{:.2f}"),
    ("p99.9 ms", lambda result: latency(result, "p99_9"), "{:.2f}"),
    ("server us/req", lambda result: result["server_cpu_us"], "{:.0f}"),
    ("generator us/req", lambda result: result["generator_cpu_us"], "{:.0f}"),
    ("RSS MiB", lambda result: result["resident_mib"], "{:.0f}"),
]


def show(results, clients):
    """The table: a line for each system and number of clients, then the ratio of Synod to etcd."""
    print(f"{'':22}" + "".join(f"{name:>18}" for name, _, _ in COLUMNS))
    for count in clients:
        medians = {}
        for name in ("etcd", "synod"):
            runs = results.get((name, count), [])
            if not runs:
                continue
            medians[name] = [statistics.median(value(run) for run in runs) for _, value, _ in COLUMNS]
            cells = "".join(f"{form.format(median):>18}" for median, (_, _, form) in zip(medians[name], COLUMNS))
            errors = sum(sum(run["errors"].values()) for run in runs)
            print(f"{name + f', {count} clients':22}{cells}" + (f"  {errors} errors" if errors else ""))
        if len(medians) == 2:
            ratios = [synod / etcd if etcd else float("nan") for etcd, synod in zip(medians["etcd"], medians["synod"])]
            print(f"{'synod / etcd':22}" + "".join(f"{ratio:>17.2f}x" for ratio in ratios))


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", default="target/release/synod", help="the binary; also the generator")
    parser.add_argument("--etcd", help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--table", action="store_true", help="measure every kind of work, and print a table in Markdown")
    parser.add_argument("--sizes", action="store_true", help="the rows of that table for sizes of values, with compaction")
    parser.add_argument("--only", choices=["etcd", "synod"], help="measure one of them")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--duration", type=int, default=5, help="seconds of each measurement")
    parser.add_argument("--clients", default="64,256", help="numbers of clients, separated by commas")
    parser.add_argument("--value-size", type=int, default=256)
    parser.add_argument("--operation", default="put", help='operation of `synod bench`, for example "txn-put --ops 100"')
    parser.add_argument("--target", choices=["all", "leader"], default="all", help="which members clients talk to")
    parser.add_argument("--system", default="majority", help="Synod's quorum system")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of Synod's nodes")
    parser.add_argument("--dir", default=".", help="where data folders are made: choose the disk to measure")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    parser.add_argument("--json", metavar="FILE", help="write every result there")
    arguments = parser.parse_args()
    arguments.synod = os.path.abspath(arguments.synod)
    arguments.etcd = os.path.abspath(arguments.etcd) if arguments.etcd else arguments.only != "synod" and peer.find()
    arguments.clients = [int(count) for count in arguments.clients.split(",")]
    return arguments


def rounds(arguments, systems):
    """Each round of each system; the order changes with every round."""
    for number in range(arguments.rounds):
        for system in systems if number % 2 == 0 else reversed(systems):
            yield number + 1, system


def every_row(arguments, systems):
    """Measures every row, round after round, and prints the table of all rounds."""
    runs = {}
    for number, system in rounds(arguments, systems):
        print(f"round {number}: {system.name}", file=sys.stderr)
        rows = Rows(arguments.synod, lambda system=system: system(arguments), arguments.duration)
        measured = rows.measure() if arguments.table else rows.measure_sizes()
        runs.setdefault(system.name, []).append(measured)
        print(json.dumps(measured), file=sys.stderr)
    if len(runs) == 2:
        print(table(runs))


def main():
    arguments = parse()
    systems = [system for system in (Etcd, Synod) if arguments.only in (None, system.name)]
    for system in systems:
        binary = arguments.etcd if system is Etcd else arguments.synod
        if not os.access(binary, os.X_OK):
            print(f"compare: {binary} is not an executable file", file=sys.stderr)
            return 2
    results = {}
    if arguments.table or arguments.sizes:
        every_row(arguments, systems)
        return 0
    for number, system in rounds(arguments, systems):
        with system(arguments) as cluster:
            for clients in arguments.clients:
                result = measure(arguments, cluster, clients)
                results.setdefault((system.name, clients), []).append(result)
                print(
                    f"round {number}: {system.name}, {clients} clients: "
                    f"{result['throughput_rps']:,.0f} requests/s, p99 {latency(result, 'p99'):.2f} ms",
                    file=sys.stderr,
                )
    show(results, arguments.clients)
    if arguments.json:
        with open(arguments.json, "w") as file:
            json.dump([{"system": name, "clients": clients, "runs": runs} for (name, clients), runs in results.items()], file, indent=1)
    return 0


if __name__ == "__main__":
    run_script(main)
