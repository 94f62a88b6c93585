//! Parses TOML and records the line number of each value.

use config::{Map, Value, ValueKind};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::validation::SettingError;

/// Parses `text`, and returns the valid values and the syntax errors. `name` is the file name for error messages.
pub fn parse(name: &str, text: &str) -> (Map<String, Value>, Vec<SettingError>) {
    let lines = LineIndex {
        name,
        starts: line_starts(text),
    };
    let (table, errors) = DeTable::parse_recoverable(text);
    let faults = errors
        .iter()
        .map(|error| {
            let at = error.span().map_or(0, |span| span.start);
            let line = text.lines().nth(lines.number(at) - 1).unwrap_or_default();
            let space = line.chars().find(|letter| letter.is_whitespace() && !letter.is_ascii());
            let hint = space.map_or(String::new(), |space| {
                format!("; replace the special space U+{:04X} in this line", u32::from(space))
            });
            SettingError::new(&lines.origin(at), "", format!("not TOML: {}{hint}", error.message()))
        })
        .collect();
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
    }
}
