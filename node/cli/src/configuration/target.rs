//! Builds the target configuration from a file or a quorum system, filling in omitted values from the current
//! configuration.

use anyhow::{Result, anyhow};
use base::text::trimmed;
use config::{Map, Value, ValueKind};
use quorum::{Configuration, Member, NodeId, Proposal, SystemSpec};
use settings::{SettingError, document, genesis};
use status::SystemChooser;

use super::grid;

/// The key that names the keyspace for which a file is meant.
pub(crate) const KEYSPACE_KEY: &str = "keyspace";

/// The keys that keep their current values if a file omits them.
const INHERITED_KEYS: [&str; 3] = ["system", "alpha", "member"];

/// Returns whether a parsed file is a node's settings file: it has more than the keys of a configuration.
pub(crate) fn is_settings_file(values: &Map<String, Value>) -> bool {
    let is_configuration_key = |key: &str| INHERITED_KEYS.contains(&key) || ["epoch", KEYSPACE_KEY].contains(&key);
    !values.keys().all(|key| is_configuration_key(key))
}

/// Parses `text` into the configuration that follows `now`, taking omitted values from `now`.
///
/// On failure, returns every error with its line number.
pub(crate) fn target(name: &str, text: &str, now: &Configuration) -> Result<Configuration, Vec<SettingError>> {
    let (mut values, mut faults) = document::parse(name, text);
    if !faults.is_empty() {
        return Err(faults);
    }
    let (present, _) = document::parse("the cluster", &as_toml(now));
    for key in INHERITED_KEYS {
        if let (None, Some(value)) = (values.get(key), present.get(key)) {
            values.insert(key.to_owned(), value.clone());
        }
    }
    if let Some(ValueKind::Array(members)) = values.get_mut("member").map(|members| &mut members.kind) {
        let unknown = Vec::from_iter(
            members
                .iter_mut()
                .filter_map(|member| fill_omitted_keys(member, now).err()),
        );
        if !unknown.is_empty() {
            return Err(unknown);
        }
    }
    // The epoch in the file is ignored, so a wrong one is not an error.
    values.remove("epoch");
    values.remove(KEYSPACE_KEY);
    // The shape of a bare `grid` depends on the members, so they are read with the default system first.
    let bare_grid = system_text(&values)
        .is_some_and(grid::is_bare)
        .then(|| values.remove("system"))
        .flatten();
    faults.extend(genesis::unknown_keys(&values));
    match genesis::check(&values) {
        Ok(configuration) if faults.is_empty() => {
            let mut proposal = configuration.proposal().clone();
            if let Some(value) = bare_grid {
                let origin = value.origin().unwrap_or_default();
                proposal.system = grid::choose(&configuration)
                    .map_err(|error| vec![SettingError::new(origin, "system", format!("is invalid: {error}"))])?;
            }
            let after = now.followed_by(proposal);
            after.map_err(|faults| vec![SettingError::new("", "", faults.to_string())])
        }
        Ok(_) => Err(faults),
        Err(more) => {
            faults.extend(more);
            faults.sort();
            Err(faults)
        }
    }
}

/// Returns the configuration that follows `now` with these members, and with the quorum system in `text`.
pub(crate) fn with_system(now: &Configuration, members: Vec<Member>, text: &str) -> Result<Configuration> {
    // Majorities fit any members, so this finds all errors that are not about the system.
    let with_majority = now.followed_by(Proposal {
        system: SystemSpec::Majority,
        members,
        ..now.proposal().clone()
    })?;
    replace_system(&with_majority, text).map_err(|error| anyhow!("--system is invalid for the new members: {error}"))
}

/// Replaces the quorum system of `configuration` with the one in `text`, and keeps its epoch.
pub(crate) fn replace_system(configuration: &Configuration, text: &str) -> Result<Configuration> {
    Ok(client::systems::replace_system(configuration, text)?)
}

/// Returns the quorum system of a parsed file, if it is given as text.
pub(crate) fn system_text(values: &Map<String, Value>) -> Option<&str> {
    string_value(values, "system")
}

pub(crate) fn string_value<'v>(table: &'v Map<String, Value>, key: &str) -> Option<&'v str> {
    match &table.get(key)?.kind {
        ValueKind::String(text) => Some(text),
        _ => None,
    }
}

/// Like [`target`], but if `text` omits the quorum system, `chooser` may derive one for the new members.
pub(crate) fn target_with_chooser(
    name: &str,
    text: &str,
    now: &Configuration,
    chooser: &SystemChooser,
) -> Result<Configuration, Vec<SettingError>> {
    if document::parse(name, text).0.contains_key("system") {
        return target(name, text, now);
    }
    // Majorities fit any members, so this finds the members and all errors that are not about the system.
    let with_majority = Proposal {
        system: SystemSpec::Majority,
        ..now.proposal().clone()
    };
    let invalid = |error: &dyn ToString| vec![SettingError::new("", "", error.to_string())];
    let with_majority = Configuration::new(with_majority).map_err(|faults| invalid(&faults))?;
    let proposal = target(name, text, &with_majority)?.proposal().clone();
    match chooser
        .system_for(now, &proposal.members)
        .map_err(|error| invalid(&error))?
    {
        Some(system) => now
            .followed_by(Proposal { system, ..proposal })
            .map_err(|faults| invalid(&faults)),
        None => target(name, text, now),
    }
}

/// Fills the keys that a member's table omits with their current values. The table identifies the member by its number,
/// or else by its name.
///
/// Fails if the table has only a name to identify the member, and no member has that name.
fn fill_omitted_keys(member: &mut Value, now: &Configuration) -> Result<(), SettingError> {
    let ValueKind::Table(keys) = &mut member.kind else {
        return Ok(());
    };
    let present = match (keys.get("node"), string_value(keys, "name").map(trimmed)) {
        (Some(node), _) => node
            .clone()
            .into_uint()
            .ok()
            .and_then(|number| now.member(NodeId(number))),
        (None, Some(name)) => Some(now.members().iter().find(|known| known.name == name).ok_or_else(|| {
            let names = Vec::from_iter(now.members().iter().map(|known| known.name.as_str()));
            let reason = format!(
                "\"{name}\" is not a member; the members are {}. A new member also needs node, region and address",
                names.join(", ")
            );
            SettingError::new(keys["name"].origin().unwrap_or_default(), "member.name", reason)
        })?),
        (None, None) => None,
    };
    let Some(present) = present else {
        return Ok(());
    };
    keys.entry("node".to_owned())
        .or_insert_with(|| Value::from(present.node.0));
    let mut kept = vec![
        ("name", present.name.clone()),
        ("region", present.region.clone()),
        ("address", present.address.clone()),
        ("client_url", present.client_url.clone()),
    ];
    // A learner's role is not kept: an interrupted run with the same file may have left a new member as a learner, and
    // it must still become a voter.
    if present.role.votes() {
        kept.push(("role", present.role.to_string()));
    }
    // Keep the zone only if the region is unchanged, because a zone belongs to its region.
    if string_value(keys, "region").is_none_or(|region| trimmed(region) == present.region) {
        kept.push(("zone", present.zone.clone()));
    }
    for (key, value) in kept {
        keys.entry(key.to_owned()).or_insert_with(|| Value::from(value));
    }
    Ok(())
}

/// Serializes a configuration as a file that [`target`] can read.
pub(crate) fn as_toml(configuration: &Configuration) -> String {
    toml::to_string(configuration.proposal()).expect("a configuration is plain data")
}

#[cfg(test)]
mod tests {
    use quorum::{Epoch, Role};

    use super::*;
    use crate::configuration::testing::cluster;

    fn now() -> Configuration {
        let mut text = "epoch = 7\nalpha = 16\n".to_owned();
        for node in 1..=3 {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r{node}\"\naddress = \"h:{node}\"\nincarnation = {node}\n"
            );
        }
        Configuration::new(toml::from_str(&text).expect("a proposal")).expect("safe")
    }

    #[test]
    fn what_a_file_leaves_out_stays_as_it_is() {
        let now = now();
        let after = target("f", "system = \"counts 3/2\"\n", &now).expect("safe");
        assert_eq!((after.epoch(), after.alpha()), (Epoch(8), 16));
        assert_eq!(after.members(), now.members());
        assert_eq!(after.spec().to_string(), "counts 3/2");
        let named =
            target("f", "system = \"grid [n1 n2 n3] rows/columns\"", &now).expect("names of the cluster's members");
        assert_eq!(named.spec().to_string(), "grid [1 2 3] rows/columns");
    }

    /// Returns the tables of three members in separate regions, with only the required keys.
    fn tables(region: &str) -> String {
        let table = |node: u64| {
            format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}{node}\"\naddress = \"h:{node}\"\n"
            )
        };
        (1..=3).map(table).collect()
    }

    #[test]
    fn what_the_table_of_a_voting_member_leaves_out_stays_as_it_is() {
        let mut proposal = now().proposal().clone();
        let member = &mut proposal.members[1];
        member.role = Role::Acceptor;
        member.zone = "a".to_owned();
        member.client_url = "http://h:2379".to_owned();
        let now = Configuration::new(proposal).expect("safe");
        let after = target("f", &tables("r"), &now).expect("safe");
        assert_eq!(after.members(), now.members());
        let moved = target("f", &tables("s"), &now).expect("safe");
        assert_eq!(moved.members()[1].zone, "s2", "the old region had the zone");
    }

    #[test]
    fn a_learner_without_a_role_in_the_file_becomes_a_voter_so_that_an_interrupted_change_continues() {
        let mut proposal = now().proposal().clone();
        proposal.members[2].role = Role::Learner;
        let now = Configuration::new(proposal).expect("safe");
        let after = target("f", &tables("r"), &now).expect("safe");
        assert_eq!(after.members()[2].role, Role::Voter);
    }

    #[test]
    fn incarnations_are_kept_and_new_members_get_an_unused_one() {
        let now = now();
        let file = as_toml(&now).replace("incarnation = 3", "")
            + "[[members]]\nnode = 9\nname = \"n9\"\nregion = \"r1\"\naddress = \"h:9\"\n";
        let file = file.replace("[[members]]", "[[member]]");
        let after = target("f", &file, &now).expect("safe");
        let lives: Vec<u64> = after.members().iter().map(|member| member.incarnation.0).collect();
        assert_eq!(lives, [1, 2, 3, 8]);
    }

    #[test]
    fn an_existing_member_needs_only_its_name_or_number() {
        let now = cluster("majority", "us:a eu:b ap:c ap:d");
        let file = "[[member]]\nname = \"n1\"\n[[member]]\nnode = 2\n[[member]]\nname = \"n3\"\naddress = \"new:3\"\n";
        let mut expected = now.members()[..3].to_vec();
        expected[2].address = "new:3".to_owned();
        assert_eq!(target("f", file, &now).expect("safe").members(), expected);

        let faults = target("f", &file.replace("n3", "n9"), &now).expect_err("an unknown name");
        let texts = Vec::from_iter(faults.iter().map(ToString::to_string));
        let expected = "f line 6: member.name \"n9\" is not a member; the members are n1, n2, n3, n4. A new member";
        assert!(matches!(&texts[..], [only] if only.starts_with(expected)), "{texts:?}");
    }

    #[test]
    fn a_bare_grid_takes_its_shape_from_the_new_members() {
        let now = cluster("majority", "us eu ap us? eu? ap?");
        let faults = target("f", "\nsystem = \"grid\"", &now).expect_err("one voter in each region");
        assert!(
            faults[0].to_string().starts_with("f line 2: system is invalid: `grid`"),
            "{faults:?}"
        );
        let tables = String::from_iter((1..=6).map(|node| format!("[[member]]\nnode = {node}\n")));
        let after = target("f", &format!("system = \"grid\"\n{tables}"), &now).expect("safe");
        assert_eq!(after.spec().to_string(), "grid regions rows/each-row");
        assert_eq!(
            with_system(&now, after.members().to_vec(), "grid").expect("safe"),
            after
        );
    }

    #[test]
    fn errors_have_line_numbers() {
        let faults = target("f", "\nsystem = \"counts 1/1\"\ncolour = 1\n", &now()).expect_err("unsafe");
        let texts: Vec<String> = faults.iter().map(ToString::to_string).collect();
        assert!(
            texts.iter().any(|text| text.starts_with("f line 2: system is invalid")),
            "{texts:?}"
        );
        assert!(
            texts
                .iter()
                .any(|text| text.contains("f line 3: colour is not a known key")),
            "{texts:?}"
        );
    }
}
