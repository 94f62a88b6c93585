//! Finds the warnings in the text of a command, and adds them to its JSON.
//!
//! They are read from the text itself, so a new warning cannot be left out of the JSON.

use serde_json::{Value, json};

/// What begins a warning.
const LABELS: [&str; 3] = ["warning: ", "WARNING: ", "note: "];

/// Returns the warnings among the lines of a result, without their labels.
pub(super) fn find_in_result(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(str::trim);
    lines.filter_map(|line| strip_label(line).or_else(|| line.strip_prefix("WARNING from ")))
}

/// Returns the warning that a message on standard error gives. It has a label, or begins like `synod drain: `. Other
/// messages report progress.
pub(super) fn find_in_message(message: &str) -> Option<&str> {
    let (command, rest) = message.split_once(": ")?;
    let is_command = |name: &str| name.chars().all(|it| it.is_ascii_lowercase() || "- ".contains(it));
    if command.strip_prefix("synod ").is_some_and(is_command) {
        return strip_label(rest).or(Some(rest));
    }
    strip_label(message)
}

fn strip_label(line: &str) -> Option<&str> {
    LABELS.iter().find_map(|label| line.strip_prefix(label))
}

/// The form of the elements of a field `warnings`.
#[derive(Copy, Clone)]
pub(super) enum WarningForm {
    /// A string.
    Text,
    /// An object like those of a node's assessment.
    Report,
}

/// Adds the `warnings` that it lacks to an object, or to each object of a list.
pub(super) fn add(document: &mut Value, warnings: &[String], form: WarningForm) {
    let fields = match document {
        Value::Array(elements) => return elements.iter_mut().for_each(|element| add(element, warnings, form)),
        Value::Object(fields) if !warnings.is_empty() => fields,
        _ => return,
    };
    let Value::Array(listed) = fields.entry("warnings").or_insert_with(|| json!([])) else {
        return;
    };

    for warning in warnings {
        // The text has only the first line of a long warning, and appends the keyspaces to a reason.
        let is_same = |known: &Value| match known["reason"].as_str() {
            Some(reason) => warning.starts_with(reason),
            None => known
                .as_str()
                .is_some_and(|it| it == warning || it.lines().next() == Some(warning)),
        };
        if !listed.iter().any(is_same) {
            listed.push(match form {
                WarningForm::Text => json!(warning),
                WarningForm::Report => json!({ "keyspaces": [], "reason": warning, "risk": null }),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_told_from_progress() {
        for (message, expected) in [
            ("warning: a: b", Some("a: b")),
            ("note: a", Some("a")),
            ("synod quorum show: a", Some("a")),
            ("synod maintenance: warning: a", Some("a")),
            ("waiting: a", None),
            ("a is saved", None),
        ] {
            assert_eq!(find_in_message(message), expected, "{message}");
        }
        let found = Vec::from_iter(find_in_result("done\n  warning: a\nno warning: b\nWARNING from n1: c"));
        assert_eq!(found, ["a", "n1: c"]);
    }

    #[test]
    fn each_warning_is_listed_once_in_the_form_of_its_list() {
        let warnings = ["a".to_owned(), "b (keyspace x)".to_owned()];
        let mut list = json!([{ "warnings": ["a\nmore"] }, {}]);
        add(&mut list, &warnings, WarningForm::Text);
        assert_eq!(
            list,
            json!([{ "warnings": ["a\nmore", warnings[1]] }, { "warnings": warnings }])
        );

        let mut preview = json!({ "warnings": [{ "reason": "b" }] });
        add(&mut preview, &warnings, WarningForm::Report);
        let added = json!({ "keyspaces": [], "reason": "a", "risk": null });
        assert_eq!(preview["warnings"], json!([{ "reason": "b" }, added]));
    }
}
