"""Checks that the comparison reports each kind of breaking change, and accepts compatible ones."""

import tempfile
import unittest
from pathlib import Path

from check import document
from surface import Surface, breaking_changes

# The old and the new content of a module.
BREAKING = {
    "removed_function": ("pub fn f() {}", "fn f() {}"),
    "removed_method": ("pub struct S; impl S { pub fn f(&self) {} }", "pub struct S;"),
    "removed_glob": ("mod m { pub struct S; } pub use m::*;", "mod m { pub struct S; }"),
    "parameter": ("pub fn f(_: u32) {}", "pub fn f(_: u64) {}"),
    "mutability": ("pub fn f(_: &u32) {}", "pub fn f(_: &mut u32) {}"),
    "static_lifetime": ("pub fn f(_: &str) {}", "pub fn f(_: &'static str) {}"),
    "result": ("pub fn f() -> Option<()> { None }", "pub fn f() -> Option<u8> { None }"),
    "bound": ("pub fn f<T>(_: T) {}", "pub fn f<T>(_: T) where T: Send {}"),
    "constness": ("pub const fn f() {}", "pub fn f() {}"),
    "constant": ("pub const C: u8 = 0;", "pub const C: u16 = 0;"),
    "field_type": ("pub struct S { pub a: u8 }", "pub struct S { pub a: i8 }"),
    "public_field": ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, pub b: u8 }"),
    "private_field": ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, b: u8 }"),
    "variant": ("pub enum E { A }", "pub enum E { A, B }"),
    "variant_field": ("pub enum E { A { a: u8 } }", "pub enum E { A { a: u8, b: u8 } }"),
    "non_exhaustive": ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }"),
    "enum_alias": ("pub enum E { A }", "pub enum N { A } pub type E = N;"),
    "constructor_alias": ("pub struct S(pub u8);", "pub struct N(pub u8); pub type S = N;"),
    "derive": ("#[derive(Clone)] pub struct S;", "pub struct S;"),
    "auto_trait": ("pub struct S(u8);", "pub struct S(std::rc::Rc<u8>);"),
    "required_method": ("pub trait T {}", "pub trait T { fn f(&self); }"),
    "supertrait": ("pub trait T {}", "pub trait T: Send {}"),
}
COMPATIBLE = {
    "addition": ("pub struct S;", "#[derive(Clone)] pub struct S; pub fn f() {}"),
    "names": ("pub fn f<'a, A: Send>(a: &'a A) {}", "pub fn f<B>(b: &B) where B: Send {}"),
    "weaker_bound": ("pub fn f<T: Send>(_: T) {}", "pub fn f<T>(_: T) {}"),
    "self_type": ("pub struct S; impl S { pub fn f() -> S { S } }", "pub struct S; impl S { pub fn f() -> Self { S } }"),
    "re_export": ("pub enum E { A } pub fn f(_: E) {}", "pub enum N { A } pub use N as E; pub fn f(_: N) {}"),
    "alias": ("pub struct S<T>(T); pub fn f(_: S<u8>) {}", "pub struct N<T>(T); pub type S<U> = N<U>; pub fn f(_: S<u8>) {}"),
    "open_enum": ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"),
    "open_struct": ("pub struct S { a: u8 }", "pub struct S { a: u8, pub b: u8 }"),
    "provided_method": ("pub trait T {}", "pub trait T { fn f(&self) {} }"),
}


def example(version: int) -> Surface:
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory) / "lib.rs"
        source.write_text("\n".join(f"pub mod {name} {{ {versions[version]} }}" for name, versions in (BREAKING | COMPATIBLE).items()))
        return Surface([document("example", source, source.parent, [])])


class ComparisonTest(unittest.TestCase):
    def test_exactly_the_breaking_changes_are_reported(self) -> None:
        report = "\n".join(breaking_changes(example(0), example(1)))
        self.assertEqual({name for name in BREAKING | COMPATIBLE if f"example::{name}::" in report}, set(BREAKING), report)


if __name__ == "__main__":
    unittest.main()
