"""Turns rustdoc's JSON into the facts that users of a crate may rely on, and compares the facts of two versions.

The JSON format is unstable, so this follows the compiler that rust-toolchain.toml pins.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

FORMAT_VERSION = 61
# Auto traits that stable Rust cannot name.
UNSTABLE_TRAITS = {"Freeze", "UnsafeUnpin", "TrivialClone"}

Json = Any
# The meaning of each type parameter, and of `Self`.
Scope = dict[str, str]
# A description and a value, which must stay equal. A set lists obligations of the user, so it may shrink.
Facts = Iterator[tuple[str, str | frozenset[str]]]


@dataclass
class Item:
    """An item, with the crate in which its IDs are valid."""

    crate: Json
    id: int

    def __post_init__(self) -> None:
        self.json: Json = self.crate["index"][str(self.id)]
        self.name: str = self.json["name"]
        self.kind: str = next(iter(self.json["inner"]))
        self.body: Json = self.json["inner"][self.kind]

    def children(self, ids: list[int | None]) -> list["Item"]:
        return [Item(self.crate, id) for id in ids if id is not None and str(id) in self.crate["index"]]

    def definition(self, id: int) -> str:
        """Returns the path at which an item is defined. It is the same in all crates, and may be private."""
        return "::".join(self.crate["paths"].get(str(id), {"path": ["private"]})["path"])

    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]


def type_parameters(item: Item) -> list[Json]:
    return [parameter for parameter in item.body.get("generics", {"params": []})["params"] if "lifetime" not in parameter["kind"]]


def with_parameters(item: Item, scope: Scope) -> Scope:
    """Adds an item's type parameters by position, so that their names do not matter."""
    return scope | {parameter["name"]: f"T{len(scope) + index}" for index, parameter in enumerate(type_parameters(item))}


class Surface:
    """The public API of one version of several crates."""

    def __init__(self, crates: list[Json]) -> None:
        # The other version's definition path for each type that was moved or renamed.
        self.renamed: dict[str, str] = {}
        self.definitions: dict[tuple[str, str], Item] = {}
        for crate in crates:
            if crate["format_version"] != FORMAT_VERSION:
                raise SystemExit(f"rustdoc writes format {crate['format_version']}, but {__file__} reads {FORMAT_VERSION}: update it")
            for id, summary in crate["paths"].items():
                if summary["crate_id"] == 0 and id in crate["index"]:
                    self.definitions["::".join(summary["path"]), summary["kind"]] = Item(crate, int(id))
        roots = [Item(crate, crate["root"]) for crate in crates]
        self.public = [entry for root in roots for entry in self.walk(root.name, root)]

    def find(self, origin: Item, id: int) -> Item | None:
        """Returns the item with this ID, unless a third-party crate defines it."""
        if str(id) in origin.crate["index"]:
            return Item(origin.crate, id)
        return self.definitions.get((origin.definition(id), origin.crate["paths"].get(str(id), {}).get("kind")))

    def exports(self, module: Item) -> Iterator[tuple[str, Item]]:
        """Yields a module's names. Those of glob imports come first, so that the others shadow them."""
        children = module.children(module.body["items" if module.kind == "module" else "variants"])
        for child in sorted(children, key=lambda child: not (child.kind == "use" and child.body["is_glob"])):
            if child.kind != "use":
                yield child.name, child
            elif (target := self.find(child, child.body["id"])) and child.body["is_glob"]:
                yield from self.exports(target)
            else:
                yield child.body["name"], target or child

    def walk(self, path: str, item: Item) -> Iterator[tuple[str, Item]]:
        yield path, item
        if item.kind == "module":
            for name, child in self.exports(item):
                yield from self.walk(f"{path}::{name}", child)

    def behind_alias(self, item: Item) -> Item:
        target = item.body["type"].get("resolved_path") if item.kind == "type_alias" else None
        found = self.find(item, target["id"]) if target else None
        return self.behind_alias(found) if found else item

    def types(self) -> dict[str, str]:
        """Returns the definition path for each public path of a type or trait."""
        items = [(path, self.behind_alias(item)) for path, item in self.public]
        return {path: item.definition(item.id) for path, item in items if item.kind in ("struct", "enum", "trait")}

    def name(self, origin: Item, id: int, arguments: list[str]) -> str:
        definition = origin.definition(id)
        return self.renamed.get(definition, definition) + (f"<{', '.join(arguments)}>" if arguments else "")

    def text(self, origin: Item, value: Json, scope: Scope) -> str:
        """Returns a type, bound or signature as text that is equal for all ways to spell it. Of lifetimes, only 'static counts."""
        match value:
            case {"generic": name}:
                return scope.get(name, str(name))
            case {"resolved_path": inner} | {"primitive": inner} | {"type": inner} | {"trait_bound": inner} if len(value) == 1:
                return self.text(origin, inner, scope)
            case {"path": _, "id": _}:
                return self.path_text(origin, value, scope)
            case {"inputs": inputs, "output": output, "is_c_variadic": _}:
                return f"fn({self.text(origin, [type for _, type in inputs], scope)}) -> ({self.text(origin, output, scope)})"
            case dict():
                parts = [(key, self.text(origin, inner, scope)) for key, inner in value.items()]
                return " ".join(f"{key}({text})" for key, text in parts if text)
            case []:
                return "-"
            case list():
                return ", ".join(self.text(origin, inner, scope) for inner in value)
            case str() if value.startswith("'") and value != "'static":
                return ""
        return str(value or "")

    def path_text(self, origin: Item, path: Json, scope: Scope) -> str:
        match path["args"]:
            case {"angle_bracketed": {"args": given, "constraints": constraints}}:
                given = given + constraints
            case other:
                given = [other]
        arguments = [text for argument in given if (text := self.text(origin, argument, scope))]
        alias = self.find(origin, path["id"])
        if alias and alias.kind == "type_alias":
            names = [parameter["name"] for parameter in type_parameters(alias)]
            types = [argument for argument in arguments if not argument.startswith("lifetime(")]
            return self.text(alias, alias.body["type"], dict(zip(names, types)))
        return self.name(origin, path["id"], arguments)

    def bounds(self, item: Item, scope: Scope) -> frozenset[str]:
        bounded = [({"generic": parameter["name"]}, parameter["kind"].get("type", {}).get("bounds", [])) for parameter in type_parameters(item)]
        for predicate in item.body.get("generics", {}).get("where_predicates", []):
            if clause := predicate.get("bound_predicate"):
                bounded.append((clause["type"], clause["bounds"]))
        return frozenset(self.text(item, [type, bound], scope) for type, bounds in bounded for bound in bounds)

    def facts(self, path: str, named: Item, scope: Scope) -> Facts:
        item = self.behind_alias(named)
        if item.kind in ("module", "macro", "use", "variant"):
            yield f"{item.kind} {path}", ""
            return
        scope = with_parameters(item, scope)
        yield f"bounds of {path}", self.bounds(item, scope)
        match item.kind:
            case "function":
                header = item.body["header"]
                qualifiers = "async " * header["is_async"] + "unsafe " * header["is_unsafe"]
                yield f"function {path}", qualifiers + self.text(item, item.body["sig"], scope)
                yield f"type parameters of {path}", str(len(type_parameters(item)))
                if header["is_const"]:
                    yield f"constness of {path}", ""
                if any(name == "self" for name, _ in item.body["sig"]["inputs"]):
                    yield f"receiver of {path}", ""
            case "constant" | "assoc_const" | "static":
                yield f"value {path}", self.text(item, item.body["type"], scope)
            case "type_alias" | "assoc_type":
                yield f"type {path}", self.text(item, [item.body["type"], item.body.get("bounds")], scope)
            case "trait":
                yield from self.trait_facts(path, item, scope)
            case "struct" | "enum":
                yield from self.type_facts(path, named, scope)
            case _:
                raise SystemExit(f"{path} is a {item.kind}, which {__file__} cannot compare: add that kind")

    def type_facts(self, path: str, named: Item, scope: Scope) -> Facts:
        item = self.behind_alias(named)
        own = self.name(item, item.id, list(scope.values()))
        scope = scope | {"Self": own}
        yield f"type {path}", own if named is item else self.text(named, named.body["type"], with_parameters(named, {}))
        yield f"generic parameters of {path}", str(len(named.body["generics"]["params"]))
        # A type alias provides neither a constructor nor importable variants.
        if item.kind == "struct":
            yield from self.field_facts(path, item, scope)
            shape = item.body["kind"]
            if named is item and item.is_exhaustive() and (shape == "unit" or None not in shape.get("tuple", [None])):
                yield f"value {path}", own
        else:
            if named is item:
                yield f"import of the variants of {path}", ""
            variants = item.children(item.body["variants"])
            # The lists of mutants are test support, and grow with every safety rule. A removed mutant is still reported.
            if item.is_exhaustive() and "::mutant::" not in path:
                yield f"exhaustive variants of {path}", ", ".join(variant.name for variant in variants)
            for variant in variants:
                yield f"variant {path}::{variant.name}", (variant.body["discriminant"] or {}).get("value", "")
                yield from self.field_facts(f"{path}::{variant.name}", variant, scope)
        for block in item.children(item.body["impls"]):
            yield from self.impl_facts(path, block)

    def field_facts(self, path: str, item: Item, scope: Scope) -> Facts:
        match item.body["kind"]:
            case {"tuple": ids}:
                shape, has_private = "tuple", None in ids
            case {"plain": body} | {"struct": body}:
                shape, ids, has_private = "struct", body["fields"], body["has_stripped_fields"]
            case _:
                shape, ids, has_private = "unit", [], False
        fields = item.children(ids)
        for field in fields:
            yield f"field {path}::{field.name}", self.text(field, field.body, scope)
        if item.is_exhaustive() and not has_private:
            yield f"exhaustive fields of {path}", f"{shape} {sorted(field.name for field in fields)}"

    def trait_facts(self, path: str, item: Item, scope: Scope) -> Facts:
        yield f"trait {path}", self.text(item, [list(scope.values()), item.body["bounds"]], scope)
        if item.body["is_dyn_compatible"]:
            yield f"dyn {path}", ""
        members = item.children(item.body["items"])
        required = [member.name for member in members if not (member.body.get("has_body") or member.body.get("value"))]
        yield f"required items of {path}", frozenset(required)
        for member in members:
            yield from self.facts(f"{path}::{member.name}", member, scope)
        for block in item.children(item.body["implementations"]):
            yield from self.impl_facts(path, block)

    def impl_facts(self, path: str, block: Item) -> Facts:
        trait = block.body["trait"]
        if block.body["blanket_impl"] or block.body["is_negative"] or (trait and trait["path"] in UNSTABLE_TRAITS):
            return
        scope = with_parameters(block, {})
        scope["Self"] = self.text(block, block.body["for"], scope)
        members = block.children(block.body["items"])
        if trait:
            path = f"<{scope['Self']} as {self.text(block, trait, scope)}>"
            yield f"impl {path}", self.bounds(block, scope)
            members = [member for member in members if member.kind == "assoc_type"]
        for member in members:
            yield f"impl bounds of {path}::{member.name}", self.bounds(block, scope)
            yield from self.facts(f"{path}::{member.name}", member, scope)


def breaking_changes(old: Surface, new: Surface) -> list[str]:
    """Describes each fact of the old version that does not hold in the new one."""
    current = new.types()
    old.renamed = {definition: current[path] for path, definition in old.types().items() if path in current}
    before, after = (dict(fact for path, item in surface.public for fact in surface.facts(path, item, {})) for surface in (old, new))
    changes = []
    for what, was in before.items():
        now = after.get(what)
        if now is None:
            changes.append(f"removed: {what}")
        elif isinstance(was, frozenset) and isinstance(now, frozenset):
            changes += [f"added to {what}: {added}" for added in sorted(now - was)]
        elif now != was:
            changes.append(f"changed: {what}\n    was {was}\n    now {now}")
    return changes
