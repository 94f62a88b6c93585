//! Orders the JSON output of a command, so that each warning is in it and a result stays a single document.

use std::mem::take;

use serde_json::{Value, json};

use super::warnings::{self, WarningForm};

/// The JSON output that is not written yet. Each method returns the documents to write now.
pub(super) struct JsonStream {
    /// Whether the command prints steps. Until that is known, warnings wait.
    has_steps: bool,
    warnings: Vec<String>,
    /// A document that waits for the end of the command, because warnings may follow it.
    held: Option<(Value, DocumentKind)>,
}

/// The kinds of documents that end the output.
#[derive(Copy, Clone)]
pub(super) enum DocumentKind {
    /// The only output. No step `failed` follows it.
    Result(WarningForm),
    /// The preview of a dry run, which the step `failed` may follow.
    Preview,
    /// The step `failed`, which is the last line.
    Failure,
}

impl JsonStream {
    pub(super) const fn new() -> JsonStream {
        JsonStream {
            has_steps: false,
            warnings: Vec::new(),
            held: None,
        }
    }

    pub(super) fn on_warning(&mut self, warning: &str) -> Vec<String> {
        if self.warnings.iter().all(|known| known != warning) {
            self.warnings.push(warning.to_owned());
        }
        if self.has_steps && self.held.is_none() {
            return self.flush();
        }
        Vec::new()
    }

    pub(super) fn on_document(&mut self, document: Value, kind: DocumentKind) -> Vec<String> {
        let earlier = if self.held.is_some() { self.flush() } else { Vec::new() };
        self.held = Some((document, kind));
        earlier
    }

    pub(super) fn on_step(&mut self, step: &Value) -> Vec<String> {
        self.has_steps = true;
        let mut lines = self.flush();
        lines.push(step.to_string());
        lines
    }

    pub(super) fn on_failure(&mut self, step: Value) -> Vec<String> {
        match self.held {
            Some((_, DocumentKind::Result(_) | DocumentKind::Failure)) => Vec::new(),
            Some((_, DocumentKind::Preview)) | None => self.on_document(step, DocumentKind::Failure),
        }
    }

    /// Returns everything that waits.
    pub(super) fn flush(&mut self) -> Vec<String> {
        let warnings = take(&mut self.warnings);
        let Some((mut document, kind)) = self.held.take() else {
            let step = |warning| json!({ "step": "warning", "text": format!("WARNING: {warning}") }).to_string();
            return Vec::from_iter(warnings.iter().map(step));
        };

        let (form, is_line) = match kind {
            DocumentKind::Result(form) => (form, false),
            DocumentKind::Preview => (WarningForm::Report, false),
            DocumentKind::Failure => (WarningForm::Text, true),
        };
        warnings::add(&mut document, &warnings, form);
        vec![if is_line {
            document.to_string()
        } else {
            format!("{document:#}")
        }]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(written: &[Vec<String>]) -> Value {
        let documents = written.concat().into_iter();
        Value::from_iter(documents.map(|text| text.parse::<Value>().unwrap()))
    }

    #[test]
    fn a_result_has_the_warnings_before_and_after_it_and_stays_alone() {
        let mut stream = JsonStream::new();
        let written = [
            stream.on_warning("a"),
            stream.on_document(json!({}), DocumentKind::Result(WarningForm::Text)),
            stream.on_failure(json!({ "step": "failed" })),
            stream.on_warning("b"),
            stream.flush(),
        ];
        assert_eq!(parse(&written), json!([{ "warnings": ["a", "b"] }]));
    }

    #[test]
    fn among_steps_a_warning_is_a_step() {
        let mut stream = JsonStream::new();
        let written = [
            stream.on_warning("a"),
            stream.on_step(&json!({})),
            stream.on_warning("b"),
        ];
        let step = |text| json!({ "step": "warning", "text": text });
        assert_eq!(parse(&written), json!([step("WARNING: a"), {}, step("WARNING: b")]));
    }

    #[test]
    fn a_failure_is_last_and_has_the_warnings() {
        let mut stream = JsonStream::new();
        let written = [
            stream.on_warning("a"),
            stream.on_failure(json!({})),
            stream.on_warning("b"),
            stream.flush(),
        ];
        assert_eq!(parse(&written), json!([{ "warnings": ["a", "b"] }]));

        let written = [
            stream.on_document(json!({ "after": 1 }), DocumentKind::Preview),
            stream.on_failure(json!({ "step": "failed" })),
            stream.flush(),
        ];
        assert_eq!(parse(&written), json!([{ "after": 1 }, { "step": "failed" }]));
    }
}
