#!/usr/bin/env python3
"""Fails for each script that no row of .ci/checks reaches.

A row reaches the shell functions and the scripts that it names. Those reach what they name or import, comments aside.
"""

import ast
import os
import re
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

# Their functions count only if they are called.
FUNCTION_FILES = ["dev", ".ci/commands.sh", ".ci/tools.sh"]
FUNCTION = re.compile(r"^(\w+)\(\) [{(]\n(.*?)^[})]$", re.MULTILINE | re.DOTALL)
# What runs the table.
RUNNERS = {*FUNCTION_FILES, ".ci/run", ".ci/runner.sh"}
# Where `trial NAME` and imports find a script, besides the directories above the caller.
SEARCH_PATH = [Path("testing"), Path("testing/trials"), Path("node/bench")]


def git(*arguments: str) -> list[str]:
    return subprocess.check_output(["git", *arguments], text=True).splitlines()


def without_comments(text: str) -> str:
    return re.sub(r"^\s*(#|//).*", "", text, flags=re.MULTILINE)


def python_mentions(source: str) -> str:
    """Returns the strings other than docstrings, and the paths of imported modules."""
    tree = ast.parse(re.sub(r'(?<=\w)" / "(?=\w)', "/", source))
    docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    strings, modules = [], []
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
            strings.append(node.value)
        elif isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            package = node.module or ""
            modules += [package, *(f"{package}.{alias.name}" for alias in node.names)]
    return " ".join(strings + [f"{module.replace('.', '/')}.py" for module in modules])


def named_scripts(caller: Path, text: str, scripts: set[str]) -> set[str]:
    trials = [f"{name.replace('-', '_')}.py" for name in re.findall(r"\btrial ([\w-]+)", text)]
    found = set()
    for word in {*re.findall(r"[\w./*][\w./*-]*", text), *trials}:
        parts = word.split("/")
        # The path may begin with a variable.
        for tail in ("/".join(parts[start:]) for start in range(len(parts))):
            for directory in [*caller.parents, *SEARCH_PATH]:
                path = os.path.normpath(directory / tail)
                # A pattern such as `*.py` would match too much.
                is_pattern = "*." in tail and (tail.count(".") > 1 or tail[0] != "*")
                found |= {name for name in scripts if fnmatchcase(name, path)} if is_pattern else {path} & scripts
    return found


def main() -> int:
    os.chdir(Path(__file__).resolve().parent.parent)
    executables = [line.split("\t")[1] for line in git("ls-files", "--stage") if line.startswith("100755")]
    scripts = {*executables, *git("ls-files", "*.py", "*.sh", "*.mjs", ":!*/__init__.py")} - RUNNERS
    functions = {name: body for file in FUNCTION_FILES for name, body in FUNCTION.findall(Path(file).read_text())}

    # Every run calls `setup`. The tests of real nodes run Python clients.
    pending = [(Path("dev"), without_comments(Path(".ci/checks").read_text()) + " setup")]
    pending += [(Path(file), Path(file).read_text()) for file in git("grep", "-l", r'\.py"', "node/tests/*.rs")]
    while pending:
        caller, text = pending.pop()
        if caller == Path("dev"):
            called = set(re.findall(r"\w+", text)) & functions.keys()
            pending += [(caller, without_comments(functions.pop(name))) for name in called]
        for script in named_scripts(caller, text, scripts):
            scripts.remove(script)
            read = python_mentions if script.endswith(".py") else without_comments
            pending.append((Path(script), read(Path(script).read_text())))

    for script in sorted(scripts):
        print(f"{script}: no row of .ci/checks reaches it. Add a check or a benchmark, or delete it")
    print(f"unused scripts: {len(scripts)}")
    return 1 if scripts else 0


if __name__ == "__main__":
    sys.exit(main())
