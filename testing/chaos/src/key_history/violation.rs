//! Violations of a property.

use std::fmt;

use serde::Serialize;

/// A violated property, and the operations that show the violation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Violation {
    /// The violated property.
    pub(crate) property: &'static str,
    /// A one-sentence description.
    pub(crate) text: String,
    /// The few operations that contradict each other, one per line.
    pub(crate) lines: Vec<String>,
}

impl Violation {
    pub(crate) fn new(property: &'static str, text: String) -> Violation {
        Violation {
            property,
            text,
            lines: Vec::new(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.text)?;
        self.lines.iter().try_for_each(|line| write!(f, "\n  {line}"))
    }
}
