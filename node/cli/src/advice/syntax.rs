//! How a message writes a command, so that both a shell and [`find_commands`] can read it.
//!
//! A command begins with the word `synod`. In backticks, it ends with them. Otherwise it ends with its line, before a
//! parenthesis, an ellipsis or two spaces, or at a word that ends in `.`, `,`, `;` or `:`. `&&` separates commands.
//! Quotes and backslashes work as in a shell, as far as [`base::shell`] uses them.
//!
//! Text in double quotes has no commands, so that keys and names from clients cannot pose as advice.

use std::str::Chars;

const PROGRAM: &str = "synod ";

/// The words that stand for values that the administrator must fill in.
const PLACEHOLDERS: [&str; 18] = [
    "DATA_DIR",
    "DIR",
    "FILE",
    "HOST",
    "HOST:PORT",
    "MEMBER",
    "NAME",
    "NEW",
    "NODE",
    "NODES",
    "OLD",
    "REGION",
    "REGIONS",
    "SIZE",
    "SYSTEM",
    "THIS",
    "URL",
    "ZONE",
];

/// A place where a line names a command.
#[derive(Debug)]
pub(super) struct NamedCommand {
    /// The words after `synod`, without quoting.
    pub(super) arguments: Vec<String>,
    /// Whether it is in backticks. Only then may it be incomplete.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the test of all messages needs it"))]
    pub(super) is_in_backticks: bool,
}

/// Returns the commands that a line names, in their order.
pub(super) fn find_commands(line: &str) -> impl Iterator<Item = NamedCommand> {
    line.match_indices(PROGRAM).filter_map(|(start, _)| {
        let (before, after) = (&line[..start], &line[start + PROGRAM.len()..]);
        let is_in_backticks = before.matches('`').count() % 2 == 1;
        let begins_word = before.is_empty() || before.ends_with([' ', '`', '(']);
        (begins_word && !ends_in_quotation(before)).then(|| NamedCommand {
            arguments: split_arguments(after, is_in_backticks),
            is_in_backticks,
        })
    })
}

/// Returns whether `text` has a double quote that it does not close.
fn ends_in_quotation(text: &str) -> bool {
    let (mut letters, mut is_open) = (text.chars(), false);
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => _ = letters.next(),
            '"' => is_open = !is_open,
            _ => {}
        }
    }
    is_open
}

/// Splits `text` into words, up to the end of the command.
fn split_arguments(text: &str, is_in_backticks: bool) -> Vec<String> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        let ends_word = rest.is_empty() || rest.starts_with([' ', ')']);
        // The dots of a path such as `..` end no sentence.
        let is_directory = letter == '.'
            && word.as_ref().is_none_or(|word| word == "." || word.ends_with('/'))
            && (rest.is_empty() || rest.starts_with(" -"));
        match letter {
            '`' | '(' | ')' | '&' | '|' | '>' => break,
            '.' | ',' | ';' | ':' if ends_word && !is_in_backticks && !is_directory => break,
            ' ' if rest.starts_with(' ') || rest.starts_with("...") => break,
            ' ' => words.extend(word.take()),
            '\'' => (word.get_or_insert_default()).extend(letters.by_ref().take_while(|letter| *letter != '\'')),
            '"' => (word.get_or_insert_default()).extend(letters.by_ref().take_while(|letter| *letter != '"')),
            '$' if rest.starts_with('\'') => *word.get_or_insert_default() += &read_escaped(&mut letters),
            '\\' => word.get_or_insert_default().extend(letters.next()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

/// Reads the rest of a `$'…'`, after its dollar sign.
fn read_escaped(letters: &mut Chars<'_>) -> String {
    let mut bytes = Vec::new();
    letters.next();
    while let Some(letter) = letters.next().filter(|letter| *letter != '\'') {
        match (letter == '\\').then(|| letters.next()).flatten() {
            Some('x') => bytes.extend(u8::from_str_radix(&String::from_iter(letters.take(2)), 16)),
            Some('n') => bytes.push(b'\n'),
            Some('r') => bytes.push(b'\r'),
            Some('t') => bytes.push(b'\t'),
            escaped => bytes.extend(escaped.unwrap_or(letter).to_string().bytes()),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the placeholder that an argument consists of, or that begins its path, file name or list.
pub(super) fn find_placeholder(argument: &str) -> Option<&'static str> {
    let stem = argument.split(['/', '.', ',']).next()?;
    PLACEHOLDERS.into_iter().find(|placeholder| *placeholder == stem)
}
