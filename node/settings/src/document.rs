//! Parses TOML and records the line number of each value.

use config::{Map, Value, ValueKind};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::toml_error;
use super::validation::SettingError;

/// Parses `text`, and returns the valid values and the syntax errors. `name` is the file name for error messages.
///
/// A syntax error may hide the rest of the file, so callers report such errors alone.
pub fn parse(name: &str, text: &str) -> (Map<String, Value>, Vec<SettingError>) {
    let lines = LineIndex {
        name,
        starts: line_starts(text),
    };
    let (table, mut errors) = DeTable::parse_recoverable(text);
    let start = |error: &toml::de::Error| error.span().map_or(0, |span| span.start);
    errors.sort_by_key(start);

    let mut faults = Vec::<SettingError>::new();
    for error in &errors {
        let position = toml_error::locate(text, start(error));
        if faults.last().is_none_or(|last| last.line != position.number) {
            let reason = toml_error::explain_syntax(text, error);
            faults.push(SettingError::new(&lines.origin(start(error)), "", reason));
        }
        // The keys after a wrong header end up in another table, so their errors would mislead.
        if position.is_header() {
            break;
        }
    }
    (lines.table(table.get_ref()), faults)
}

/// Converts a value to a plain TOML value for serde, without its origin.
pub fn to_toml(value: &Value) -> toml::Value {
    match &value.kind {
        ValueKind::Nil => toml::Value::String(String::new()),
        ValueKind::Boolean(flag) => toml::Value::Boolean(*flag),
        ValueKind::I64(number) => toml::Value::Integer(*number),
        ValueKind::I128(number) => toml::Value::String(number.to_string()),
        ValueKind::U64(number) => {
            i64::try_from(*number).map_or_else(|_| toml::Value::String(number.to_string()), toml::Value::Integer)
        }
        ValueKind::U128(number) => toml::Value::String(number.to_string()),
        ValueKind::Float(number) => toml::Value::Float(*number),
        ValueKind::String(text) => toml::Value::String(text.clone()),
        ValueKind::Array(items) => toml::Value::Array(items.iter().map(to_toml).collect()),
        ValueKind::Table(table) => {
            toml::Value::Table(table.iter().map(|(key, value)| (key.clone(), to_toml(value))).collect())
        }
    }
}

struct LineIndex<'a> {
    name: &'a str,
    starts: Vec<usize>,
}

fn line_starts(text: &str) -> Vec<usize> {
    let breaks = text
        .bytes()
        .enumerate()
        .filter(|(_, byte)| *byte == b'\n')
        .map(|(at, _)| at + 1);
    std::iter::once(0).chain(breaks).collect()
}

impl LineIndex<'_> {
    fn number(&self, at: usize) -> usize {
        self.starts.partition_point(|start| *start <= at)
    }

    fn origin(&self, at: usize) -> String {
        format!("{} line {}", self.name, self.number(at))
    }

    fn table(&self, table: &DeTable<'_>) -> Map<String, Value> {
        table
            .iter()
            .map(|(key, value)| (key.get_ref().to_string(), self.value(value)))
            .collect()
    }

    fn value(&self, value: &Spanned<DeValue<'_>>) -> Value {
        let kind = match value.get_ref() {
            DeValue::String(text) => ValueKind::String(text.to_string()),
            DeValue::Boolean(flag) => ValueKind::Boolean(*flag),
            DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
                .map_or_else(|_| ValueKind::String(number.as_str().to_owned()), ValueKind::I64),
            DeValue::Float(number) => number
                .as_str()
                .parse()
                .map_or_else(|_| ValueKind::String(number.as_str().to_owned()), ValueKind::Float),
            DeValue::Datetime(time) => ValueKind::String(time.to_string()),
            DeValue::Array(items) => ValueKind::Array(items.iter().map(|item| self.value(item)).collect()),
            DeValue::Table(table) => ValueKind::Table(self.table(table)),
        };
        Value::new(Some(&self.origin(value.span().start)), kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_errors_have_line_numbers() {
        let (values, faults) = parse("f", "a = 1\n\n[b]\nc = \"x\"\n[[d]]\ne = 2\n");
        assert_eq!(faults, []);
        assert_eq!(values["a"].origin(), Some("f line 1"));
        let ValueKind::Table(b) = &values["b"].kind else {
            panic!("a table")
        };
        assert_eq!(b["c"].origin(), Some("f line 4"));
        let ValueKind::Array(d) = &values["d"].kind else {
            panic!("an array")
        };
        assert_eq!(d[0].origin(), Some("f line 5"));

        let (_, faults) = parse("f", "a = \nb = 1\nc = }\n");
        let mut lines: Vec<_> = faults.iter().map(|fault| fault.line).collect();
        lines.sort_unstable();
        assert_eq!(lines, [1, 3], "{faults:?}");

        let (_, faults) = parse("f", "[member]\nnode = 1\n[member]\nnode = 2\n");
        assert!(
            matches!(&faults[..], [only] if only.line == 3 && only.reason.contains("[[member]]")),
            "{faults:?}"
        );
    }
}
