//! Checks that each component of the core keeps its state private to its file.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The structs that may expose their fields: the shared context, and two plain values.
const EXEMPT_STRUCTS: [&str; 3] = ["Context", "ReadLease", "RoundTripEstimate"];

/// Returns the crate-private structs, each with the types of its `pub(crate)` fields.
fn structs(source: &str) -> Vec<(String, Vec<String>)> {
    let name = |text: &str| {
        text.split(['<', ' ', '(', ',', ';'])
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let mut found: Vec<(String, Vec<String>)> = Vec::new();
    for line in source.lines() {
        if let Some(rest) = line
            .strip_prefix("pub(crate) struct ")
            .or(line.strip_prefix("pub struct Replica"))
        {
            let own = if line.starts_with("pub(") {
                name(rest)
            } else {
                "Replica".to_owned()
            };
            let unnamed = rest.split("pub(crate) ").skip(1).map(name);
            found.push((own, unnamed.collect()));
        } else if let Some((field, kind)) = line
            .strip_prefix("    pub(crate) ")
            .and_then(|rest| rest.split_once(": "))
            && !field.contains(' ')
        {
            let kind = kind.trim_start_matches("&'a ").trim_start_matches("mut ");
            found.last_mut().expect("a field is in a struct").1.push(name(kind));
        }
    }
    found
}

#[test]
fn crate_visible_fields_are_components_with_private_state() {
    let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src")).expect("the sources");
    let sources = files.filter_map(|file| fs::read_to_string(file.ok()?.path()).ok());
    let all: BTreeMap<String, Vec<String>> = sources.flat_map(|source| structs(&source)).collect();
    assert!(all["Replica"].len() > 10, "{all:?}");
    for (name, fields) in all.iter().filter(|(name, _)| !EXEMPT_STRUCTS.contains(&name.as_str())) {
        for kind in fields {
            // `Role` is an enum of three components.
            assert!(
                all.contains_key(kind) || kind == "Role",
                "other files reach a {kind} in {name}: make it private, and offer operations"
            );
        }
    }
}
