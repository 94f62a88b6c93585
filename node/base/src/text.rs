//! Trims pasted text, and escapes the characters that terminals and log viewers interpret.

use std::fmt::Write;

/// Returns `text` without surrounding whitespace, including zero-width characters.
#[must_use]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}'))
}

/// Returns whether `letter` is a control character, or separates or reorders the lines of a display.
#[must_use]
pub fn is_unprintable(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns `text` as one line, with each unprintable character written as `\n` or `\u001b`. Within a string of JSON or
/// TOML, that has the same meaning as the character.
#[must_use]
pub fn escape_line(text: &str) -> String {
    escape_except(text, &[])
}

/// Like [`escape_line`], but keeps line breaks and tabs.
#[must_use]
pub fn escape_lines(text: &str) -> String {
    escape_except(text, &['\n', '\t'])
}

fn escape_except(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            _ if !is_unprintable(letter) || kept.contains(&letter) => escaped.push(letter),
            '\n' => escaped.push_str("\\n"),
            // Writing to a `String` cannot fail.
            _ => _ = write!(escaped, "\\u{:04x}", u32::from(letter)),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprintable_characters_are_escaped() {
        let text = "é\x1b[2J\r\x7f\u{9b}\u{202e}\u{2066}\n\t│";
        assert_eq!(escape_line(text), r"é\u001b[2J\u000d\u007f\u009b\u202e\u2066\n\u0009│");
        assert_eq!(escape_lines("a\n\tb\x1b"), "a\n\tb\\u001b");
    }
}
