//! Calculates the size of a watch response in JSON without converting it.

use storage::machine::KeyValue;
use storage::machine::watch::WatchEvent;

/// What precedes the events, which are the last field of a response.
const EVENTS_START: &[u8] = b"\"events\":[";

/// What follows the bracket after the last event.
const LINE_END: &str = "}}\n";

/// Returns the size of a line from its beginning, and from the total [size of its events](event_bytes).
pub(super) fn line_bytes(start: &[u8], event_bytes: usize) -> Option<usize> {
    let other_fields = start.windows(EVENTS_START.len()).position(|at| at == EVENTS_START)?;
    Some(other_fields + EVENTS_START.len() + event_bytes + LINE_END.len())
}

/// Returns the size of an event, including the comma or bracket after it.
pub(super) fn event_bytes(event: &WatchEvent, with_previous: bool) -> usize {
    let mut fields = field_bytes("kv", key_value_bytes(&event.kv));
    if event.deleted {
        fields += field_bytes("type", "\"DELETE\"".len());
    }
    if with_previous && let Some(previous) = event.previous() {
        fields += field_bytes("prev_kv", key_value_bytes(previous));
    }
    "{".len() + fields + ",".len()
}

fn key_value_bytes(kv: &KeyValue) -> usize {
    let fields = [
        ("key", base64_bytes(&kv.key)),
        ("create_revision", decimal_bytes(kv.create_revision)),
        ("mod_revision", decimal_bytes(kv.mod_revision)),
        ("version", decimal_bytes(kv.version)),
        ("value", base64_bytes(&kv.value)),
        ("lease", decimal_bytes(kv.lease)),
    ];
    let present = fields.into_iter().filter(|(_, bytes)| *bytes > 0);
    let fields: usize = present
        .map(|(name, bytes)| field_bytes(name, bytes + "\"\"".len()))
        .sum();
    "{".len() + fields
}

/// Returns the size of a field, including the comma or brace after it.
fn field_bytes(name: &str, value_bytes: usize) -> usize {
    "\"\":,".len() + name.len() + value_bytes
}

fn base64_bytes(value: &[u8]) -> usize {
    value.len().div_ceil(3) * 4
}

/// Returns 0 for the number 0, which is omitted.
fn decimal_bytes(number: i64) -> usize {
    let digits = number.unsigned_abs().checked_ilog10().map_or(0, |log| log as usize + 1);
    digits + usize::from(number < 0)
}
