//! Rewords the errors of the TOML parser and of serde for the person who wrote the file.
//!
//! No message quotes a line or a string value of the wrong type, because it may be a secret.

use serde::de::DeserializeOwned;
use thiserror::Error;
use toml::de::{DeTable, Error};

/// A TOML file does not have the expected syntax or content.
#[derive(Debug, Error)]
#[error("{}{reason}", .line.map_or(String::new(), |line| format!("line {line}: ")))]
pub struct TomlError {
    /// Counted from 1; `None` if the error concerns the whole file.
    line: Option<usize>,
    reason: String,
}

/// Parses a whole file.
///
/// # Errors
/// Returns the first error.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, TomlError> {
    let describe = |error: &Error, reason| {
        let span = error.span().filter(|span| span.end > 0);
        let line = span.map(|span| locate(text, span.start).number);
        TomlError { line, reason }
    };
    DeTable::parse(text).map_err(|error| describe(&error, explain_syntax(text, &error)))?;
    toml::from_str(text).map_err(|error| describe(&error, explain_value(error.message())))
}

/// A position in a file.
pub(super) struct Position<'a> {
    /// The number of the line, counted from 1.
    pub(super) number: usize,
    /// The whole line.
    line: &'a str,
    /// The part of the line before the position.
    before: &'a str,
}

impl Position<'_> {
    /// Returns whether the line begins a table.
    pub(super) fn is_header(&self) -> bool {
        self.line.trim_start().starts_with('[')
    }
}

/// Returns the position of a byte offset.
pub(super) fn locate(text: &str, offset: usize) -> Position<'_> {
    let head = text.get(..offset).unwrap_or(text);
    let start = head.rfind('\n').map_or(0, |at| at + 1);
    Position {
        number: 1 + head.matches('\n').count(),
        line: text[start..].lines().next().unwrap_or_default(),
        before: &head[start..],
    }
}

/// Describes a syntax error in `text`.
pub(super) fn explain_syntax(text: &str, error: &Error) -> String {
    let position = locate(text, error.span().map_or(0, |span| span.start));
    let special = position
        .line
        .chars()
        .find(|letter| letter.is_whitespace() && !letter.is_ascii());
    let reason = match special {
        Some(space) => format!("replace the special space U+{:04X} in this line", u32::from(space)),
        None => find_remedy(&position, error.message())
            .unwrap_or(error.message())
            .to_owned(),
    };
    format!("not TOML: {reason}")
}

/// Recognizes the common mistakes, for which the parser's message names a rule of its grammar.
fn find_remedy(position: &Position<'_>, message: &str) -> Option<&'static str> {
    let line = position.line.trim();
    if message.starts_with("carriage return") {
        return Some("lines must end with LF or CRLF");
    }
    if message.starts_with("duplicate key") {
        return Some(match line.trim_matches(['[', ']']) {
            "member" | "dial" => "write this header in double brackets, as in [[member]], for each node",
            _ if position.is_header() => "this table is already defined above: move its keys there",
            _ => "this key is already set above: remove one of them",
        });
    }
    if line.starts_with("//") || line.starts_with(';') {
        return Some("a comment begins with #");
    }
    if position.is_header() {
        return None;
    }

    let key_end = line.find(['=', ':']);
    let Some(value) = key_end.and_then(|at| line[at..].strip_prefix('=')) else {
        // The line may also continue an array or a string.
        let is_key = !line.starts_with(['"', '\'', '{', ']', '}']);
        return is_key.then_some("expected key = value, or a [table]");
    };
    let value = value.trim_start();
    if !position.before.contains('=') {
        return None;
    }
    match value.chars().next() {
        None | Some('#') => Some("expected a value after ="),
        Some('“' | '”' | '„' | '‘' | '’') => Some("replace the typographic quotes with \""),
        Some('"') if message.contains("escape") || message.contains("unicode") => {
            Some("write each backslash twice, or put the text in single quotes")
        }
        Some('"') if message.starts_with("invalid basic string") => Some("expected a closing \""),
        Some('"' | '\'' | '[' | '{') => None,
        Some(_) => Some("expected a number, true, false, or text in quotes, such as \"500ms\""),
    }
}

/// Rewords serde's message about a value. Any other message stays as it is.
pub(super) fn explain_value(message: &str) -> String {
    let mismatch = ["invalid type: ", "invalid value: "]
        .iter()
        .find_map(|prefix| message.strip_prefix(prefix));
    if let Some((found, expected)) = mismatch.and_then(|rest| rest.rsplit_once(", expected ")) {
        return format!(
            "expected {}, but found {}",
            describe_expected(expected),
            describe_found(found)
        );
    }
    let prefixes = [
        ("unknown variant ", "unknown value "),
        ("unknown field ", "unknown key "),
        ("missing field ", "missing key "),
    ];
    let reworded = prefixes
        .iter()
        .find_map(|(old, new)| Some(format!("{new}{}", message.strip_prefix(old)?)));
    reworded.map_or_else(|| message.to_owned(), |text| text.replace('`', "\""))
}

fn describe_expected(expected: &str) -> &str {
    match expected {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "usize" => "a whole number that is not negative",
        "i32" | "i64" => "a whole number",
        "f64" => "a number",
        "a boolean" => "true or false",
        "a string" | "string only" | "path string" => "text in quotes",
        "a sequence" => "a list",
        _ if expected == "a map" || expected.starts_with("struct ") => "a table",
        _ => expected,
    }
}

fn describe_found(found: &str) -> &str {
    match found {
        "sequence" => "a list",
        "map" => "a table",
        "unit variant" => "another kind of value",
        _ if found.starts_with("string") => "text in quotes",
        // A number or a boolean, as in "integer `-1`".
        _ => found.split('`').nth(1).unwrap_or(found),
    }
}

#[cfg(test)]
mod tests {
    use quorum::Proposal;

    use super::*;

    #[test]
    fn common_mistakes_get_their_line_and_what_was_expected() {
        for (mistake, expected) in [
            ("alpha = 500ms", "text in quotes, such as"),
            ("alpha = 10.0.0.2:7400", "text in quotes, such as"),
            ("alpha =", "expected a value after ="),
            ("alpha: 5", "expected key = value"),
            ("// a = b", "a comment begins with #"),
            ("system = “majority”", "typographic quotes"),
            ("system = \"majority", "expected a closing \""),
            ("system = \"C:\\data\"", "each backslash twice"),
            ("alpha\u{a0}= 5", "special space U+00A0"),
            ("epoch = 2", "already set above"),
            (
                "alpha = -1",
                "expected a whole number from 0 to 4294967295, but found -1",
            ),
            ("alpha = \"secret\"", "but found text in quotes"),
            ("member = 3", "expected a list, but found 3"),
            ("member = [true]", "expected a table, but found true"),
            ("member = [{ name = \"a\" }]", "missing key \"node\""),
            ("colour = 1", "unknown key \"colour\""),
        ] {
            let error = from_str::<Proposal>(&format!("epoch = 1\n{mistake}\n")).expect_err(mistake);
            let message = error.to_string();
            assert!(
                message.starts_with("line 2: ") && message.contains(expected),
                "{mistake}: {message}"
            );
        }
    }
}
