//! Writes a configuration as a file for `synod quorum apply`.

use anyhow::{Result, ensure};
use control::export::Origin;
use quorum::Configuration;
use settings::document;
use settings::keyspace::DEFAULT;
use toml::Value;

use super::origin;
use crate::configuration::target::KEYSPACE_KEY;

/// Returns the file. It has no incarnations, so it stays valid when a disk is replaced.
///
/// With a survival goal, the system is a comment, because applying it with other members would end the goal.
pub(super) fn to_file(configuration: &Configuration, cluster: &str, keyspace: Option<&str>, has_goal: bool) -> String {
    let flag = keyspace.map(|name| format!(" --keyspace {name}")).unwrap_or_default();
    let mut text = format!(
        "# Edit this file, and run: synod quorum apply FILE{flag}\n\
         # A member without a table is removed. An existing member needs only its name, and a learner also its \
         role.\n\
         # The next line keeps the file from undoing later changes. Applying the file updates it.\n{}\n\n",
        origin::format(&Origin::new(cluster, keyspace.unwrap_or(DEFAULT), configuration))
    );
    if let Some(name) = keyspace {
        text += &format!("{KEYSPACE_KEY} = {}\n", quote(name));
    }
    if has_goal {
        text += "# The survival goal derives the system. Setting another one ends the goal.\n# ";
    }
    text += &format!("system = {}\n", quote(&configuration.spec().to_string()));
    for member in configuration.members() {
        text += &format!("\n[[member]]\nnode = {}\n", member.node);
        for (key, value) in [
            ("name", &member.name),
            ("role", &member.role.to_string()),
            ("region", &member.region),
            ("zone", &member.zone),
            ("address", &member.address),
            ("client_url", &member.client_url),
        ] {
            if !value.is_empty() {
                text += &format!("{key} = {}\n", quote(value));
            }
        }
    }
    text
}

/// Fails if the file `name` is meant for another keyspace. A placed keyspace has fewer members than the cluster, so
/// applying its file to `default` would remove nodes.
pub(super) fn check_keyspace(name: &str, text: &str, keyspace: Option<&str>) -> Result<()> {
    let selected = keyspace.unwrap_or(DEFAULT);
    if let Some(named) = document::parse(name, text).0.get(KEYSPACE_KEY).map(ToString::to_string) {
        ensure!(
            named == selected,
            "{name} describes the keyspace {named}, but the command would change {selected}. Pass --keyspace {named}"
        );
    }
    Ok(())
}

fn quote(text: &str) -> String {
    Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use quorum::Incarnation;

    use super::*;
    use crate::configuration::target::target;
    use crate::configuration::testing::cluster;

    #[test]
    fn the_file_of_a_keyspace_applies_only_to_that_keyspace() {
        let configuration = cluster("majority", "us eu ap");
        let file = to_file(&configuration, "shop", Some("orders"), true);
        assert!(file.contains("apply FILE --keyspace orders\n"), "{file}");
        assert!(check_keyspace("f", &file, Some("orders")).is_ok());
        for other in [None, Some("users")] {
            assert!(check_keyspace("f", &file, other).is_err(), "{other:?}");
            assert!(check_keyspace("f", &to_file(&configuration, "shop", None, false), other).is_ok());
        }
    }

    #[test]
    fn an_exported_file_changes_nothing_even_after_a_disk_is_replaced() {
        let exported = cluster("weighted 3/2 of (1=2, 2, 3)", "us:a eu ap:b us?");
        let mut replaced = exported.proposal().clone();
        replaced.members[1].incarnation = Incarnation(2);
        let replaced = exported.followed_by(replaced).expect("safe");
        for has_goal in [false, true] {
            let file = to_file(&exported, "shop", Some("orders"), has_goal);
            assert_eq!(origin::read(&file), Ok(Some(Origin::new("shop", "orders", &exported))));
            assert_eq!(file.contains("\nsystem = "), !has_goal, "{file}");
            for now in [&exported, &replaced] {
                assert!(target("f", &file, now).expect("valid").is_same(now), "{file}");
            }
        }
    }
}
