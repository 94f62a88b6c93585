//! Keeps control characters in names and other users' text out of a node's log, so that each event is one line.

use std::fmt;
use std::io::{self, Write};

use base::text::{escape_line, escape_lines};
use tracing::field::Field;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{Writer, debug_fn};

/// The only field that keeps its line breaks.
const BACKTRACE: &str = "backtrace";

/// Returns the format of the fields in the text log. The level and the time keep their colours.
pub(crate) fn text_fields() -> impl for<'a> FormatFields<'a> + Send + Sync + 'static {
    debug_fn(write_field).delimited(" ")
}

fn write_field(out: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    let value = format!("{value:?}");
    match field.name() {
        "message" => out.write_str(&escape_line(&value)),
        BACKTRACE => write!(out, "\n{}", escape_lines(&value)),
        name => write!(out, "{}={}", name.trim_start_matches("r#"), escape_line(&value)),
    }
}

/// Writes the JSON log. JSON allows characters that terminals interpret, such as U+009B and U+202E.
pub(crate) struct JsonWriter<W>(pub(crate) W);

impl<W: Write> Write for JsonWriter<W> {
    /// Expects a whole event.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let escaped = escape_lines(&String::from_utf8_lossy(event));
        self.0.write_all(escaped.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Mutex;

    use tempfile::NamedTempFile;
    use tracing::Subscriber;

    use super::*;

    const NAME: &str = "a\x1b[2J\nb\u{9b}\u{202e}";

    fn log<S: Subscriber + Send + Sync + 'static>(subscriber: impl FnOnce(File) -> S) -> String {
        let file = NamedTempFile::new().unwrap();
        tracing::subscriber::with_default(subscriber(file.reopen().unwrap()), || {
            tracing::warn_span!("span", name = %NAME).in_scope(|| tracing::warn!(file = %NAME, "opening {NAME}"));
        });
        std::fs::read_to_string(file).unwrap()
    }

    #[test]
    fn an_event_is_one_printable_line_in_both_formats() {
        let builder = || tracing_subscriber::fmt().with_ansi(false);
        let text = log(|file| builder().fmt_fields(text_fields()).with_writer(file).finish());
        let json = log(|file| builder().json().with_writer(Mutex::new(JsonWriter(file))).finish());
        for line in [text, json] {
            assert_eq!(
                line.matches(r"a\u001b[2J\nb\u009b\u202e").count(),
                line.matches("[2J").count()
            );
            assert!(line.matches("[2J").count() >= 3, "{line}");
            assert!(!line.trim_end().contains(base::text::is_unprintable), "{line:?}");
        }
    }
}
