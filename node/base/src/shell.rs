//! Quotes the words of printed commands, so that a POSIX shell reads them back unchanged.
//!
//! Names of keyspaces, members and tokens need no quotes, because their validation allows no special character.
//! Paths, regions, zones, addresses, URLs, quorum systems and user names do.

use std::ffi::OsStr;
use std::path::Path;

use os_display::Quotable;

/// Returns `word` with quotes, if it needs any. Control characters and invalid UTF-8 are written as `$'\x1B'`.
pub fn quote(word: impl AsRef<OsStr>) -> String {
    let text = word.as_ref().to_string_lossy();
    // Final punctuation would read as that of the sentence, and interactive shells expand `!` within a word too.
    let is_ambiguous = text.ends_with(['.', ',', ':']) || text.contains('!');
    word.as_ref().quote().force(is_ambiguous).to_string()
}

/// Like [`quote`], and keeps a path that begins with a dash from being read as a flag.
pub fn quote_path(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    if path.as_os_str().as_encoded_bytes().starts_with(b"-") {
        return quote(Path::new(".").join(path));
    }
    quote(path)
}

/// Returns a flag with its quoted value. A value that begins with a dash is attached with `=`.
pub fn option(flag: &str, value: impl AsRef<str>) -> String {
    let value = value.as_ref();
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{flag}{separator}{}", quote(value))
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_each_word_back() {
        let mut words = Vec::from_iter((1..=u8::MAX).flat_map(|byte| [vec![byte], vec![b'a', byte, b'b']]));
        let texts = [
            "",
            "Jo's \"$HOME\"",
            "{a,b}",
            "[::1]:7480",
            "a\u{9b}1",
            "a\u{202e}b",
            "é ü",
        ];
        words.extend(texts.map(|text| text.as_bytes().to_vec()));
        let quoted = Vec::from_iter(words.iter().map(|word| quote(OsStr::from_bytes(word)))).join(" ");
        assert!(!quoted.contains(char::is_control));

        let script = format!("printf '%s\\0' {quoted}");
        let output = Command::new("bash").args(["-c", &script]).output().expect("bash runs");
        let read = output.stdout.strip_suffix(b"\0").expect("a last word");
        assert_eq!(Vec::from_iter(read.split(|byte| *byte == 0)), words);
    }

    #[test]
    fn plain_words_stay_plain_and_no_value_becomes_a_flag() {
        assert_eq!(quote("https://10.0.0.1:7480,b:1"), "https://10.0.0.1:7480,b:1");
        assert_eq!(quote_path("-a b"), "'./-a b'");
        assert_eq!(option("--home", "eu west"), "--home 'eu west'");
        assert_eq!(option("--home", "-eu"), "--home=-eu");
    }
}
