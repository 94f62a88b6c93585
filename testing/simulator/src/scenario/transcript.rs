//! The transcript of a scenario, as text and as a Mermaid sequence diagram.

use std::fmt::Write;
use std::str::FromStr;

use stage::Notation;

use crate::node_index::NodeIndex;

/// The minimum number of nodes in a sketch.
const MIN_SKETCH_NODES: u8 = 3;
/// The maximum number of nodes in a sketch.
const MAX_SKETCH_NODES: usize = 7;

fn name(host: NodeIndex) -> String {
    (Notation::LETTERS.node)(host.node())
}

/// One step of a transcript.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TranscriptLine {
    /// A message arrived.
    Arrow {
        from: NodeIndex,
        to: NodeIndex,
        text: String,
    },
    /// Something happened at a node.
    Note { at: NodeIndex, text: String },
    /// A node responded normally to the previous message. The diagram omits this step.
    Implied { at: NodeIndex, text: String },
    /// A global fact, which no single node can observe.
    Fact(String),
    /// The violation that ends the scenario.
    Violation(String),
}

/// The steps of a scenario or a sketch, in readable form.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Transcript {
    pub(super) nodes: u8,
    pub(super) lines: Vec<TranscriptLine>,
}

impl Transcript {
    /// Returns the number of steps.
    #[must_use]
    pub fn len(&self) -> usize {
        self.lines.len()
    }

    /// Returns whether there are no steps.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub(super) fn note(&mut self, at: NodeIndex, text: String) {
        self.lines.push(TranscriptLine::Note { at, text });
    }

    /// Adds a node's promise or vote. It is marked as implied if it responds to the previous message.
    pub(super) fn answer(&mut self, at: NodeIndex, asked: &str, text: String) {
        let mut before = self.lines.iter().rev();
        let last = before.find(|line| !matches!(line, TranscriptLine::Implied { at: other, .. } if *other == at));
        let asks = |text: &str| {
            let words = text.strip_prefix("Prepare ").or(text.strip_prefix("Accept "));
            words.is_some_and(|words| words.starts_with(asked))
        };
        let by = matches!(last, Some(TranscriptLine::Arrow { to, text, .. }) if *to == at && asks(text));
        self.lines.push(if by {
            TranscriptLine::Implied { at, text }
        } else {
            TranscriptLine::Note { at, text }
        });
    }

    /// Formats the transcript as text: one line per message, with its consequences indented below it.
    #[must_use]
    pub fn text(&self) -> String {
        let mut out = String::new();
        for line in &self.lines {
            match line {
                TranscriptLine::Arrow { from, to, text } => {
                    out += &format!("{} -> {}  {text}\n", name(*from), name(*to))
                }
                TranscriptLine::Note { at, text } | TranscriptLine::Implied { at, text } => {
                    out += &format!("        {} {text}\n", name(*at));
                }
                TranscriptLine::Fact(text) | TranscriptLine::Violation(text) => out += &format!("        * {text}\n"),
            }
        }
        out
    }

    /// Formats the transcript as a Mermaid sequence diagram. It omits implied promises and votes, and the violation,
    /// which the page states below the diagram.
    #[must_use]
    pub fn mermaid(&self) -> String {
        let mut out = "sequenceDiagram\n".to_owned();
        let mut put = |line: String| {
            // Writing to a string cannot fail.
            let _ = writeln!(out, "    {line}");
        };
        (0..self.nodes).for_each(|host| put(format!("participant {}", name(NodeIndex(host)))));
        let all = format!("A,{}", name(NodeIndex(self.nodes.saturating_sub(1))));
        let drawn =
            |line: &&TranscriptLine| !matches!(line, TranscriptLine::Implied { .. } | TranscriptLine::Violation(_));
        let mut lines = self.lines.iter().filter(drawn).peekable();
        while let Some(line) = lines.next() {
            match line {
                TranscriptLine::Arrow { from, to, text } => put(format!("{}->>{}: {text}", name(*from), name(*to))),
                TranscriptLine::Note { at, text } => {
                    let mut text = text.clone();
                    while let Some(TranscriptLine::Note { text: more, .. }) =
                        lines.next_if(|next| matches!(next, TranscriptLine::Note { at: other, .. } if other == at))
                    {
                        text += "<br/>";
                        text += more;
                    }
                    put(format!("Note over {}: {text}", name(*at)));
                }
                TranscriptLine::Fact(text) => put(format!("Note over {all}: {text}")),
                TranscriptLine::Implied { .. } | TranscriptLine::Violation(_) => {}
            }
        }
        out
    }
}

/// Parses a hand-written sketch: `A>B text` is a message, `A text` is an event at a node, and `* text` is a global
/// fact.
impl FromStr for Transcript {
    type Err = ParseSketchError;

    fn from_str(text: &str) -> Result<Transcript, ParseSketchError> {
        let (mut nodes, mut lines) = (MIN_SKETCH_NODES, Vec::new());
        let mut host = |letter: &str| -> Result<NodeIndex, ParseSketchError> {
            let host = NodeIndex::all(MAX_SKETCH_NODES).find(|host| name(*host) == letter);
            let host = host.ok_or_else(|| ParseSketchError::UnknownNode(letter.to_owned()))?;
            nodes = nodes.max(host.0 + 1);
            Ok(host)
        };
        for line in text.lines() {
            let (first, text) = line
                .split_once(' ')
                .ok_or_else(|| ParseSketchError::MissingText(line.to_owned()))?;
            let text = text.to_owned();
            lines.push(match first.split_once('>') {
                Some((from, to)) => TranscriptLine::Arrow {
                    from: host(from)?,
                    to: host(to)?,
                    text,
                },
                None if first == "*" => TranscriptLine::Fact(text),
                None => TranscriptLine::Note { at: host(first)?, text },
            });
        }
        Ok(Transcript { nodes, lines })
    }
}

/// An error from parsing a sketch, which is a hand-written [`Transcript`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseSketchError {
    /// A line names a node that does not exist.
    #[error("unknown node {0:?}; use the letters A to G")]
    UnknownNode(String),
    /// A line has nothing after its first word.
    #[error("{0:?} has no text")]
    MissingText(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sketch_is_drawn_line_by_line() {
        let story: Transcript = "A leads\nA has x\nA>D Accept: x\n* x is chosen"
            .parse()
            .expect("a sketch");
        let drawn = story.mermaid();
        let lines: Vec<&str> = drawn.lines().map(str::trim).collect();
        assert_eq!(lines[4], "participant D");
        assert_eq!(
            lines[5..],
            [
                "Note over A: leads<br/>has x",
                "A->>D: Accept: x",
                "Note over A,D: x is chosen"
            ]
        );
        for line in ["A", "a leads", "A>b Accept", "Z leads"] {
            assert!(line.parse::<Transcript>().is_err(), "{line:?}");
        }
    }
}
