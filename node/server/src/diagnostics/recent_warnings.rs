//! The last warnings and errors of this process. A node logs to standard error, and cannot read that back.

use std::collections::VecDeque;

use admin_api::diagnostics::Warning;
use base::clock::unix_time;
use parking_lot::Mutex;

const MAX_WARNINGS: usize = 500;
const MAX_TEXT_BYTES: usize = 2048;

/// The list is global, because a process has only one log.
static WARNINGS: Mutex<VecDeque<Warning>> = Mutex::new(VecDeque::new());

/// Keeps a line of the log, in place of the oldest one if the list is full.
pub fn record(text: &str) {
    let warning = Warning {
        unix_ms: unix_time().as_millis() as u64,
        text: truncate(text),
    };
    let mut warnings = WARNINGS.lock();
    if warnings.len() == MAX_WARNINGS {
        warnings.pop_front();
    }
    warnings.push_back(warning);
}

/// Returns the lines as they were logged, oldest first.
pub(crate) fn list() -> Vec<Warning> {
    WARNINGS.lock().iter().cloned().collect()
}

/// Cuts a long text between words, because a part of a secret would not be recognized and redacted.
fn truncate(text: &str) -> String {
    if text.len() <= MAX_TEXT_BYTES {
        return text.to_owned();
    }
    let end = text.as_bytes()[..MAX_TEXT_BYTES].iter().rposition(|byte| *byte == b' ');
    format!("{} …", &text[..end.unwrap_or(0)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_and_the_length_of_warnings_are_bounded() {
        for number in 0..=MAX_WARNINGS {
            record(&format!("warning {number} {}", "é".repeat(MAX_TEXT_BYTES)));
        }
        let warnings = list();
        assert_eq!((warnings.len(), &*warnings[0].text), (MAX_WARNINGS, "warning 1 …"));
    }
}
