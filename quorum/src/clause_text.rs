//! Parses and formats [`Clause`]s. Errors point to their position in the text.
//!
//! ```text
//! system = "weighted" count ["/" count] "of" list      phase 1 / phase 2, over the same weights
//!        | rule ["/" rule]                             phase 1 / phase 2; a single rule is phase 2, and phase 1 is its dual
//! rule   = both {"or" both}
//! both   = term {"and" term}
//! term   = "(" rule ")" | count "of" list | count "@" area | member
//! list   = "(" rule ["=" weight] {"," rule ["=" weight]} ")"
//! count  = number | "any" | "all" | "majority"
//! area   = name [":" name]                              names with other characters need double quotes
//! ```

use crate::clause::{Area, Clause, Count};
use crate::spec_text::{SpecError, is_number};
use crate::{NodeId, SystemSpec};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Write;
use core::ops::Range;

/// The maximum nesting depth of brackets.
const MAX_BRACKETS: usize = 48;
/// The maximum nesting depth of lists.
pub(crate) const MAX_LEVELS: usize = 16;
/// The maximum number of nodes, areas and lists in a quorum system.
pub(crate) const MAX_CLAUSES: usize = 1024;
/// The number of characters of a long text that are shown around an error.
const MAX_EXCERPT_CHARS: usize = 96;

/// A parsed quorum system, with the span of each clause in the text. The spans are in post-order.
pub(crate) struct ParsedClauses {
    pub(crate) spec: SystemSpec,
    pub(crate) spans: Vec<Range<usize>>,
}

/// Parses a system of clauses. `known` resolves the name of a member.
pub(crate) fn read(text: &str, known: &dyn Fn(&str) -> Option<NodeId>) -> Result<ParsedClauses, SpecError> {
    let mut reader = Parser {
        text,
        at: 0,
        known,
        brackets: 0,
        spans: Vec::new(),
    };
    let spec = reader.system()?;
    Ok(ParsedClauses {
        spec,
        spans: reader.spans,
    })
}

/// Formats an error with the text and a marker under `span`. A long text is shortened to an excerpt.
pub(crate) fn annotate(text: &str, span: &Range<usize>, reason: &str) -> String {
    let before = text[..span.start].chars().count();
    let length = text[span.start..span.end].chars().count().max(1);
    let first = if before + length > MAX_EXCERPT_CHARS {
        before.saturating_sub(MAX_EXCERPT_CHARS / 3)
    } else {
        0
    };
    // Replace each control character with one space, so that the marker stays aligned.
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    let shown: String = text.chars().skip(first).take(MAX_EXCERPT_CHARS).map(plain).collect();
    let (head, tail) = (
        if first > 0 { "…" } else { "" },
        if text.chars().count() > first + MAX_EXCERPT_CHARS {
            "…"
        } else {
            ""
        },
    );
    let indent = " ".repeat(before - first + head.chars().count());
    let marks = "^".repeat(length.min(MAX_EXCERPT_CHARS - (before - first).min(MAX_EXCERPT_CHARS - 1)));
    format!("{reason}\n    {head}{shown}{tail}\n    {indent}{marks}")
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    known: &'a dyn Fn(&str) -> Option<NodeId>,
    brackets: usize,
    spans: Vec<Range<usize>>,
}

/// The kind of a token.
enum Token {
    Word,
    Quoted(String),
    Symbol(char),
    End,
}

fn is_plain(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '-' | '_' | '.')
}

impl Parser<'_> {
    fn error_at(&self, span: &Range<usize>, reason: &str) -> SpecError {
        SpecError::new(annotate(self.text, span, reason))
    }

    /// Returns the next token and its span without consuming it.
    fn peek(&self) -> Result<(Token, Range<usize>), SpecError> {
        let rest = &self.text[self.at..];
        let start = self.at + (rest.len() - rest.trim_start().len());
        let rest = &self.text[start..];
        let Some(first) = rest.chars().next() else {
            let end = self.text.trim_end().len();
            return Ok((Token::End, end..end));
        };
        if is_plain(first) {
            let length = rest.find(|c| !is_plain(c)).unwrap_or(rest.len());
            return Ok((Token::Word, start..start + length));
        }
        if first != '"' {
            return Ok((Token::Symbol(first), start..start + first.len_utf8()));
        }
        let (mut name, mut escaped) = (String::new(), false);
        for (at, c) in rest.char_indices().skip(1) {
            match c {
                _ if escaped => {
                    name.push(c);
                    escaped = false;
                }
                '\\' => escaped = true,
                '"' => return Ok((Token::Quoted(name), start..start + at + 1)),
                _ => name.push(c),
            }
        }
        Err(self.error_at(&(start..start + 1), "the closing quote is missing"))
    }

    /// Consumes the next token if it is the given word or symbol.
    fn eat(&mut self, wanted: &str) -> Result<bool, SpecError> {
        let (token, span) = self.peek()?;
        let there = matches!(token, Token::Word | Token::Symbol(_)) && self.text[span.clone()] == *wanted;
        if there {
            self.at = span.end;
        }
        Ok(there)
    }

    fn expect(&mut self, wanted: &str, reason: &str) -> Result<(), SpecError> {
        if self.eat(wanted)? {
            return Ok(());
        }
        let (_, span) = self.peek()?;
        Err(self.error_at(&span, reason))
    }

    fn system(&mut self) -> Result<SystemSpec, SpecError> {
        if self.eat("weighted")? {
            return self.weighted();
        }
        let first = self.rule()?;
        let second = if self.eat("/")? { Some(self.rule()?) } else { None };
        let (token, span) = self.peek()?;
        if !matches!(token, Token::End) {
            let reason = if second.is_some() {
                "expected the end of the text: a system has at most two rules, phase 1 / phase 2"
            } else {
                "expected \"and\", \"or\", or \"/\" and the rule for phase 2"
            };
            return Err(self.error_at(&span, reason));
        }
        Ok(match second {
            Some(phase2) => SystemSpec::Rules {
                phase1: Some(first),
                phase2,
            },
            None => SystemSpec::Rules {
                phase1: None,
                phase2: first,
            },
        })
    }

    fn weighted(&mut self) -> Result<SystemSpec, SpecError> {
        let (_, start) = self.peek()?;
        let first = self.required_weight()?;
        let second = if self.eat("/")? {
            Some(self.required_weight()?)
        } else {
            None
        };
        self.expect(
            "of",
            "expected \"of\" and a list, as in \"weighted 4/3 of (a=2, b, c, d=2)\"",
        )?;
        let of = self.list()?;
        let (token, span) = self.peek()?;
        if !matches!(token, Token::End) {
            return Err(self.error_at(&span, "expected the end of the weighted system"));
        }
        self.spans.push(start.start..self.at);
        Ok(match second {
            Some(phase2) => SystemSpec::Weighted {
                phase1: Some(first),
                phase2,
                of,
            },
            None => SystemSpec::Weighted {
                phase1: None,
                phase2: first,
                of,
            },
        })
    }

    fn required_weight(&mut self) -> Result<Count, SpecError> {
        let (token, span) = self.peek()?;
        let word = self.text[span.clone()].to_owned();
        let (Token::Word, Some(count)) = (token, count(&word)) else {
            let reason = "expected the required weight, as in \"weighted 4/3 of (a=2, b, c, d=2)\" \
                          (phase 1 / phase 2)";
            return Err(self.error_at(&span, reason));
        };
        self.at = span.end;
        Ok(count)
    }

    fn next_is(&self, wanted: &str) -> Result<bool, SpecError> {
        let (token, span) = self.peek()?;
        Ok(matches!(token, Token::Word | Token::Symbol(_)) && self.text[span] == *wanted)
    }

    fn rule(&mut self) -> Result<Clause, SpecError> {
        self.brackets += 1;
        if self.brackets > MAX_BRACKETS {
            let (_, span) = self.peek()?;
            let reason = format!("brackets are nested more than {MAX_BRACKETS} deep");
            return Err(self.error_at(&span, &reason));
        }
        let rule = self.joined("or", Count::AtLeast(1), |reader| {
            reader.joined("and", Count::All, Parser::term)
        });
        self.brackets -= 1;
        rule
    }

    fn joined(
        &mut self,
        word: &str,
        count: Count,
        next: impl Fn(&mut Self) -> Result<Clause, SpecError>,
    ) -> Result<Clause, SpecError> {
        let (_, start) = self.peek()?;
        let mut of = vec![(1, next(self)?)];
        while self.eat(word)? {
            of.push((1, next(self)?));
        }
        match of.pop() {
            Some((_, only)) if of.is_empty() => Ok(only),
            last => {
                of.extend(last);
                self.clause(start.start, Clause::Of { count, of })
            }
        }
    }

    /// Records the span of the clause that was just parsed, and enforces the size limits.
    fn clause(&mut self, start: usize, clause: Clause) -> Result<Clause, SpecError> {
        let span = start..self.at;
        if self.spans.len() == MAX_CLAUSES {
            let reason = format!("the rule is too long: it has more than {MAX_CLAUSES} nodes, regions and lists");
            return Err(self.error_at(&span, &reason));
        }
        if levels(&clause) > MAX_LEVELS {
            let reason = format!("lists are nested more than {MAX_LEVELS} deep");
            return Err(self.error_at(&span, &reason));
        }
        self.spans.push(span);
        Ok(clause)
    }

    fn term(&mut self) -> Result<Clause, SpecError> {
        let (token, span) = self.peek()?;
        if matches!(token, Token::Symbol('(')) {
            self.at = span.end;
            let rule = self.rule()?;
            self.expect(")", "a bracket is not closed: expected \"and\", \"or\" or \")\"")?;
            return Ok(rule);
        }
        if !matches!(token, Token::Word) {
            let reason = "expected a node, a region as in \"any@REGION\", or a list as in \"2 of (a, b, c)\"";
            return Err(self.error_at(&span, reason));
        }
        let word = self.text[span.clone()].to_owned();
        self.at = span.end;
        if let Some(count) = count(&word) {
            if self.eat("@")? {
                let area = self.area()?;
                return self.clause(span.start, Clause::Within { count, area });
            }
            if self.eat("of")? {
                let of = self.list()?;
                return self.clause(span.start, Clause::Of { count, of });
            }
        }
        let node = match word.parse() {
            Ok(number) if is_number(&word) => Some(NodeId(number)),
            _ => (self.known)(&word),
        };
        match node {
            Some(node) => self.clause(span.start, Clause::Node(node)),
            None if self.next_is("@")? => Err(self.error_at(
                &span,
                "expected a count before \"@\": a number, \"any\", \"majority\" or \"all\"",
            )),
            None => Err(self.error_at(&span, &format!("no member has the name \"{word}\""))),
        }
    }

    fn list(&mut self) -> Result<Vec<(u32, Clause)>, SpecError> {
        self.expect("(", "expected a list in brackets, as in \"2 of (a, b, c)\"")?;
        let mut of = Vec::new();
        loop {
            let clause = self.rule()?;
            let weight = if self.eat("=")? { self.weight()? } else { 1 };
            of.push((weight, clause));
            if !self.eat(",")? {
                break;
            }
        }
        self.expect(")", "expected \",\" and another item, \"=\" and a weight, or \")\"")?;
        Ok(of)
    }

    fn weight(&mut self) -> Result<u32, SpecError> {
        let (_, span) = self.peek()?;
        let word = &self.text[span.clone()];
        match word.parse() {
            Ok(weight) if is_number(word) && weight > 0 => {
                self.at = span.end;
                Ok(weight)
            }
            _ => Err(self.error_at(&span, "a weight must be a positive number")),
        }
    }

    fn area(&mut self) -> Result<Area, SpecError> {
        let name = self.area_name()?;
        let zone = if self.eat(":")? { Some(self.area_name()?) } else { None };
        Ok(Area { name, zone })
    }

    fn area_name(&mut self) -> Result<String, SpecError> {
        let (token, span) = self.peek()?;
        let name = match token {
            Token::Word => self.text[span.clone()].to_owned(),
            Token::Quoted(name) => name,
            Token::Symbol(_) | Token::End => {
                return Err(self.error_at(&span, "expected a region or a zone after \"@\""));
            }
        };
        self.at = span.end;
        Ok(name)
    }
}

/// Parses a word as a count.
fn count(word: &str) -> Option<Count> {
    match word {
        "any" => Some(Count::AtLeast(1)),
        "all" => Some(Count::All),
        "majority" => Some(Count::Majority),
        _ if is_number(word) => word.parse().ok().map(Count::AtLeast),
        _ => None,
    }
}

fn levels(clause: &Clause) -> usize {
    match clause {
        Clause::Node(_) | Clause::Within { .. } => 1,
        Clause::Of { of, .. } => 1 + of.iter().map(|(_, clause)| levels(clause)).max().unwrap_or(0),
    }
}

/// Formats a quorum system, and records the span of each clause in post-order.
#[derive(Default)]
pub(crate) struct ClauseWriter {
    pub(crate) text: String,
    pub(crate) spans: Vec<Range<usize>>,
}

impl ClauseWriter {
    /// Formats `spec`. Returns `None` if it is not a system of clauses.
    pub(crate) fn of(spec: &SystemSpec) -> Option<ClauseWriter> {
        let mut writer = ClauseWriter::default();
        match spec {
            SystemSpec::Rules { phase1, phase2 } => {
                if let Some(phase1) = phase1 {
                    writer.clause(phase1);
                    writer.text.push_str(" / ");
                }
                writer.clause(phase2);
            }
            SystemSpec::Weighted { phase1, phase2, of } => {
                writer.text.push_str("weighted ");
                let start = writer.text.len();
                if let Some(phase1) = phase1 {
                    writer.count(*phase1);
                    writer.text.push('/');
                }
                writer.count(*phase2);
                writer.list(of);
                writer.spans.push(start..writer.text.len());
            }
            _ => return None,
        }
        Some(writer)
    }

    fn clause(&mut self, clause: &Clause) {
        let start = self.text.len();
        match clause {
            Clause::Node(node) => self.text.push_str(&node.to_string()),
            Clause::Within { count, area } => {
                self.count(*count);
                self.text.push('@');
                self.name(&area.name);
                if let Some(zone) = &area.zone {
                    self.text.push(':');
                    self.name(zone);
                }
            }
            Clause::Of { count, of } => {
                self.count(*count);
                self.list(of);
            }
        }
        self.spans.push(start..self.text.len());
    }

    fn list(&mut self, of: &[(u32, Clause)]) {
        self.text.push_str(" of (");
        for (position, (weight, clause)) in of.iter().enumerate() {
            self.text.push_str(if position == 0 { "" } else { ", " });
            self.clause(clause);
            if *weight != 1 {
                // Writing to a string does not fail.
                let _ = write!(self.text, "={weight}");
            }
        }
        self.text.push(')');
    }

    fn count(&mut self, count: Count) {
        match count {
            Count::AtLeast(1) => self.text.push_str("any"),
            Count::AtLeast(count) => self.text.push_str(&count.to_string()),
            Count::Majority => self.text.push_str("majority"),
            Count::All => self.text.push_str("all"),
        }
    }

    fn name(&mut self, name: &str) {
        if !name.is_empty() && name.chars().all(is_plain) {
            self.text.push_str(name);
            return;
        }
        self.text.push('"');
        for c in name.chars() {
            if matches!(c, '"' | '\\') {
                self.text.push('\\');
            }
            self.text.push(c);
        }
        self.text.push('"');
    }
}
