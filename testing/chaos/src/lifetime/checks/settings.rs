//! Checks members, roles, quorum systems, placements and limits against the intent.

use std::collections::BTreeSet;
use std::fmt::Debug;

use serde::Deserialize;
use status::KeyspaceStatus;

use super::{CheckResult, HEALTHY, expect, mismatch};
use crate::key_history::Violation;
use crate::lifetime::intent::MAJORITY;
use crate::lifetime::{DrillResult, Lifetime};
use crate::promise::Verdict;

const AS_REQUESTED: &str = "the cluster is as the administrator has asked";
const ERASED: &str = "a keyspace that counts as erased is on no outside node";
const REMOVAL_IS_FINAL: &str = "no keyspace has a node whose removal has finished";

#[derive(Deserialize)]
struct MemberList {
    members: Vec<ListedMember>,
}

#[derive(Deserialize)]
struct ListedMember {
    node: u64,
    address: String,
    role: String,
    incarnation: u64,
}

/// Compares a setting. If the cluster may choose it, its choice is adopted, unless it is provisional.
fn compare<T: Debug + PartialEq>(what: &str, intended: &mut Option<T>, actual: T, is_provisional: bool) -> CheckResult {
    match intended {
        Some(intended) => expect(*intended == actual, AS_REQUESTED, || {
            format!("{what} is {actual:?} instead of {intended:?}")
        }),
        None => {
            *intended = (!is_provisional).then_some(actual);
            Ok(())
        }
    }
}

impl Lifetime {
    pub(super) async fn check_members(&mut self) -> CheckResult {
        let MemberList { members } = self.fetch("member list").await?;
        let nodes = Vec::from_iter(members.iter().map(|member| member.node));
        let intended = Vec::from_iter(self.intent.members.keys().copied());
        compare("the list of members", &mut Some(intended), nodes, false)?;
        let is_recovering = !self.intent.lost.is_empty();
        for (member, intent) in members.into_iter().zip(self.intent.members.values_mut()) {
            let (node, is_voter) = (member.node, member.role == "voter");
            let address = &mut Some(intent.address.clone());
            compare(&format!("the address of n{node}"), address, member.address, false)?;
            // A recovery demotes the lost nodes, and may promote learners. A new learner may still promote itself.
            if !(self.intent.lost.contains(&node) || (is_recovering && is_voter)) {
                compare(
                    &format!("the vote of n{node}"),
                    &mut intent.is_voter,
                    is_voter,
                    !is_voter,
                )?;
            }
        }
        Ok(())
    }

    /// Returns the incarnation of a member once it is above `before`.
    pub(in crate::lifetime) async fn check_incarnation(&self, node: u64, before: u64) -> CheckResult<u64> {
        let MemberList { members } = self.fetch("member list").await?;
        let member = members.iter().find(|it| it.node == node && it.incarnation > before);
        let incarnation = member.map(|member| member.incarnation);
        incarnation.ok_or_else(|| mismatch(HEALTHY, format!("n{node} has not joined")))
    }

    /// Checks that no keyspace lists a node. A keyspace that does not respond is left to the other checks.
    pub(in crate::lifetime) async fn check_departure(&self, node: u64) -> DrillResult {
        for name in self.intent.keyspace_names(false) {
            let list = self.query(&format!("member list --keyspace {name}")).await?.parse();
            if list.is_some_and(|MemberList { members }| members.iter().any(|member| member.node == node)) {
                let text = format!("{name} still has n{node}");
                return Err(Violation::new(REMOVAL_IS_FINAL, text).into());
            }
        }
        Ok(())
    }

    pub(super) async fn check_keyspaces(&mut self) -> CheckResult<Vec<KeyspaceStatus>> {
        let keyspaces = self.list_keyspaces().await?;
        let listed = BTreeSet::from_iter(keyspaces.iter().map(|it| (&it.name, it.deleted.is_some())));
        let intended = BTreeSet::from_iter(self.intent.keyspaces.iter().map(|(name, it)| (name, it.is_deleted)));
        compare(
            "the list of keyspaces and deletions",
            &mut Some(intended),
            listed,
            false,
        )?;
        for keyspace in keyspaces.iter().filter(|keyspace| keyspace.deleted.is_none()) {
            self.check_keyspace(keyspace)?;
        }
        Ok(keyspaces)
    }

    fn check_keyspace(&mut self, actual: &KeyspaceStatus) -> CheckResult {
        let name = &actual.name;
        let may_wait = !self.intent.lost.is_empty();
        let is_settled = actual.unretired_epochs.len() <= 1 && (may_wait || actual.following.is_none());
        expect(is_settled && actual.has_working_leader(), HEALTHY, || {
            let (epochs, pending) = (&actual.unretired_epochs, &actual.following);
            format!(
                "{name} has the leader {:?}, the epochs {epochs:?}, and waits for {pending:?}",
                actual.leader
            )
        })?;
        let mut members = self
            .intent
            .select(&Vec::from_iter(actual.members.iter().map(String::as_str)));
        members.retain(|node| !self.intent.lost.contains(node));
        let what = |setting: &str| format!("the {setting} of {name}");
        compare(
            &what("set of members"),
            &mut Some(self.intent.replicas(name)),
            members,
            false,
        )?;

        // The leader replaces a home region that has lost its last member.
        let home_may_change = may_wait || self.intent.select(&[&actual.home]).is_empty();
        let intent = self.intent.keyspaces.get_mut(name).expect("an intended keyspace");
        let regions = actual.placement.iter().flat_map(|placement| placement.regions.clone());
        compare(
            &what("placement"),
            &mut Some(intent.regions.clone()),
            regions.collect(),
            false,
        )?;
        compare(&what("home"), &mut intent.home, actual.home.clone(), home_may_change)?;
        let goal = actual.goal.as_ref().map(|goal| goal.survive.to_string());
        compare(&what("goal"), &mut intent.goal, goal, false)?;
        compare(
            &what("rate limit"),
            &mut intent.write_limit,
            actual.write_limit.map(u64::from),
            false,
        )?;
        compare(&what("size limit"), &mut intent.size_limit, actual.size_limit, false)?;
        if actual.goal.is_some() || (intent.is_recovered && actual.quorum_system == MAJORITY) {
            return Ok(());
        }
        compare(
            &what("quorum system"),
            &mut intent.system,
            actual.quorum_system.clone(),
            may_wait,
        )
    }

    /// Checks that the cluster's voters vote in each of their keyspaces whose quorum system has room for them.
    pub(super) fn check_voters(&self, verdict: &Verdict) -> CheckResult {
        for keyspace in &verdict.keyspaces {
            let Some(intent) = self.intent.keyspaces.get(&keyspace.name) else {
                continue;
            };
            let has_room = intent.system.as_deref() == Some(MAJORITY) || matches!(intent.goal, Some(Some(_)));
            for node in self.intent.replicas(&keyspace.name) {
                let votes = keyspace.voting.contains(&node);
                let is_wrong = match self.intent.members[&node].is_voter {
                    Some(true) => !votes && has_room,
                    Some(false) => votes && self.intent.lost.is_empty(),
                    None => false,
                };
                expect(!is_wrong, AS_REQUESTED, || {
                    format!(
                        "the voters of {} are {:?}, which is wrong for n{node}",
                        keyspace.name, keyspace.voting
                    )
                })?;
            }
        }
        Ok(())
    }

    pub(super) fn check_erasure(&self, verdict: &Verdict, keyspaces: &[KeyspaceStatus]) -> CheckResult {
        let is_erased = |it: &&KeyspaceStatus| (verdict.keyspace(&it.name)).is_some_and(|it| it.is_erased());
        for KeyspaceStatus { name, number, .. } in keyspaces.iter().filter(is_erased) {
            let replicas = self.intent.replicas(name);
            for node in self
                .intent
                .present()
                .into_iter()
                .filter(|node| !replicas.contains(node))
            {
                let copy = self.deployment.find_copy(node, *number);
                expect(copy.is_none(), ERASED, || format!("{name} is in {copy:?}"))?;
            }
        }
        Ok(())
    }
}
