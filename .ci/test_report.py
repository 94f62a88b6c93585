"""Prints the slowest tests in a JUnit report, and the tests that have left something out."""

import re
import sys
from xml.etree import ElementTree

SLOWEST_COUNT = 10


def main(report: str) -> None:
    durations: dict[str, float] = {}
    for case in ElementTree.parse(report).iter("testcase"):
        name = f"{case.attrib['classname']} {case.attrib['name']}"
        durations[name] = float(case.get("time", 0))
        for reason in sorted(set(re.findall(r"LEFT OUT: (.*)", "".join(case.itertext())))):
            print(f"LEFT OUT: {name}: {reason}", file=sys.stderr)
    print("The slowest tests:")
    for name in sorted(durations, key=durations.__getitem__, reverse=True)[:SLOWEST_COUNT]:
        print(f"{durations[name]:6.0f} s  {name}")


if __name__ == "__main__":
    main(sys.argv[1])
