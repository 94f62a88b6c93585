//! An audit record and its JSON line.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;

use base::audit::{Event, Outcome};
use quorum::NodeId;
use serde::Serialize;
use time::OffsetDateTime;

pub(super) struct AuditRecord {
    pub(super) time: OffsetDateTime,
    pub(super) event: Event,
    pub(super) outcome: Outcome,
    /// For a summary, the number of events that it stands for.
    pub(super) count: Option<usize>,
}

#[derive(Serialize)]
struct JsonLine<'a> {
    time: String,
    /// `level` and `message` are there for parsers of the ordinary JSON log.
    level: &'a str,
    message: &'a str,
    node: u64,
    caller: &'a str,
    address: Option<SocketAddr>,
    action: &'a str,
    keyspace: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<&'a str>,
    outcome: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    details: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<usize>,
}

impl AuditRecord {
    pub(super) fn now(event: Event, outcome: Outcome) -> AuditRecord {
        AuditRecord {
            time: OffsetDateTime::now_utc(),
            event,
            outcome,
            count: None,
        }
    }

    /// Returns the line, including its newline.
    pub(super) fn to_line(&self, node: NodeId) -> String {
        let (event, (hour, minute, second, micros)) = (&self.event, self.time.to_hms_micro());
        let line = JsonLine {
            time: format!("{}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z", self.time.date()),
            level: "INFO",
            message: "audit",
            node: node.0,
            caller: &event.actor.name,
            address: event.actor.address,
            action: event.action,
            keyspace: event.keyspace.as_deref(),
            target: event.target.as_deref(),
            outcome: self.outcome.name(),
            reason: event.reason.as_deref(),
            details: event
                .details
                .iter()
                .map(|(name, value)| (*name, value.as_str()))
                .collect(),
            count: self.count,
        };
        escape_non_ascii(&serde_json::to_string(&line).expect("all keys are strings")) + "\n"
    }
}

/// JSON allows characters that terminals and log viewers interpret, such as U+009B, U+2028 and U+202E.
fn escape_non_ascii(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len() + 1);
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => escaped.push(char::from(byte)),
            _ => _ = write!(escaped, "\\u{unit:04x}"),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use base::audit::Actor;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn any_name_gives_one_line_of_printable_ascii() {
        let name = "a\"}\r\n{\\\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}\u{1f600}";
        let event = Event::new("user.add", &Actor::anonymous(None)).target(name);
        let mut record = AuditRecord::now(event, Outcome::Denied);
        record.time = OffsetDateTime::from_unix_timestamp(1_000_000_000).unwrap();
        let line = record.to_line(NodeId(3));
        assert!(line.trim_end().bytes().all(|byte| byte.is_ascii_graphic()), "{line}");
        let expected = json!({
            "time": "2001-09-09T01:46:40.000000Z", "level": "INFO", "message": "audit", "node": 3, "caller": "anonymous",
            "address": null, "action": "user.add", "keyspace": null, "target": name, "outcome": "denied",
        });
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), expected);
    }
}
