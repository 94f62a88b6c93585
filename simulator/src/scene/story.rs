//! What happened on the stage, as lines for a reader and as a Mermaid sequence diagram.

use std::fmt::Write;
use std::str::FromStr;

use stage::Words;

use crate::seat::Seat;

/// A sketch shows so many nodes at least.
const LEAST: u8 = 3;
/// A sketch shows so many nodes at most.
const MOST: usize = 7;

fn name(seat: Seat) -> String {
    (Words::LETTERS.node)(seat.node())
}

/// One thing that happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Line {
    /// A message arrived.
    Arrow { from: Seat, to: Seat, text: String },
    /// Something happened at a node.
    Note { at: Seat, text: String },
    /// A node did what the last message asked for, as the rules require. The diagram leaves it out.
    AsAsked { at: Seat, text: String },
    /// Something became true that no node can see.
    Fact(String),
    /// The forbidden state.
    Violation(String),
}

/// A scene that was played.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Story {
    pub(super) nodes: u8,
    pub(super) lines: Vec<Line>,
}

impl Story {
    /// How much there is to read.
    #[must_use]
    pub fn len(&self) -> usize {
        self.lines.len()
    }

    /// Whether nothing happened.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub(super) fn note(&mut self, at: Seat, text: String) {
        self.lines.push(Line::Note { at, text });
    }

    /// Notes something that was asked for by the last message, if it was.
    pub(super) fn answer(&mut self, at: Seat, asked: &str, text: String) {
        let mut before = self.lines.iter().rev();
        let last = before.find(|line| !matches!(line, Line::AsAsked { at: other, .. } if *other == at));
        let asks = |text: &str| {
            let words = text.strip_prefix("Prepare ").or(text.strip_prefix("Accept "));
            words.is_some_and(|words| words.starts_with(asked))
        };
        let by = matches!(last, Some(Line::Arrow { to, text, .. }) if *to == at && asks(text));
        self.lines.push(if by {
            Line::AsAsked { at, text }
        } else {
            Line::Note { at, text }
        });
    }

    /// One line for each message, and below it what followed from it.
    #[must_use]
    pub fn text(&self) -> String {
        let mut out = String::new();
        for line in &self.lines {
            match line {
                Line::Arrow { from, to, text } => out += &format!("{} -> {}  {text}\n", name(*from), name(*to)),
                Line::Note { at, text } | Line::AsAsked { at, text } => {
                    out += &format!("        {} {text}\n", name(*at));
                }
                Line::Fact(text) | Line::Violation(text) => out += &format!("        * {text}\n"),
            }
        }
        out
    }

    /// A Mermaid sequence diagram, without promises and votes that were asked for, and without the violation, which is told below it.
    #[must_use]
    pub fn mermaid(&self) -> String {
        let mut out = "sequenceDiagram\n".to_owned();
        let mut put = |line: String| {
            // Writing to a string cannot fail.
            let _ = writeln!(out, "    {line}");
        };
        (0..self.nodes).for_each(|seat| put(format!("participant {}", name(Seat(seat)))));
        let all = format!("A,{}", name(Seat(self.nodes.saturating_sub(1))));
        let drawn = |line: &&Line| !matches!(line, Line::AsAsked { .. } | Line::Violation(_));
        let mut lines = self.lines.iter().filter(drawn).peekable();
        while let Some(line) = lines.next() {
            match line {
                Line::Arrow { from, to, text } => put(format!("{}->>{}: {text}", name(*from), name(*to))),
                Line::Note { at, text } => {
                    let mut text = text.clone();
                    while let Some(Line::Note { text: more, .. }) =
                        lines.next_if(|next| matches!(next, Line::Note { at: other, .. } if other == at))
                    {
                        text += "<br/>";
                        text += more;
                    }
                    put(format!("Note over {}: {text}", name(*at)));
                }
                Line::Fact(text) => put(format!("Note over {all}: {text}")),
                Line::AsAsked { .. } | Line::Violation(_) => {}
            }
        }
        out
    }
}

/// A story that was not played: `A>B text` is a message, `A text` happens at a node, `* text` is a fact that no node can see.
impl FromStr for Story {
    type Err = String;

    fn from_str(text: &str) -> Result<Story, String> {
        let (mut nodes, mut lines) = (LEAST, Vec::new());
        let mut seat = |letter: &str| -> Result<Seat, String> {
            let seat = Seat::all(MOST).find(|seat| name(*seat) == letter);
            let seat = seat.ok_or_else(|| format!("{letter:?} is no node"))?;
            nodes = nodes.max(seat.0 + 1);
            Ok(seat)
        };
        for line in text.lines() {
            let (first, text) = line.split_once(' ').ok_or_else(|| format!("{line:?} has no text"))?;
            let text = text.to_owned();
            lines.push(match first.split_once('>') {
                Some((from, to)) => Line::Arrow {
                    from: seat(from)?,
                    to: seat(to)?,
                    text,
                },
                None if first == "*" => Line::Fact(text),
                None => Line::Note { at: seat(first)?, text },
            });
        }
        Ok(Story { nodes, lines })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sketch_is_drawn_line_by_line() {
        let story: Story = "A leads\nA has x\nA>D Accept: x\n* x is chosen"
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
            assert!(line.parse::<Story>().is_err(), "{line:?}");
        }
    }
}
