"""Gives the scripts of this directory their parts of `testing/rig`, as do `peer.py` and `rows.py`."""

import sys
from pathlib import Path

# These scripts also run without ./dev, which sets PYTHONPATH.
sys.path.append(str(Path(__file__).resolve().parents[2] / "testing"))

from rig.cluster import Etcd, Failed, Synod, fetch, run_script
from rig.ports import free_port

__all__ = ["Etcd", "Failed", "Synod", "fetch", "free_port", "run_script"]
