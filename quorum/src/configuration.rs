//! A validated configuration, whose quorums always intersect.

use crate::fingerprint::fingerprint;
use crate::layout::SortedMembers;
use crate::minimal::count_minimal_quorums;
use crate::spec_text::is_number;
use crate::validity::{Intersection, intersection};
use crate::{
    ConfigurationError, ConfigurationErrors, Epoch, Incarnation, Member, MemberRef, NodeId, NodeSet, Phase, Proposal,
    QuorumSystem, Rule, RuleSystem, SystemSpec,
};
use alloc::borrow::Cow;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The members, quorum system and window of a log, validated: every phase 1 quorum intersects every phase 2 quorum, no
/// quorum is empty, and each phase has a quorum.
///
/// [`Configuration::new`] is the only constructor, and deserialization goes through it. Clones are reference-counted.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Proposal", into = "Proposal")]
pub struct Configuration(Arc<ConfigurationInner>);

#[derive(Debug)]
struct ConfigurationInner {
    /// Members sorted by node number.
    proposal: Proposal,
    system: RuleSystem,
    fingerprint: u64,
}

impl Configuration {
    /// The largest window, in slots.
    pub const MAX_ALPHA: u32 = 1 << 16;

    /// The largest name, region, zone, address or URL, in bytes.
    pub const MAX_TEXT: usize = 255;

    /// Validates a proposal. The result depends only on the proposal, not on the machine or a time limit (R2).
    ///
    /// # Errors
    /// [`ConfigurationErrors`] with every error in the proposal. Quorum intersection is checked only if the members and
    /// the quorum system are valid.
    pub fn new(proposal: Proposal) -> Result<Configuration, ConfigurationErrors> {
        let mut faults = validate_members(&proposal);
        let Proposal {
            epoch,
            alpha,
            system: spec,
            members,
        } = proposal;
        if members.len() > NodeSet::CAPACITY {
            return Err(ConfigurationErrors::new(faults));
        }
        let mut sorted: Vec<(usize, Member)> = members.into_iter().enumerate().collect();
        sorted.sort_by_key(|(_, member)| member.node);
        let distinct = sorted.windows(2).all(|pair| pair[0].1.node != pair[1].1.node);
        let mut system = None;
        // Skip the quorum system if two members have the same node number, because grid cells and counts would be
        // ambiguous.
        if distinct && sorted.iter().any(|(_, member)| member.role.votes()) {
            match checked_system(&sorted, &spec) {
                Ok(checked) => system = Some(checked),
                Err(more) => faults.extend(more),
            }
        }
        match system {
            Some(system) if faults.is_empty() => {
                let members = sorted.into_iter().map(|(_, member)| member).collect();
                let proposal = Proposal {
                    epoch,
                    alpha,
                    system: spec,
                    members,
                };
                let fingerprint = fingerprint(&proposal);
                Ok(Configuration(Arc::new(ConfigurationInner {
                    proposal,
                    system,
                    fingerprint,
                })))
            }
            _ => Err(ConfigurationErrors::new(faults)),
        }
    }

    /// Returns the number of the configuration, from 1.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.0.proposal.epoch
    }

    /// Returns the window, in slots: 1 to 65536.
    #[must_use]
    pub fn alpha(&self) -> u64 {
        u64::from(self.0.proposal.alpha)
    }

    /// Returns the members, sorted by node number: member `i` is bit `i` of every [`NodeSet`] of this configuration.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.0.proposal.members
    }

    /// Returns the index of the member with that node number *and* incarnation, voter or learner. Another incarnation
    /// of the same node is not a member (A8, L3).
    #[must_use]
    pub fn index_of(&self, node: NodeId, incarnation: Incarnation) -> Option<u8> {
        let index = self.search(node)?;
        (self.members()[index].incarnation == incarnation).then_some(index as u8)
    }

    /// Returns the member with that node number, whatever its incarnation.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.search(node).map(|index| &self.members()[index])
    }

    fn search(&self, node: NodeId) -> Option<usize> {
        // A binary search is slower for so few members.
        self.members().iter().position(|member| member.node == node)
    }

    /// Returns whether the member with this index counts in quorums.
    #[must_use]
    pub fn is_voter(&self, index: u8) -> bool {
        self.0.system.universe().contains(index)
    }

    /// Returns whether the member with this index votes and may lead.
    #[must_use]
    pub fn may_lead(&self, index: u8) -> bool {
        let member = self.members().get(usize::from(index));
        member.is_some_and(|member| member.role.leads())
    }

    /// Returns the voters that may lead. There is always at least one.
    #[must_use]
    pub fn leaders(&self) -> NodeSet {
        let all = 0..self.members().len() as u8;
        all.filter(|index| self.may_lead(*index)).collect()
    }

    /// Returns the quorum system as written.
    #[must_use]
    pub fn spec(&self) -> &SystemSpec {
        &self.0.proposal.system
    }

    /// Returns the proposal this was made from, members sorted by node number.
    #[must_use]
    pub fn proposal(&self) -> &Proposal {
        &self.0.proposal
    }

    /// A hash of the whole configuration, the same on every machine and for any order of members.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.0.fingerprint
    }
}

impl QuorumSystem for Configuration {
    /// Returns the voters.
    fn universe(&self) -> NodeSet {
        self.0.system.universe()
    }

    #[inline]
    fn is_quorum(&self, phase: Phase, acks: NodeSet) -> bool {
        self.0.system.is_quorum(phase, acks)
    }

    fn rule(&self, phase: Phase) -> Cow<'_, Rule> {
        self.0.system.rule(phase)
    }
}

impl PartialEq for Configuration {
    fn eq(&self, other: &Configuration) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || (self.0.fingerprint == other.0.fingerprint && self.0.proposal == other.0.proposal)
    }
}

impl Eq for Configuration {}

impl TryFrom<Proposal> for Configuration {
    type Error = ConfigurationErrors;

    fn try_from(proposal: Proposal) -> Result<Configuration, ConfigurationErrors> {
        Configuration::new(proposal)
    }
}

impl From<Configuration> for Proposal {
    fn from(configuration: Configuration) -> Proposal {
        configuration.0.proposal.clone()
    }
}

/// Builds the rules of a quorum system for these members, and proves that their quorums intersect.
fn checked_system(sorted: &[(usize, Member)], spec: &SystemSpec) -> Result<RuleSystem, Vec<ConfigurationError>> {
    let members = SortedMembers::new(sorted);
    let [phase1, phase2] = members.rules(spec)?;
    let is_voter = |index: &u8| sorted[usize::from(*index)].1.role.votes();
    let universe: NodeSet = (0..sorted.len() as u8).filter(is_voter).collect();
    let named = |quorum: NodeSet| quorum.iter().map(|index| members.member_ref(index)).collect();
    match intersection(universe, &phase1, &phase2) {
        Intersection::Always(_) => {
            Ok(RuleSystem::new(universe, phase1, phase2).expect("a rule built from the voters is well-formed"))
        }
        Intersection::Disjoint { first, second } => Err([ConfigurationError::Disjoint {
            phase1: named(first),
            phase2: named(second),
        }]
        .into()),
        Intersection::Unproven { examined } => Err([ConfigurationError::Unproven {
            examined,
            quorums: [&phase1, &phase2].map(count_minimal_quorums),
            repeated: named(phase1.repeated() | phase2.repeated()),
        }]
        .into()),
    }
}

/// Validates everything in the proposal except its quorum system.
fn validate_members(proposal: &Proposal) -> Vec<ConfigurationError> {
    let mut faults = Vec::new();
    let members = &proposal.members;
    if proposal.epoch.0 == 0 {
        faults.push(ConfigurationError::EpochZero);
    }
    if !(1..=Configuration::MAX_ALPHA).contains(&proposal.alpha) {
        faults.push(ConfigurationError::AlphaOutOfRange { alpha: proposal.alpha });
    }
    if members.len() > NodeSet::CAPACITY {
        // Listing errors for so many members would not help, and the list may come from an untrusted sender.
        faults.push(ConfigurationError::TooManyMembers { members: members.len() });
        return faults;
    }
    if !members.iter().any(|member| member.role.leads()) {
        faults.push(ConfigurationError::NoVoters);
    }
    for (position, member) in members.iter().enumerate() {
        validate_member(position, member, &mut faults);
    }
    validate_unique("node", members, &mut faults, |member| member.node);
    validate_unique("name", members, &mut faults, |member| member.name.as_str());
    validate_unique("address", members, &mut faults, |member| member.address.as_str());
    faults
}

fn validate_member(position: usize, member: &Member, faults: &mut Vec<ConfigurationError>) {
    let who = || MemberRef::new(position, member);
    for (key, number) in [("node", member.node.0), ("incarnation", member.incarnation.0)] {
        if number == 0 {
            faults.push(ConfigurationError::ZeroNumber { member: who(), key });
        }
    }
    let texts = [
        ("name", &member.name),
        ("region", &member.region),
        ("zone", &member.zone),
        ("address", &member.address),
    ];
    let optional = [("client_url", &member.client_url)];
    for (key, text) in texts.into_iter().chain(optional) {
        if text.len() > Configuration::MAX_TEXT || text.contains(char::is_control) {
            faults.push(ConfigurationError::Unprintable { member: who(), key });
            continue;
        }
        match key {
            "client_url" => {}
            _ if text.trim().is_empty() => faults.push(ConfigurationError::Empty { member: who(), key }),
            "name" if !is_name(text) => faults.push(ConfigurationError::BadName { member: who() }),
            "address" if !is_address(text) => {
                faults.push(ConfigurationError::BadAddress {
                    member: who(),
                    address: text.clone(),
                });
            }
            _ => {}
        }
    }
}

/// Returns whether a member name is valid. The rules are strict because names appear in the text of a grid, where
/// spaces, brackets and numbers have other meanings.
fn is_name(name: &str) -> bool {
    let plain = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
    name.chars().all(plain) && name.starts_with(char::is_alphanumeric) && !is_number(name)
}

fn is_address(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else {
        return false;
    };
    let host_is_plain = !host.is_empty() && !host.contains(char::is_whitespace);
    host_is_plain && is_number(port) && port.parse::<u16>().is_ok_and(|port| port != 0)
}

/// Reports duplicates of a value that must be unique. Empty values are reported separately.
fn validate_unique<'a, V: Ord + ToString>(
    key: &'static str,
    members: &'a [Member],
    faults: &mut Vec<ConfigurationError>,
    value: impl Fn(&'a Member) -> V,
) {
    let mut by_value: Vec<(V, usize)> = members
        .iter()
        .enumerate()
        .map(|(position, member)| (value(member), position))
        .collect();
    by_value.sort_unstable();
    for shared in by_value.chunk_by(|a, b| a.0 == b.0).filter(|shared| shared.len() > 1) {
        let value = shared[0].0.to_string();
        if value.is_empty() {
            continue;
        }
        let members = shared
            .iter()
            .map(|(_, position)| MemberRef::new(*position, &members[*position]))
            .collect();
        faults.push(ConfigurationError::Shared { key, value, members });
    }
}
