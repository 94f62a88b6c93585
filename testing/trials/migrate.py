#!/usr/bin/env python3
"""Trials of `synod migrate` with real clusters on this machine. `./dev trial migrate` installs what they need.

clients   moves Kubernetes' API server, Patroni and etcd's own client from etcd to a keyspace and back, while they write
kills     kills the command, both leaders and both lines at each step of the switch
large     copies a million keys, and measures what writers on both sides notice
"""

import argparse
import os
import tempfile

import migrate_clients
import migrate_kills
import migrate_large
from rig import peer
from rig.cluster import run_script

TRIALS = {"clients": migrate_clients.run, "kills": migrate_kills.run, "large": migrate_large.run}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trial", choices=TRIALS)
    parser.add_argument("--synod", required=True, type=os.path.abspath)
    parser.add_argument("--etcd", help="the old etcd [default: one of version 3.5 or newer]")
    parser.add_argument("--apiserver", help="clients: kube-apiserver")
    parser.add_argument("--patroni", help="clients: a folder with Patroni's Python packages")
    parser.add_argument("--only", default="", help="kills: only the cases with this text")
    parser.add_argument("--keys", type=int, default=1_000_000, help="large: keys of 2,000 bytes")
    parser.add_argument("--rate", help="large: the command's --rate")
    parser.add_argument("--backup", help="large: the file with these keys, which is made if it is missing")
    parser.add_argument("--dir", default=tempfile.gettempdir(), help="where the data folders are made")
    parser.add_argument("--keep", action="store_true", help="keeps them")
    arguments = parser.parse_args()
    arguments.etcd = arguments.etcd or peer.find()
    arguments.system, arguments.set = "majority", []
    TRIALS[arguments.trial](arguments)
    return 0


if __name__ == "__main__":
    run_script(main)
