//! What the administrator has asked for. It follows from the successful commands, whether a procedure, a piece of
//! advice or a late repetition has run them. A setting is `None` where the manual lets the cluster choose: the next
//! check adopts its choice, which must then stay.

use std::collections::{BTreeMap, BTreeSet};

use super::command::CommandLine;
use super::writer::Access;

pub(super) const MAJORITY: &str = "majority";

#[derive(Debug, Default)]
pub(super) struct Intent {
    pub(super) members: BTreeMap<u64, MemberIntent>,
    /// The keyspaces that are not purged.
    pub(super) keyspaces: BTreeMap<String, KeyspaceIntent>,
    /// The members that a recovery has fenced, and that have not rejoined.
    pub(super) lost: BTreeSet<u64>,
    /// The addresses at which those members know the survivors.
    pub(super) survivor_addresses: BTreeMap<u64, String>,
    pub(super) removed: BTreeSet<u64>,
    /// The nodes whose certificates are revoked, and whether all of them are.
    pub(super) revoked_nodes: BTreeMap<u64, bool>,
    /// Whether each user of `default` can log in with each password.
    pub(super) logins: BTreeMap<(String, String), bool>,
    /// Whether each admin token is valid.
    pub(super) tokens: BTreeMap<String, bool>,
    /// Whether the certificate of each of the tenant's clients is valid.
    pub(super) tenant_clients: BTreeMap<String, bool>,
    /// Whether a rotation has added a CA, and not removed the old one yet.
    pub(super) trusts_two_cas: bool,
}

#[derive(Debug)]
pub(super) struct MemberIntent {
    pub(super) region: String,
    pub(super) address: String,
    pub(super) is_voter: Option<bool>,
}

#[derive(Clone, Debug)]
pub(super) struct KeyspaceIntent {
    pub(super) access: Access,
    pub(super) home: Option<String>,
    /// The regions of its placement; empty for all nodes.
    pub(super) regions: BTreeSet<String>,
    pub(super) system: Option<String>,
    pub(super) goal: Option<Option<String>>,
    pub(super) write_limit: Option<Option<u64>>,
    pub(super) size_limit: Option<Option<u64>>,
    pub(super) is_deleted: bool,
    /// Whether a recovery may have changed it to majorities until the rejoin.
    pub(super) is_recovered: bool,
}

impl KeyspaceIntent {
    pub(super) fn new(access: Access) -> KeyspaceIntent {
        KeyspaceIntent {
            access,
            home: None,
            regions: BTreeSet::new(),
            system: None,
            goal: Some(None),
            write_limit: Some(None),
            size_limit: Some(None),
            is_deleted: false,
            is_recovered: false,
        }
    }

    /// Lets the cluster derive another quorum system, which it does for all but majorities.
    fn release_system(&mut self) {
        self.system.take_if(|system| system != MAJORITY);
    }

    fn set_system(&mut self, system: &str) {
        (self.system, self.goal, self.is_recovered) = (Some(system.to_owned()), Some(None), false);
    }

    /// Applies the flags that several commands share.
    pub(super) fn apply_flags(&mut self, line: &CommandLine) {
        if let Some(home) = line.value("--home") {
            self.home = Some(home.to_owned());
            if self.is_recovered {
                self.release_system();
            }
        }
        if line.has("--regions") || line.has("--all-nodes") {
            self.regions = line.values("--regions").into_iter().map(str::to_owned).collect();
            self.release_system();
        }
        if let Some(system) = line.value("--system") {
            self.set_system(system);
        }
        if let Some(goal) = line.value("--survive") {
            (self.goal, self.system) = (Some(Some(goal.to_owned())), None);
        }
        if let Some(writes) = line.value("--writes") {
            self.write_limit = Some(writes.parse().ok());
        }
        if let Some(bytes) = line.value("--size-limit") {
            self.size_limit = Some(bytes.parse().ok().filter(|bytes| *bytes > 0));
        }
    }
}

impl Intent {
    /// Returns the members that a region, name or number selects.
    pub(super) fn select(&self, selectors: &[&str]) -> Vec<u64> {
        let members = self.members.iter().filter(|(node, member)| {
            let names = [format!("n{node}"), node.to_string(), member.region.clone()];
            names.iter().any(|name| selectors.contains(&name.as_str()))
        });
        members.map(|(node, _)| *node).collect()
    }

    /// Returns the members that are not lost.
    pub(super) fn present(&self) -> Vec<u64> {
        let nodes = self.members.keys().copied();
        nodes.filter(|node| !self.lost.contains(node)).collect()
    }

    /// Returns the members that are not lost, and must have a replica of a keyspace.
    pub(super) fn replicas(&self, keyspace: &str) -> Vec<u64> {
        let (regions, mut nodes) = (&self.keyspaces[keyspace].regions, self.present());
        nodes.retain(|node| regions.is_empty() || regions.contains(&self.members[node].region));
        nodes
    }

    /// Returns the names of the keyspaces that are deleted, or of the others.
    pub(super) fn keyspace_names(&self, is_deleted: bool) -> Vec<String> {
        let keyspaces = self.keyspaces.iter().filter(|(_, it)| it.is_deleted == is_deleted);
        keyspaces.map(|(name, _)| name.clone()).collect()
    }

    /// Applies a successful command. Those that create something, or whose effect is in their output, are left to the
    /// caller.
    pub(super) fn apply(&mut self, line: &CommandLine) {
        match line.words()[..] {
            ["member", "promote", ref names @ ..] => {
                self.set_role(names, true);
                self.remove(&line.values("--remove"));
            }
            ["member", "demote", ref names @ ..] => self.set_role(names, false),
            ["member", "role", name, role] => self.set_role(&[name], role != "learner"),
            ["member", "remove", ref names @ ..] => self.remove(names),
            ["member", "update" | "replace", name] => {
                if let (Some(address), [node]) = (line.value("--address"), &self.select(&[name])[..]) {
                    (self.members.entry(*node)).and_modify(|member| address.clone_into(&mut member.address));
                }
            }
            ["member", "revoke", node] => {
                if let Ok(node) = node.parse() {
                    *self.revoked_nodes.entry(node).or_default() |= !line.has("--issued-before");
                }
            }
            ["keyspace", "purge", name] => _ = self.keyspaces.remove(name),
            ["keyspace", command, name] => {
                let Some(keyspace) = self.keyspaces.get_mut(name) else {
                    return;
                };
                match command {
                    "delete" | "undelete" => keyspace.is_deleted = command == "delete",
                    "goal" if line.has("--none") => keyspace.goal = Some(None),
                    "limit" if line.has("--none") => keyspace.write_limit = Some(None),
                    "goal" | "limit" | "move" | "place" => keyspace.apply_flags(line),
                    _ => {}
                }
                if matches!(command, "goal" | "move" | "place") {
                    self.release_standbys();
                }
            }
            ["token", "revoke", name] => _ = self.tokens.entry(name.to_owned()).and_modify(|it| *it = false),
            ["certs", "revoke"] => {
                let name = line.value("--name").unwrap_or_default();
                self.tenant_clients.insert(name.to_owned(), false);
            }
            ["recover"] if line.has("--rejoin") => {
                let rejoined = self.select(&line.values("--rejoin"));
                self.forget_lost(&rejoined);
            }
            _ => {}
        }
        if let (["member" | "quorum", ..], Some(system)) = (&line.words()[..], line.value("--system")) {
            let name = line.value("--keyspace").unwrap_or("default");
            (self.keyspaces.entry(name.to_owned())).and_modify(|keyspace| keyspace.set_system(system));
            self.release_standbys();
        }
    }

    pub(super) fn add_member(&mut self, node: u64, region: &str, address: String) {
        let member = MemberIntent {
            region: region.to_owned(),
            address,
            // It promotes itself unless that adds a risk.
            is_voter: None,
        };
        self.members.insert(node, member);
        self.note_changed_voters();
    }

    /// Adds a keyspace that was created or restored. It needs no standby if it has majorities and a voter at home.
    pub(super) fn add_keyspace(&mut self, name: &str, keyspace: KeyspaceIntent) {
        let votes_at_home =
            |member: &MemberIntent| member.is_voter == Some(true) && keyspace.home.as_ref() == Some(&member.region);
        if keyspace.system.as_deref() != Some(MAJORITY) || !self.members.values().any(votes_at_home) {
            self.release_standbys();
        }
        self.keyspaces.insert(name.to_owned(), keyspace);
    }

    fn set_role(&mut self, names: &[&str], is_voter: bool) {
        for node in self.select(names) {
            if self.members[&node].is_voter != Some(is_voter) {
                self.note_changed_voters();
            }
            (self.members.entry(node)).and_modify(|member| member.is_voter = Some(is_voter));
        }
    }

    fn remove(&mut self, names: &[&str]) {
        for node in self.select(names) {
            self.members.remove(&node);
            self.removed.insert(node);
            self.note_changed_voters();
            self.forget_lost(&[node]);
        }
    }

    fn note_changed_voters(&mut self) {
        self.release_standbys();
        for keyspace in self.keyspaces.values_mut() {
            keyspace.release_system();
            let has_member = |home: &String| self.members.values().any(|member| member.region == *home);
            keyspace.home.take_if(|home| !has_member(home));
        }
    }

    /// After a change during a recovery, the rejoin may keep the learners that the recovery has promoted.
    fn release_standbys(&mut self) {
        for member in self.members.values_mut().filter(|_| !self.lost.is_empty()) {
            member.is_voter.take_if(|is_voter| !*is_voter);
        }
    }

    fn forget_lost(&mut self, nodes: &[u64]) {
        let before = self.lost.len();
        self.lost.retain(|node| !nodes.contains(node));
        for keyspace in self.keyspaces.values_mut() {
            // A system that was chosen after the recovery is for fewer voters.
            if !keyspace.is_recovered && self.lost.len() < before {
                keyspace.release_system();
            }
            keyspace.is_recovered &= !self.lost.is_empty();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the intended vote of the standby in `west` after a keyspace is created. Node 1 is a voter in `east`.
    fn standby_vote(lost: &[u64], flags: &str) -> Option<bool> {
        let mut intent = Intent::default();
        intent.add_member(1, "east", String::new());
        intent.add_member(2, "west", String::new());
        intent.apply(&CommandLine::parse("member promote n1"));
        intent.apply(&CommandLine::parse("member demote n2"));
        intent.lost.extend(lost);

        let mut keyspace = KeyspaceIntent::new(Access::Open);
        keyspace.apply_flags(&CommandLine::parse(flags));
        intent.add_keyspace("orders", keyspace);
        intent.members[&2].is_voter
    }

    #[test]
    fn a_standby_may_keep_its_vote_for_a_keyspace_that_was_created_during_a_recovery() {
        assert_eq!(standby_vote(&[1], "--home west --system majority"), None);
        assert_eq!(standby_vote(&[1], "--home east --survive zone"), None);
        assert_eq!(standby_vote(&[1], "--home east --system majority"), Some(false));
        assert_eq!(standby_vote(&[], "--home west --system majority"), Some(false));
    }
}
