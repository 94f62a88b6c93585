//! Parses the members and the quorum system of a settings file into a [`quorum::Proposal`], and reports errors with
//! line numbers.

use std::collections::BTreeMap;
use std::path::Path;

use config::{Map, Value, ValueKind};
use quorum::{Configuration, ErrorLocation, Member, NodeId, Proposal, Role};
use storage::ClusterIdentity;

use super::bootstrap::{self, has_same_quorums};
use super::document::to_toml;
use super::join::ValidatedJoin;
use super::keys::{self, SettingsReader, nearest, unknown};
use super::normalize::{host_and_port, normalize_member};
use super::restored;
use super::toml_error::explain_value;
use super::validation::SettingError;

/// The keys of a `[[member]]` table. The first `REQUIRED_MEMBER_KEYS` of them are required.
const MEMBER_KEYS: [&str; 8] = [
    "node",
    "name",
    "region",
    "address",
    "zone",
    "client_url",
    "incarnation",
    "role",
];
const REQUIRED_MEMBER_KEYS: usize = 4;
/// Keys of a `[[dial]]` table; both are required.
const DIAL_KEYS: [&str; 2] = ["node", "address"];

/// The first configuration of the log.
#[derive(Clone, Debug)]
pub(super) struct InitialConfiguration {
    /// The configuration that applies until the first change through the log.
    pub(super) configuration: Configuration,
    /// The configuration in the settings, if it is overridden by the recorded initial configuration.
    pub(super) overridden: Option<Configuration>,
    /// The identity that is recorded with it.
    pub(super) identity: Option<ClusterIdentity>,
}

impl InitialConfiguration {
    fn new(configuration: Configuration) -> InitialConfiguration {
        InitialConfiguration {
            configuration,
            overridden: None,
            identity: None,
        }
    }
}

/// Reads the first configuration of the log from the first source that exists: the join document, the record in the
/// data directory, or the settings. Returns `None` after recording errors in `keys`.
pub(super) fn read(
    keys: &mut SettingsReader,
    join: Option<&ValidatedJoin>,
    data_dir: Option<&Path>,
) -> Option<InitialConfiguration> {
    let values = take_values(keys);
    // If a journal exists, the node has been started before.
    let has_run = data_dir.is_some_and(|dir| bootstrap::has_entry(keys, dir, "journal"));
    if let Some(join) = join {
        let mut genesis = InitialConfiguration::new(join.genesis.clone());
        genesis.identity = join.identity;
        let written = check(&values);
        let literal = check_as(&values, |_| {}).ok();
        let is_first = |written: Configuration| restored::is_first(written, &join.genesis);
        if let Some(members) = values.get("member")
            && ![written.clone().ok(), literal].into_iter().flatten().any(is_first)
        {
            match written {
                // The node has been started before, so edits of the file have no effect, as on an initial member.
                Ok(written) if has_run => genesis.overridden = Some(written),
                _ => {
                    let reason = "tables differ from the cluster's initial members in the join document; remove them";
                    keys.add_error_at(members.origin().unwrap_or(""), "member", reason);
                }
            }
        }
        return Some(genesis);
    }
    let founded = match data_dir.map(bootstrap::load).transpose() {
        Ok(founded) => founded.flatten(),
        Err(reason) => {
            keys.add_error("data_dir", &format!("cannot be used: {reason}"));
            return None;
        }
    };
    let is_restored = data_dir.is_some_and(|dir| bootstrap::has_entry(keys, dir, restored::FILE_NAME));
    let checked = match &founded {
        // A journal without a record means that an early build bootstrapped this cluster. Such builds did not trim
        // whitespace, and the other nodes still use the untrimmed values.
        None if has_run && !is_restored => check_untrimmed(&values),
        None => check(&values),
        // Fall back to the untrimmed values, because the quorum system of a cluster from an early build may depend on
        // whitespace in region names.
        Some(_) => check(&values).or_else(|faults| check_untrimmed(&values).map_err(|_| faults)),
    };
    match (checked, founded) {
        (Ok(written), None) => {
            let begun = data_dir.map_or(Ok(written.clone()), |dir| restored::apply_recorded_epoch(dir, written));
            let begun = begun.map_err(|reason| keys.add_error("data_dir", &format!("cannot be used: {reason}")));
            begun.ok().map(InitialConfiguration::new)
        }
        (Ok(written), Some(founded)) => {
            let alike = |written: &Configuration| has_same_quorums(&founded.genesis, written);
            let is_alike = alike(&written) || check_untrimmed(&values).is_ok_and(|literal| alike(&literal));
            Some(InitialConfiguration {
                configuration: bootstrap::effective(&founded.genesis, &written),
                identity: founded.identity,
                overridden: (!is_alike).then_some(written),
            })
        }
        (Err(faults), _) => {
            for fault in faults {
                keys.add_error_at(&fault.origin, &fault.key, fault.reason);
            }
            None
        }
    }
}

fn take_values(keys: &mut SettingsReader) -> Map<String, Value> {
    let taken = ["epoch", "alpha", "system", "member"].map(|key| (key, keys.take_value(key)));
    let there = taken
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)));
    there.collect()
}

/// Validates `epoch`, `alpha`, `system` and `member`. Trims whitespace around the members' values, and strips URL
/// schemes from their addresses.
///
/// # Errors
/// Returns every validation error, each with its line number.
pub fn check(values: &Map<String, Value>) -> Result<Configuration, Vec<SettingError>> {
    check_as(values, normalize_member)
}

/// Validates a configuration without trimming whitespace. Only addresses are normalised, because nodes need not agree
/// on them.
fn check_untrimmed(values: &Map<String, Value>) -> Result<Configuration, Vec<SettingError>> {
    check_as(values, |member| {
        member.address = host_and_port(&member.address).to_owned();
    })
}

fn check_as(values: &Map<String, Value>, read: fn(&mut Member)) -> Result<Configuration, Vec<SettingError>> {
    let origin = |key: &str| values.get(key).and_then(Value::origin).unwrap_or("").to_owned();
    let mut faults = Vec::new();
    let members = match values.get("member").map(|value| &value.kind) {
        Some(ValueKind::Array(members)) => members.as_slice(),
        Some(_) => {
            return Err(vec![SettingError::new(
                &origin("member"),
                "member",
                "is not a list of tables: write [[member]], in double brackets, for each node",
            )]);
        }
        None => {
            return Err(vec![SettingError::new(
                "",
                "member",
                "is missing; write a [[member]] table for each node",
            )]);
        }
    };
    for (position, member) in members.iter().enumerate() {
        let wrong_keys = check_table_keys("member", position, member, &MEMBER_KEYS, REQUIRED_MEMBER_KEYS);
        faults.extend(if wrong_keys.is_empty() {
            check_member_values(member)
        } else {
            wrong_keys
        });
    }
    let table = toml::Table::from_iter(
        ["epoch", "alpha", "system", "member"]
            .into_iter()
            .filter_map(|key| Some((key.to_owned(), numeric(key, to_toml(values.get(key)?))))),
    );
    let invalid = |key: &str, error: toml::de::Error| invalid_value(&origin(key), key, &error);
    let epoch = table
        .get("epoch")
        .and_then(|value| value.clone().try_into::<u64>().err());
    let alpha = table
        .get("alpha")
        .and_then(|value| value.clone().try_into::<u32>().err());
    faults.extend(epoch.map(|error| invalid("epoch", error)));
    faults.extend(alpha.map(|error| invalid("alpha", error)));
    if !faults.is_empty() {
        return Err(faults);
    }

    // All other keys are valid.
    let mut proposal: Proposal = toml::Value::Table(table)
        .try_into()
        .map_err(|error| vec![invalid("system", error)])?;
    proposal.members.iter_mut().for_each(read);
    Configuration::new(proposal).map_err(|found| {
        let located = found.iter().map(|fault| {
            let (origin, key) = match fault.locations().first() {
                Some(ErrorLocation::Member { position, key }) => {
                    (origin_in(&members[*position], key), (*key).to_owned())
                }
                Some(ErrorLocation::Key(key)) => (origin(key), (*key).to_owned()),
                None => (String::new(), String::new()),
            };
            SettingError::new(&origin, &key, format!("is invalid: {fault}"))
        });
        located.collect()
    })
}

/// Returns an error for each key that belongs neither to the configuration nor to a node's settings.
pub fn unknown_keys(values: &Map<String, Value>) -> Vec<SettingError> {
    keys::unknown_keys(values.clone())
}

/// Reads the `[[dial]]` tables, which override the addresses of peers. A peer need not be a member yet.
pub(super) fn read_dial(keys: &mut SettingsReader) -> BTreeMap<NodeId, String> {
    let mut dial = BTreeMap::new();
    let Some(value) = keys.take_value("dial") else {
        return dial;
    };
    let ValueKind::Array(entries) = &value.kind else {
        keys.add_error_at(value.origin().unwrap_or(""), "dial", "is not a list of [[dial]] tables");
        return dial;
    };
    for (position, entry) in entries.iter().enumerate() {
        let faults = check_table_keys("dial", position, entry, &DIAL_KEYS, DIAL_KEYS.len());
        let faulty = !faults.is_empty();
        for fault in faults {
            keys.add_error_at(&fault.origin, &fault.key, fault.reason);
        }
        let ValueKind::Table(table) = &entry.kind else { continue };
        if faulty {
            continue;
        }
        let node = table["node"].clone().into_uint().ok().map(NodeId);
        let Some(node) = node.filter(|node| node.0 > 0) else {
            keys.add_error_at(&origin_in(entry, "node"), "dial.node", "is not the number of a node");
            continue;
        };
        let address = table["address"].clone().into_string().unwrap_or_default();
        let address = host_and_port(&address).to_owned();
        match address.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
                if dial.insert(node, address).is_some() {
                    keys.add_error_at(
                        &origin_in(entry, "node"),
                        "dial.node",
                        format!("names node {node} a second time"),
                    );
                }
            }
            _ => {
                let reason = format!("\"{address}\" is not of the form host:port");
                keys.add_error_at(&origin_in(entry, "address"), "dial.address", reason);
            }
        }
    }
    dial
}

/// Finds the member that the `node` setting names, by number or by name.
pub(super) fn find_own_member(
    keys: &mut SettingsReader,
    node: Option<String>,
    genesis: Option<&Configuration>,
) -> Option<NodeId> {
    let (node, genesis) = (node?, genesis?);
    let found = match node.parse::<u64>() {
        Ok(number) => genesis.member(NodeId(number)),
        Err(_) => genesis.members().iter().find(|member| member.name == node),
    };
    if found.is_none() {
        let members: Vec<String> = genesis
            .members()
            .iter()
            .map(|member| format!("{} ({})", member.node, member.name))
            .collect();
        keys.add_error(
            "node",
            &format!(
                "is \"{node}\", which is not a member; the members are {}",
                members.join(", ")
            ),
        );
    }
    found.map(|member| member.node)
}

/// Returns the errors for missing and unknown keys in one table of an array of tables.
fn check_table_keys(list: &str, position: usize, entry: &Value, known: &[&str], required: usize) -> Vec<SettingError> {
    let origin = entry.origin().unwrap_or("");
    let ValueKind::Table(table) = &entry.kind else {
        return vec![SettingError::new(origin, list, "is not a table")];
    };
    let missing = known[..required]
        .iter()
        .filter(|key| !table.contains_key(**key))
        .map(|key| {
            let which = position + 1;
            SettingError::new(
                origin,
                &format!("{list}.{key}"),
                format!("is missing in [[{list}]] number {which}"),
            )
        });
    let strange = table
        .iter()
        .filter(|(key, _)| !known.contains(&key.as_str()))
        .map(|(key, value)| {
            let is_top_level =
                keys::SCALAR_KEYS.contains(&key.as_str()) || keys::CONFIGURATION_KEYS.contains(&key.as_str());
            let reason = if is_top_level {
                format!("is not a known key; {key} belongs above the first table of the file")
            } else {
                unknown("key", nearest(key, known))
            };
            SettingError::new(value.origin().unwrap_or(origin), &format!("{list}.{key}"), reason)
        });
    missing.chain(strange).collect()
}

fn origin_in(entry: &Value, key: &str) -> String {
    let inner = match &entry.kind {
        ValueKind::Table(table) => table.get(key).and_then(Value::origin),
        _ => None,
    };
    inner.or(entry.origin()).unwrap_or("").to_owned()
}

/// Returns an error for each value of the wrong type in a `[[member]]` table that has the right keys.
fn check_member_values(member: &Value) -> Vec<SettingError> {
    let table = to_toml(member);
    let Err(error) = table.clone().try_into::<Member>() else {
        return Vec::new();
    };

    let mut faults = Vec::new();
    for key in MEMBER_KEYS {
        let Some(value) = table.get(key).cloned() else { continue };
        let wrong = match key {
            "node" | "incarnation" => value.try_into::<u64>().err(),
            "role" if value.is_str() => value.try_into::<Role>().err(),
            _ => value.try_into::<String>().err(),
        };
        faults.extend(wrong.map(|error| invalid_value(&origin_in(member, key), &format!("member.{key}"), &error)));
    }
    if faults.is_empty() {
        faults.push(invalid_value(member.origin().unwrap_or(""), "member", &error));
    }
    faults
}

/// Keeps the line breaks of the message, with which that of a quorum system marks the position of the error.
fn invalid_value(origin: &str, key: &str, error: &toml::de::Error) -> SettingError {
    SettingError::new(origin, key, format!("is invalid: {}", explain_value(error.message())))
}

/// Converts `alpha` and `epoch` to integers, because values from environment variables and flags are strings.
fn numeric(key: &str, value: toml::Value) -> toml::Value {
    match (key, &value) {
        ("alpha" | "epoch", toml::Value::String(text)) => {
            text.trim().parse().map_or(value.clone(), toml::Value::Integer)
        }
        _ => value,
    }
}
