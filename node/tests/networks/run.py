#!/usr/bin/env python3
"""Runs real nodes on networks with DNS failures, NAT, IPv6 and firewalls. Each case has its own namespaces."""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cases
import host_probes

CASES = cases.CASES | host_probes.CASES
UNSHARE = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]


def run_inside(synod, case):
    clusters = []
    try:
        CASES[case](synod, clusters.append)
    except BaseException:
        for cluster in clusters:
            print(f"--- the last command\n{cluster.last_output}")
            for log in sorted(Path().glob("n*.log")):
                print(f"--- {log}", *log.read_text().splitlines()[-15:], sep="\n", flush=True)
        raise


def run_case(synod, case):
    begun = time.monotonic()
    environment = {
        key: value
        for key, value in os.environ.items()
        if not key.startswith(("SYNOD_", "ETCDCTL_")) and "proxy" not in key.lower()
    }
    with tempfile.TemporaryDirectory() as directory:
        command = [*UNSHARE, sys.executable, "-B", Path(__file__).resolve(), synod, case, "--inside"]
        done = subprocess.run(
            command,
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
    return done, time.monotonic() - begun


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", type=os.path.abspath, help="the binary")
    parser.add_argument("cases", nargs="*", metavar="case", help=f"by default all of: {', '.join(CASES)}")
    parser.add_argument("--verbose", action="store_true", help="also prints the output of the cases that pass")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if unknown := set(arguments.cases) - CASES.keys():
        parser.error(f"there is no case {', '.join(unknown)}")
    if arguments.inside:
        return run_inside(arguments.synod, arguments.cases[0])
    if subprocess.run([*UNSHARE, "true"]).returncode != 0:
        return print("LEFT OUT: the tests of networks, because this user may not create namespaces")
    names, failures = arguments.cases or list(CASES), 0
    with ThreadPoolExecutor(max_workers=2 * os.cpu_count()) as pool:
        for case, (done, seconds) in zip(
            names, pool.map(lambda case: run_case(arguments.synod, case), names), strict=True
        ):
            failures += done.returncode != 0
            print(f"{case}: {'FAILED' if done.returncode else 'ok'} ({seconds:.0f} s)", flush=True)
            if done.returncode or arguments.verbose:
                print(done.stdout, flush=True)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
