"""Compares the public API of the library crates in the working tree with that of a commit. `./dev api` runs it.

    cargo build --message-format json ... | check.py COMMIT

Both versions are documented against the third-party libraries of that build, so none of them is compiled again.
"""

import itertools
import json
import os
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from surface import Json, Surface, breaking_changes

ROOT = Path(__file__).resolve().parents[2]
# Each crate depends only on those before it.
CRATES = ["quorum", "paxos", "storage"]
# Functions that the last release calls, and their names in the present libraries.
RENAMED = {"postcard::to_allocvec": "postcard::to_vec"}


class Libraries(NamedTuple):
    """The compiled file of each direct dependency of the workspace, and the directories of all dependencies."""

    files: dict[str, Path]
    directories: set[Path]


def built_libraries(messages: Iterable[str]) -> Libraries:
    """Reads the libraries from cargo's messages."""
    artifacts = [message for message in map(json.loads, messages) if message["reason"] == "compiler-artifact"]
    # Build scripts have their own copies of some libraries, which are not optimised and have fewer features.
    artifacts.sort(key=lambda artifact: (artifact["profile"]["opt_level"], len(artifact["features"])))
    files = {artifact["package_id"]: Path(file) for artifact in artifacts for file in artifact["filenames"] if file.endswith((".rlib", ".so"))}
    command = ["cargo", "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"]
    metadata = json.loads(subprocess.check_output(command, cwd=ROOT))
    used = [dependency for node in metadata["resolve"]["nodes"] if node["id"] in metadata["workspace_members"] for dependency in node["deps"]]
    direct = {dependency["name"]: files[dependency["pkg"]] for dependency in used if dependency["pkg"] in files}
    return Libraries(direct, {Path(file).parent for artifact in artifacts for file in artifact["filenames"]})


def manifest(tree: Path, crate: str) -> Json:
    return tomllib.loads((tree / crate / "Cargo.toml").read_text())


def run_compiler(program: str, crate: str, source: Path, output: Path, flags: list[str]) -> None:
    common = [str(source), f"--crate-name={crate}", "--crate-type=lib", "--edition=2024", "--cap-lints=allow", f"--out-dir={output}"]
    # The variable lets the stable rustdoc write JSON.
    subprocess.run([program, *common, *flags], cwd=ROOT, env=os.environ | {"RUSTC_BOOTSTRAP": "1"}, check=True)


def document(crate: str, source: Path, output: Path, flags: list[str]) -> Json:
    run_compiler("rustdoc", crate, source, output, [*flags, "-Zunstable-options", "--output-format=json"])
    return json.loads((output / f"{crate}.json").read_text())


def read_surface(tree: Path, built: Libraries) -> Surface:
    """Returns the API of the crates with their default features."""
    crates = []
    with tempfile.TemporaryDirectory() as directory:
        output = Path(directory)
        libraries = built.files | {crate: output / f"lib{crate}.rmeta" for crate in CRATES}
        for crate in CRATES:
            package, source = manifest(tree, crate), tree / crate / "src/lib.rs"
            names = [name.replace("-", "_") for name in package["dependencies"]]
            flags = [f"--extern={name}={libraries[name]}" for name in names if name in libraries]
            flags += [f"-Ldependency={parent}" for parent in built.directories | {output}]
            flags += [f'--cfg=feature="{feature}"' for feature in package.get("features", {}).get("default", [])]
            crates.append(document(crate, source, output, flags))
            if crate != CRATES[-1]:
                run_compiler("rustc", crate, source, output, [*flags, "--emit=metadata"])
    return Surface(crates)


def features(tree: Path) -> set[str]:
    return {f"{crate}/{feature}" for crate in CRATES for feature in manifest(tree, crate).get("features", {})}


def main(commit: str) -> int:
    libraries = built_libraries(sys.stdin)
    with tempfile.TemporaryDirectory() as directory:
        archive = subprocess.check_output(["git", "archive", commit, *CRATES], cwd=ROOT)
        subprocess.run(["tar", "--extract", f"--directory={directory}"], input=archive, check=True)
        for source, (before, now) in itertools.product(Path(directory).rglob("*.rs"), RENAMED.items()):
            source.write_text(source.read_text().replace(before, now))
        old = read_surface(Path(directory), libraries)
        changes = [f"removed: feature {feature}" for feature in sorted(features(Path(directory)) - features(ROOT))]
    changes += breaking_changes(old, read_surface(ROOT, libraries))
    print(*changes, f"{len(old.public)} public paths of {commit} compared: {len(changes)} breaking changes", sep="\n")
    return 1 if changes else 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1]))
    except subprocess.CalledProcessError as error:
        print(f"cannot compare the API: {error.cmd[0]} failed with status {error.returncode}", file=sys.stderr)
        sys.exit(2)
