#!/usr/bin/env python3
"""Draws the pictures in this directory, with data of a real cluster that has an outage (../test/outage.py). It takes about five minutes.

    preview.py --synod PATH
"""

import argparse
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "test"))

from outage import HERE, Renderer, recorded_outage

RECOVERED = "Five nodes lose the leader's region, then their quorum, then every node, and recover."
STOPPED = "Three of five nodes are down, and writes have stopped."


def draw(recording, renderer):
    pictures = [(path.stem, path.stem, "recovered", RECOVERED) for path in sorted(HERE.glob("*.json"))]
    pictures.append(("synod-overview-outage", "synod-overview", "no quorum", STOPPED))
    views = [recording.view(uid, phase, caption=caption, picture=str(HERE / "preview" / f"{name}.png")) for name, uid, phase, caption in pictures]
    renderer.render(recording, views)
    print(f"preview: {len(views)} pictures")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True)
    arguments = parser.parse_args()
    renderer = Renderer()
    with recorded_outage(arguments.synod, phase_seconds=40) as recording:
        draw(recording, renderer)


if __name__ == "__main__":
    main()
