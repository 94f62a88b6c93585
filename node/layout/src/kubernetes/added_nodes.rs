//! Reads and edits the value `addedNodes` in the text of a values file. An edit keeps every other line.

use std::ops::Range;

use quorum::NodeId;

/// The name of the value, and its old name, which the chart still accepts.
const KEYS: [&str; 2] = ["addedNodes:", "joined:"];
/// The start of the line with the file's own region.
pub(super) const REGION_KEY: &str = "region:";

/// The value in one file.
pub(super) struct AddedNodes<'a> {
    /// The nodes, in the order of their pods.
    pub(super) nodes: Vec<NodeId>,
    lines: Vec<&'a str>,
    /// The lines of the value. The range is empty if the file lacks it.
    range: Range<usize>,
    /// The line ending of the file.
    newline: &'static str,
}

impl<'a> AddedNodes<'a> {
    /// Returns `None` unless the file is a block mapping, in which the value is absent or a list of numbers.
    pub(super) fn parse(text: &'a str) -> Option<AddedNodes<'a>> {
        let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
        let lines = Vec::from_iter(text.lines());
        let content = |line: &'a str| line.split('#').next().unwrap_or_default().trim_end();
        let region = lines.iter().position(|line| line.starts_with(REGION_KEY))?;
        let ends_document = |line: &str| line.starts_with("---") || line.starts_with("...");
        let value_of = |line: &'a str| KEYS.iter().find_map(|key| line.strip_prefix(key));
        let mentions = lines.iter().enumerate().filter(|(_, line)| {
            let unquoted = line.replace(['"', '\'', ' '], "");
            !line.starts_with(' ') && KEYS.iter().any(|key| unquoted.starts_with(key))
        });
        let start = match Vec::from_iter(mentions)[..] {
            [] => {
                let end = (region..lines.len()).find(|index| ends_document(lines[*index]));
                let end = end.unwrap_or(lines.len());
                return Some(AddedNodes {
                    nodes: Vec::new(),
                    lines,
                    range: end..end,
                    newline,
                });
            }
            [(start, _)] => start,
            _ => return None,
        };

        let (mut value, mut end) = (content(value_of(lines[start])?).to_owned(), start + 1);
        for (index, line) in lines.iter().enumerate().skip(end) {
            let line = content(line);
            if line.starts_with([' ', '-', ']']) && !ends_document(line) {
                (value, end) = (format!("{value} {line}"), index + 1);
            } else if !line.is_empty() {
                break;
            }
        }
        let value = value.trim();
        let items = match value.strip_prefix('[') {
            Some(list) => list.strip_suffix(']')?.split(','),
            None if matches!(value, "" | "null" | "~") => "".split(','),
            None => value.strip_prefix('-')?.split('-'),
        };
        let numbers = items.map(str::trim).filter(|item| !item.is_empty());
        Some(AddedNodes {
            nodes: numbers
                .map(|item| item.parse().ok().map(NodeId))
                .collect::<Option<_>>()?,
            lines,
            range: start..end,
            newline,
        })
    }

    /// Returns the text of the file with the present `nodes`. Comments within the value move above it.
    pub(super) fn format(&self) -> String {
        let numbers = Vec::from_iter(self.nodes.iter().map(ToString::to_string));
        let value = format!("addedNodes: [{}]", numbers.join(", "));
        let replaced = self.lines[self.range.clone()].iter();
        let comments = replaced.filter_map(|line| Some(&line[line.find('#')?..]));
        let mut lines = self.lines.clone();
        lines.splice(self.range.clone(), comments.chain([value.as_str()]));
        lines.join(self.newline) + self.newline
    }
}
