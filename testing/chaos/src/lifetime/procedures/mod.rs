//! The procedures, with the commands of the manual. Each returns false if the cluster has refused it.

mod abandonment;
mod backups;
mod bootstrap;
mod credentials;
mod disks;
mod keyspaces;
mod machines;
mod members;
mod recovery;
mod workload;

use std::collections::BTreeSet;

use super::Lifetime;

impl Lifetime {
    /// Returns the regions whose members are all present.
    pub(super) fn regions(&self) -> Vec<String> {
        let members = &self.intent.members;
        let mut regions = BTreeSet::from_iter(members.values().map(|member| &member.region));
        regions.retain(|region| self.intent.lost.iter().all(|node| members[node].region != **region));
        regions.into_iter().cloned().collect()
    }

    /// Returns the keyspaces that are not deleted and have a writer.
    fn written_keyspaces(&self) -> Vec<String> {
        let mut names = self.intent.keyspace_names(false);
        names.retain(|name| self.writers.contains_key(name));
        names
    }

    /// Returns the keyspaces that may be deleted.
    pub(super) fn tenant_keyspaces(&self) -> Vec<String> {
        let mut names = self.written_keyspaces();
        names.retain(|name| name != "default");
        names
    }

    fn pick_keyspace(&mut self) -> String {
        self.random.pick(&self.intent.keyspace_names(false)).clone()
    }

    /// Returns a member that runs.
    fn pick_running(&mut self) -> u64 {
        *self.random.pick(&self.deployment.running())
    }

    /// Returns the region of a random voter among these nodes, or of any if none is known to vote.
    fn pick_home(&mut self, nodes: &[u64]) -> String {
        let is_voter = |node: &u64| self.intent.members[node].is_voter == Some(true);
        let voters = Vec::from_iter(nodes.iter().copied().filter(is_voter));
        let node = self.pick(voters).unwrap_or(nodes[0]);
        self.intent.members[&node].region.clone()
    }
}

/// Returns the names of nodes, with a separator between them.
fn join_names(nodes: &[u64], separator: &str) -> String {
    Vec::from_iter(nodes.iter().map(|node| format!("n{node}"))).join(separator)
}
