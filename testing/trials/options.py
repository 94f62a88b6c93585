"""Command-line options that the benchmarks share."""

import argparse
import math
import os
import shutil
import tempfile
from collections.abc import Callable


def executable(path: str) -> str:
    """Returns the absolute path of a program. A bare name is looked up in the working directory, and then in PATH."""
    expanded = os.path.expanduser(path)
    if not (found := shutil.which(os.path.abspath(expanded)) or shutil.which(expanded)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return os.path.abspath(found)


def require_executable(parser: argparse.ArgumentParser, option: str, path: str) -> str:
    """Like `executable`, for a value that is known or needed only after parsing."""
    try:
        return executable(path)
    except argparse.ArgumentTypeError as error:
        parser.error(f"argument --{option}: {error}")


def among(*known: str) -> Callable[[str], list[str]]:
    """Reads a list of some of these words."""

    def read(text: str) -> list[str]:
        found = text.split(",")
        if unknown := [word for word in found if word not in known]:
            raise argparse.ArgumentTypeError(f"there is no {', '.join(unknown)}; there are {', '.join(known)}")
        return found

    return read


def positive(kind: Callable[[str], float]) -> Callable[[str], float]:
    """Reads an `int` or a `float` above 0."""

    def number(text: str) -> float:
        if not 0 < (value := kind(text)) < math.inf:
            raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
        return value

    return number


def add_cluster_options(parser: argparse.ArgumentParser, any_system: bool = True) -> None:
    """Adds the options that `rig.cluster.Synod` reads, except for the binary."""
    if any_system:
        parser.add_argument("--system", help="Synod's quorum system")
    parser.set_defaults(system="majority")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of Synod's nodes")
    parser.add_argument("--dir", default=tempfile.gettempdir(), help="where the data goes: choose the disk to measure")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
