//! Rules for the whole repository that the compiler does not check.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

const WORKSPACES: [&str; 4] = [".", "deploy/operator", "storage/faulty-disk", "testing/fuzz"];

#[test]
fn every_rust_file_is_compiled() {
    let packages = packages();
    let targets = packages.iter().flat_map(|package| list(&package["targets"]));
    let roots = targets.filter_map(|target| path(&target["src_path"]));
    let unused = unused_files(&repository(), roots);
    assert!(unused.is_empty(), "no target or `mod` names {unused:#?}");
}

#[test]
fn product_crates_use_the_testing_crates_only_in_tests() {
    let testing = repository().join("testing");
    let is_testing = |value: &Value| path(value).is_some_and(|path| path.starts_with(&testing));
    for package in packages()
        .iter()
        .filter(|package| !is_testing(&package["manifest_path"]))
    {
        for dependency in list(&package["dependencies"]) {
            let is_allowed = dependency["kind"] == "dev" || !is_testing(&dependency["path"]);
            assert!(is_allowed, "{} depends on {}", package["name"], dependency["name"]);
        }
    }
}

#[test]
fn no_library_with_unit_tests_has_them_disabled() {
    for package in packages() {
        let is_untested = |target: &&Value| target["kind"][0] == "lib" && target["test"] == false;
        let libraries = list(&package["targets"]).iter().filter(is_untested);
        let mut files = BTreeSet::new();
        for root in libraries.filter_map(|target| path(&target["src_path"])) {
            add_rust_files(&root.with_file_name(""), &mut files);
        }
        files.retain(|file| {
            fs::read_to_string(file)
                .expect("a source file")
                .contains("#[cfg(test)]")
        });
        assert!(files.is_empty(), "`test = false` disables the tests in {files:#?}");
    }
}

#[test]
fn ci_runs_every_module_of_protocol_tests_that_checks_mutants() {
    let script = fs::read_to_string(repository().join(".ci/commands.sh")).expect("the script");
    let (_, function) = script.split_once("\nmutants() {").expect("the function");
    let (filters, _) = function.split_once("\n}").expect("its end");
    let mut files = BTreeSet::new();
    add_rust_files(&repository().join("paxos/tests/protocol"), &mut files);
    files.retain(|file| fs::read_to_string(file).expect("a source file").contains("Mutant::"));
    files.retain(|file| !file.ends_with("scenario.rs"));
    assert!(!files.is_empty());
    for module in files.iter().filter_map(|file| file.file_stem()?.to_str()) {
        let is_selected = filters.contains(&format!("{module}::"));
        assert!(is_selected, "the check \"mutants\" does not run {module}");
    }
}

#[test]
fn an_unused_file_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = &canonical(dir.path());
    for (file, text) in [
        (
            "lib.rs",
            "pub(crate) mod a;\n// mod b;\n#[path = \"c/other.rs\"]\nmod d;",
        ),
        ("a.rs", "#[cfg(test)]\nmod b;"),
        ("a/b/mod.rs", "pub mod inner;"),
        ("a/b/inner.rs", ""),
        ("b.rs", "mod inner;"),
        ("b/inner.rs", ""),
        ("c/other.rs", "mod sibling;"),
        ("c/sibling.rs", ""),
        ("d.rs", ""),
    ] {
        let file = dir.join(file);
        fs::create_dir_all(file.with_file_name("")).expect("a directory");
        fs::write(file, text).expect("a file");
    }
    let expected = ["b.rs", "b/inner.rs", "d.rs"].map(|file| dir.join(file));
    assert_eq!(unused_files(dir, [dir.join("lib.rs")]), BTreeSet::from(expected));
}

fn repository() -> PathBuf {
    canonical(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
}

fn canonical(path: &Path) -> PathBuf {
    path.canonicalize()
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn path(value: &Value) -> Option<PathBuf> {
    value.as_str().map(PathBuf::from)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

/// Returns cargo's description of each package in the repository.
fn packages() -> Vec<Value> {
    let mut packages = Vec::new();
    for workspace in WORKSPACES {
        let output = Command::new(env!("CARGO"))
            .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
            .current_dir(repository().join(workspace))
            .output()
            .expect("cargo runs");
        assert!(output.status.success(), "{output:?}");
        let metadata: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        packages.extend_from_slice(list(&metadata["packages"]));
    }
    packages
}

/// Returns the Rust files in `dir` that no chain of `mod` declarations reaches from the crate roots.
fn unused_files(dir: &Path, roots: impl IntoIterator<Item = PathBuf>) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    add_rust_files(dir, &mut files);
    for root in roots {
        remove_module(&root, &root.with_file_name(""), &mut files);
    }
    files
}

fn add_rust_files(dir: &Path, files: &mut BTreeSet<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a directory") {
        let entry = entry.expect("an entry");
        let path = entry.path();
        let is_hidden = entry.file_name().to_string_lossy().starts_with('.');
        let is_build_output = path.ends_with("target") || path.join("CACHEDIR.TAG").exists();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) && !is_hidden && !is_build_output {
            add_rust_files(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.insert(path);
        }
    }
}

/// Removes a module's file from `files`, and also those of its submodules, which are in the directory `children`.
fn remove_module(file: &Path, children: &Path, files: &mut BTreeSet<PathBuf>) {
    files.remove(&canonical(file));
    let mut explicit_path = None;
    for line in fs::read_to_string(file).expect("a source file").lines() {
        if let Some(rest) = line.strip_prefix("#[path = \"") {
            explicit_path = Some(file.with_file_name(rest.trim_end_matches("\"]")));
        }
        let Some(name) = declared_module(line) else { continue };
        let dir = children.join(name);
        match explicit_path.take() {
            Some(file) => remove_module(&file, &file.with_file_name(""), files),
            None if dir.join("mod.rs").exists() => remove_module(&dir.join("mod.rs"), &dir, files),
            None => remove_module(&dir.with_extension("rs"), &dir, files),
        }
    }
}

fn declared_module(line: &str) -> Option<&str> {
    let (visibility, name) = line.strip_suffix(';')?.split_once("mod ")?;
    (visibility.is_empty() || visibility.starts_with("pub")).then_some(name)
}
