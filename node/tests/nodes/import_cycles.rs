//! The top-level modules of a crate must not import each other in a cycle. The compiler enforces this between crates.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// For each module, the modules that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn top_level_modules_have_no_import_cycles() {
    // These crates consist of several components. Each other crate is a single component, whose files may import each other.
    for name in ["api", "base", "cli", "client", "engine", "server"] {
        let imports = imports(&Path::new(env!("CARGO_MANIFEST_DIR")).join(name).join("src"));
        assert_eq!(cycles(imports), Imports::new(), "in node/{name}");
    }
}

#[test]
fn the_modules_of_the_control_plane_have_no_import_cycles() {
    // The tests of `links` check it through the assessments that are built on it.
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("../control/src");
    assert_eq!(cycles(imports_without(&src, &["links/tests.rs"])), Imports::new());
}

#[test]
fn the_modules_of_the_protocol_layer_have_no_import_cycles() {
    for dir in ["edge", "edge/gateway"] {
        // The tests of the fast path drive it through the services that are built on it.
        let imports = imports_without(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join("api/src").join(dir),
            &["fast_path/tests.rs"],
        );
        assert_eq!(cycles(imports), Imports::new(), "in node/api/src/{dir}");
    }
}

/// `http` only parses requests and renders responses, so no other part of the server may depend on it.
#[test]
fn only_the_listeners_import_the_http_module() {
    let mut imports = imports(&Path::new(env!("CARGO_MANIFEST_DIR")).join("server/src"));
    imports.retain(|name, imported| name != "http" && imported.contains("http"));
    assert_eq!(Vec::from_iter(imports.into_keys()), ["listeners"]);
}

#[test]
fn a_cycle_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("b")).expect("a directory");
    for (file, text) in [
        ("a.rs", "use super::{Root, b};"),
        ("b/inner.rs", "fn f() { crate::a::g() }"),
        ("c.rs", "// crate::c::Itself\nuse crate::d::D;"),
        ("d.rs", "//! See [`crate::c`]."),
        ("e.rs", "use crate::F;"),
        ("f.rs", "use crate::e::E;"),
        ("lib.rs", "pub use f::inner::{F, G};"),
    ] {
        std::fs::write(dir.path().join(file), text).expect("a file");
    }
    let found: Vec<String> = cycles(imports(dir.path())).into_keys().collect();
    assert_eq!(found, ["a", "b", "e", "f"]);
}

/// Repeatedly removes modules that import none of the remaining ones. What remains is part of a cycle, or imports one.
fn cycles(mut imports: Imports) -> Imports {
    loop {
        let rest: BTreeSet<String> = imports.keys().cloned().collect();
        imports.retain(|name, imported| {
            imported.retain(|other| other != name && rest.contains(other));
            !imported.is_empty()
        });
        if imports.len() == rest.len() {
            return imports;
        }
    }
}

fn imports(src: &Path) -> Imports {
    imports_without(src, &[])
}

fn imports_without(src: &Path, skipped: &[&str]) -> Imports {
    let mut imports = Imports::new();
    for entry in std::fs::read_dir(src).expect("a crate's sources") {
        let path = entry.expect("an entry").path();
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        add_imports(&path, 0, skipped, imports.entry(name).or_default());
    }
    let reexports = reexports(src);
    for imported in imports.values_mut() {
        *imported = imported
            .iter()
            .map(|name| reexports.get(name).unwrap_or(name).clone())
            .collect();
    }
    imports
}

/// Maps each name that the crate root re-exports to the top-level module that defines it.
fn reexports(src: &Path) -> BTreeMap<String, String> {
    let root = std::fs::read_to_string(src.join("lib.rs")).or_else(|_| std::fs::read_to_string(src.join("mod.rs")));
    let root = root.expect("a root module");
    let mut reexports = BTreeMap::new();
    for rest in root.split("pub use ").skip(1) {
        let Some((module, path)) = rest.split(';').next().and_then(|path| path.split_once("::")) else {
            continue;
        };
        let names = path.split([',', '{', '}']).filter_map(|item| item.rsplit("::").next());
        for name in names.map(str::trim).filter(|name| !name.is_empty()) {
            reexports.insert(name.to_owned(), module.to_owned());
        }
    }
    reexports
}

/// `depth` is the number of directories between `path` and the crate's root.
fn add_imports(path: &Path, depth: usize, skipped: &[&str], imported: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in std::fs::read_dir(path).expect("a module's directory") {
            add_imports(&entry.expect("an entry").path(), depth + 1, skipped, imported);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs")
        && !skipped.iter().any(|file| path.ends_with(file))
    {
        let text = std::fs::read_to_string(path).expect("a source file");
        let code: String = text.lines().filter_map(|line| line.split("//").next()).collect();
        let upwards = "super::".repeat(depth + usize::from(!path.ends_with("mod.rs")));
        for rest in ["crate::", &upwards].iter().flat_map(|root| code.split(root).skip(1)) {
            let paths = rest.strip_prefix('{').map_or(vec![rest], split_list);
            let firsts = paths.into_iter().filter_map(|path| {
                path.trim()
                    .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
                    .next()
            });
            imported.extend(firsts.map(str::to_owned));
        }
    }
}

/// Returns the items of an import list, which begins after its opening brace. A nested list stays within its item.
fn split_list(list: &str) -> Vec<&str> {
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0);
    for (at, letter) in list.char_indices() {
        match (letter, depth) {
            (',' | '}', 0) => {
                items.push(&list[start..at]);
                start = at + 1;
                if letter == '}' {
                    break;
                }
            }
            ('{', _) => depth += 1,
            ('}', _) => depth -= 1,
            _ => {}
        }
    }
    items
}

#[test]
fn an_import_after_a_nested_list_is_found() {
    assert_eq!(split_list("a::{b, c}, d}; e, f"), ["a::{b, c}", " d"]);
}
