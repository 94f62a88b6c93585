//! The modules at the top of a crate do not import each other in a ring. Between crates, the compiler sees to that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// For each module, the modules that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn no_modules_import_each_other_in_a_ring() {
    // The crates that hold several rooms. Each of the others is one room, whose files may know each other.
    for name in ["base", "client", "engine", "server"] {
        let imports = imports(&Path::new(env!("CARGO_MANIFEST_DIR")).join(name).join("src"));
        assert_eq!(rings(imports), Imports::new(), "in node/{name}");
    }
}

#[test]
fn a_ring_is_found() {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::create_dir(dir.path().join("b")).expect("a folder");
    for (file, text) in [
        ("a.rs", "use super::{Root, b};"),
        ("b/inner.rs", "fn f() { crate::a::g() }"),
        ("c.rs", "// crate::c::Itself\nuse crate::d::D;"),
        ("d.rs", "//! See [`crate::c`]."),
    ] {
        std::fs::write(dir.path().join(file), text).expect("a file");
    }
    let found: Vec<String> = rings(imports(dir.path())).into_keys().collect();
    assert_eq!(found, ["a", "b"]);
}

/// What is left when modules are taken away as long as one imports none of the rest.
fn rings(mut imports: Imports) -> Imports {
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
    let mut imports = Imports::new();
    for entry in std::fs::read_dir(src).expect("a crate's sources") {
        let path = entry.expect("an entry").path();
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        add_imports(&path, 0, imports.entry(name).or_default());
    }
    imports
}

/// `depth` counts the folders between `path` and the crate's root.
fn add_imports(path: &Path, depth: usize, imported: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in std::fs::read_dir(path).expect("a module's folder") {
            add_imports(&entry.expect("an entry").path(), depth + 1, imported);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let text = std::fs::read_to_string(path).expect("a source file");
        let code: String = text.lines().filter_map(|line| line.split("//").next()).collect();
        let upwards = "super::".repeat(depth + usize::from(!path.ends_with("mod.rs")));
        for rest in ["crate::", &upwards].iter().flat_map(|root| code.split(root).skip(1)) {
            let list = rest.strip_prefix('{').and_then(|list| list.split('}').next());
            let paths = list.map_or(vec![rest], |list| list.split(',').collect());
            let firsts = paths.into_iter().filter_map(|path| {
                path.trim()
                    .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
                    .next()
            });
            imported.extend(firsts.map(str::to_owned));
        }
    }
}
