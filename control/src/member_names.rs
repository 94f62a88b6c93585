//! M19: whether a change may give a member another name.
//!
//! A node's settings, its join requests and the directory of `synod init` all identify a member by its name, and no
//! change of the configuration updates them. A renamed member would count as removed: its certificate would not be
//! renewed, and it could not rejoin with a new disk.

use quorum::{Member, NodeId, Proposal};

use crate::mutant::{ControlMutant, mutated};

/// A change would rename a member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node} cannot be renamed from {from} to {to}, because certificate renewal and rejoining identify a member by \
     its name. Keep the name, or add a node with the new name and then remove {from}"
)]
pub struct RenameError {
    /// The member's number.
    pub node: NodeId,
    /// Its present name.
    pub from: String,
    /// The requested name.
    pub to: String,
}

/// Returns the name of a member that was added without one, as through etcd's API.
#[must_use]
pub fn placeholder_name(node: NodeId) -> String {
    format!("node-{node}")
}

/// Checks that every member of `present` that stays in `next` with the same disk keeps its name.
///
/// A member with a placeholder may get a name. A member may also return to its name in the `initial` configuration,
/// which repairs a renaming by an earlier release.
///
/// # Errors
/// Returns the first member that would be renamed.
pub fn check_names(present: &[Member], next: &[Member], initial: Option<&Proposal>) -> Result<(), RenameError> {
    let initial = initial.map_or(&[][..], |initial| &initial.members);
    for member in next {
        let is_same_disk = |known: &&Member| (known.node, known.incarnation) == (member.node, member.incarnation);
        let Some(known) = present.iter().find(is_same_disk) else {
            continue;
        };

        let is_initial_name = (initial.iter()).any(|first| first.node == member.node && first.name == member.name);
        let is_renamed = known.name != member.name && known.name != placeholder_name(known.node) && !is_initial_name;
        if is_renamed && !mutated(ControlMutant::MemberRenamed) {
            return Err(RenameError {
                node: member.node,
                from: known.name.clone(),
                to: member.name.clone(),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutant;

    fn proposal(name: &str, incarnation: u64) -> Proposal {
        let text = format!(
            "[[member]]\nnode = 2\nincarnation = {incarnation}\nname = \"{name}\"\nregion = \"eu\"\naddress = \"h:2\"\n"
        );
        toml::from_str(&text).expect("a proposal")
    }

    #[test]
    fn a_member_is_found_by_its_name_after_every_admitted_change() {
        for enabled in [Some(ControlMutant::MemberRenamed), None] {
            mutant::set(enabled);
            let (present, next) = (proposal("n2", 1), proposal("eu-1", 1));
            let is_admitted = check_names(&present.members, &next.members, None).is_ok();
            let members = if is_admitted { next.members } else { present.members };
            assert_eq!(members.iter().any(|member| member.name == "n2"), enabled.is_none());
        }
    }

    #[test]
    fn a_member_keeps_its_name_unless_it_is_a_placeholder_or_a_mistake() {
        let initial = proposal("n2", 1);
        for (from, to, incarnation, is_allowed) in [
            ("n2", "n2", 1, true),
            ("n2", "eu-1", 1, false),
            ("n2", "node-2", 1, false),
            ("eu-1", "eu-1", 1, true),
            ("eu-1", "eu-2", 1, false),
            ("eu-1", "n2", 1, true),
            ("node-2", "eu-1", 1, true),
            ("n2", "eu-1", 5, true),
        ] {
            let (present, next) = (proposal(from, 1), proposal(to, incarnation));
            let result = check_names(&present.members, &next.members, Some(&initial));
            assert_eq!(result.is_ok(), is_allowed, "{from} to {to}: {result:?}");
        }
    }
}
