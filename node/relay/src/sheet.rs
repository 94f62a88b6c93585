//! The rows of a small table in CSV and similar formats.
//!
//! The separator is a tab, a semicolon or a comma, whichever occurs in most lines; cells may be quoted. Empty lines are ignored, and so is
//! Excel's line `sep=;`.

use base::text::trimmed;

/// The column separators, in order of preference. The comma is last, because it may also be a decimal separator.
const SEPARATORS: [char; 3] = ['\t', ';', ','];

/// A non-empty line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    /// The line's number, from 1.
    pub(super) line: usize,
    /// The cells, without quotes and surrounding whitespace.
    pub(super) cells: Vec<String>,
}

/// Splits `text` into rows.
pub(super) fn rows(text: &str) -> Vec<Row> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Trailing tabs stay, because they may separate empty cells.
    let lines: Vec<&str> = text.split('\n').map(|line| line.trim_end_matches(' ')).collect();
    let parts = |separator: char| {
        let parted = |line: &&&str| split(line, separator).len() > 2;
        lines.iter().filter(parted).count()
    };
    // On a tie, `max_by_key` returns the last element, so iterate in reverse order of preference.
    let best = SEPARATORS.into_iter().rev().max_by_key(|separator| parts(*separator));
    let separator = best.filter(|best| parts(*best) > 0).unwrap_or(',');
    let rows = (1..)
        .zip(&lines)
        .filter(|(_, line)| !line.to_lowercase().starts_with("sep="));
    rows.map(|(line, text)| Row {
        line,
        cells: split(text, separator),
    })
    .filter(|row| row.cells.iter().any(|cell| !cell.is_empty()))
    .collect()
}

/// Splits a line into cells. A quote within a quoted cell is written twice.
fn split(line: &str, separator: char) -> Vec<String> {
    let (mut cells, mut cell, mut quoted) = (Vec::new(), String::new(), false);
    let mut letters = line.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if quoted && letters.peek() == Some(&'"') => {
                letters.next();
                cell.push('"');
            }
            '"' if quoted || trimmed(&cell).is_empty() => quoted = !quoted,
            _ if letter == separator && !quoted => cells.push(std::mem::take(&mut cell)),
            _ => cell.push(letter),
        }
    }
    cells.push(cell);
    for cell in &mut cells {
        *cell = trimmed(cell).to_owned();
    }
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_separators_and_quotes_give_the_same_rows() {
        let expected = [(2, ["a", "b, c", "12,5"]), (4, ["a", "d \"e\"", "7"])];
        for text in [
            "sep=;\r\na;b, c;12,5\r\n\r\na;\"d \"\"e\"\"\";7\r\n",
            "\n a \tb, c\t\"12,5\"\r\r\"a\"\t\"d \"\"e\"\"\"\t7\t",
            "\na,\"b, c\",\"12,5\" \n,,\na , \"d \"\"e\"\"\", 7",
        ] {
            let rows: Vec<_> = rows(text)
                .into_iter()
                .map(|row| (row.line, row.cells[..3].to_vec()))
                .collect();
            let expected: Vec<_> = expected
                .iter()
                .map(|(line, cells)| (*line, cells.map(str::to_owned).to_vec()))
                .collect();
            assert_eq!(rows, expected, "{text:?}");
        }
        assert_eq!(rows("\n ; ;\n"), []);
    }
}
