"""Finds the blocks that Python tests select with `manual(page, words)`, without running those tests.

The arguments may be literals, variables and loop variables, and may pass through other functions. A call that this
module cannot resolve selects nothing, so its block counts as untested.
"""

import ast
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import PurePosixPath

# A string, or the position of the parameter that supplies it.
Argument = str | int


@dataclass(frozen=True)
class Scope:
    """A function, or the statements of a module outside its functions."""

    path: str
    function: ast.FunctionDef | None
    nodes: list[ast.AST]

    def parameters(self) -> list[str]:
        return [it.arg for it in self.function.args.args if it.arg != "self"] if self.function else []

    def bindings(self, name: str) -> Iterator[ast.expr]:
        """The expressions that are assigned to a variable, or over which it loops."""
        for node in self.nodes:
            match node:
                case ast.Assign(targets=[ast.Name(id=target)], value=value) if target == name:
                    yield value
                case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)):
                    yield from (value for it, value in zip(targets, values) if ast.unparse(it) == name)
                case ast.For(target=ast.Name(id=target)) | ast.comprehension(target=ast.Name(id=target)):
                    if target == name:
                        yield node.iter


def split_scopes(path: str, module: ast.Module) -> Iterator[Scope]:
    """Yields the module's own scope first."""
    statements = [it for node in module.body for it in (node.body if isinstance(node, ast.ClassDef) else [node])]
    functions = [node for node in statements if isinstance(node, ast.FunctionDef)]
    yield Scope(path, None, [it for node in statements if node not in functions for it in ast.walk(node)])
    yield from (Scope(path, node, list(ast.walk(node))) for node in functions)


def name_of(node: ast.AST) -> str | None:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else None


class Program:
    def __init__(self, sources: dict[str, ast.Module]) -> None:
        self.scopes = [scope for path, module in sources.items() for scope in split_scopes(path, module)]
        self.modules = {scope.path: scope for scope in self.scopes if not scope.function}
        self.calls: dict[str | None, list[tuple[Scope, ast.Call]]] = {}
        self.references = Counter[str | None]()
        for scope in self.scopes:
            self.references.update(map(name_of, scope.nodes))
            for node in scope.nodes:
                if isinstance(node, ast.Call):
                    self.calls.setdefault(name_of(node.func), []).append((scope, node))

    def resolve(self, scope: Scope, expression: ast.expr) -> set[Argument]:
        match expression:
            case ast.Constant(value=str(text)):
                return {text}
            case ast.Tuple(elts=parts) | ast.List(elts=parts):
                return {value for part in parts for value in self.resolve(scope, part)}
            case ast.Name(id=name) if name in scope.parameters():
                return {scope.parameters().index(name)}
            case ast.Name(id=name):
                for owner in (scope, self.modules[scope.path], *self.imports(scope.path, name)):
                    if bound := list(owner.bindings(name)):
                        return {value for part in bound for value in self.resolve(owner, part)}
        return set()

    def imports(self, path: str, name: str) -> Iterator[Scope]:
        """The modules from which a file imports a name."""
        for node in self.modules[path].nodes:
            if isinstance(node, ast.ImportFrom) and name in (alias.name for alias in node.names):
                yield from (scope for it, scope in self.modules.items() if PurePosixPath(it).stem == node.module)

    def pass_argument(self, argument: Argument, callee: Scope | None, caller: Scope, call: ast.Call) -> set[Argument]:
        if isinstance(argument, str):
            return {argument}
        if argument < len(call.args):
            return self.resolve(caller, call.args[argument])
        if callee and callee.function and not call.keywords:
            defaults = dict(zip(reversed(range(len(callee.parameters()))), reversed(callee.function.args.defaults)))
            return self.resolve(self.modules[callee.path], defaults[argument]) if argument in defaults else set()
        return set()

    def is_called_from(self, callee: Scope, caller: Scope) -> bool:
        """Of several functions with one name, a call means the one in its own file, or else in its directory."""
        def distance(scope: Scope) -> tuple[bool, bool]:
            return scope.path != caller.path, PurePosixPath(scope.path).parent != PurePosixPath(caller.path).parent

        assert callee.function
        namesakes = [it for it in self.scopes if it.function and it.function.name == callee.function.name]
        return min(namesakes, key=distance) is callee

    def trace(self, callee: Scope | None, page: Argument, words: Argument) -> Iterator[tuple[str, str, str]]:
        """Follows the calls of a function that selects a block, or of `manual` itself, until both strings are known."""
        for caller, call in self.calls.get(callee.function.name if callee and callee.function else "manual", []):
            is_dead = caller.function and not self.references[caller.function.name]
            if is_dead or caller is callee or (callee and not self.is_called_from(callee, caller)):
                continue
            for known_page in self.pass_argument(page, callee, caller, call):
                for known_words in self.pass_argument(words, callee, caller, call):
                    if isinstance(known_page, str) and isinstance(known_words, str):
                        yield caller.path, known_page, known_words
                    else:
                        yield from self.trace(caller, known_page, known_words)


def selections(sources: dict[str, ast.Module]) -> set[tuple[str, str, str]]:
    """Returns the file, the page and the words of each selection, except in functions that nothing refers to."""
    return set(Program(sources).trace(None, 0, 1))
