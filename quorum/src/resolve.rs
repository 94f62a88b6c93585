//! Resolves clauses to rules, by looking up the members of each node, region and zone.

use crate::clause::{Area, Clause, Count};
use crate::clause_text::ClauseWriter;
use crate::layout::SortedMembers;
use crate::rule::total_weight;
use crate::{ConfigurationError, Member, MemberRef, NodeId, NodeSet, Rule, RuleError, SystemSpec};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

/// The maximum number of regions listed in an error.
const MAX_LISTED_REGIONS: usize = 12;

/// The post-order index of an invalid clause, and its error.
type IndexedClauseError = (usize, ClauseError);

/// Why a clause is not valid for the given members.
#[derive(Debug)]
pub(crate) enum ClauseError {
    NotAMember(NodeId),
    Learner(MemberRef),
    TooFewVoters { area: String, wanted: u64, found: u64 },
    UnknownArea { regions: Vec<String> },
    AmbiguousZone { zone: String, regions: Vec<String> },
    ZeroThreshold,
    UnreachableThreshold { k: u64, total: u64 },
    Rule(RuleError),
}

impl fmt::Display for ClauseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClauseError::NotAMember(node) => write!(f, "node {node} is not a member"),
            ClauseError::Learner(member) => write!(f, "{member} is a learner, which is never counted in a quorum"),
            ClauseError::TooFewVoters { area, wanted, found } => {
                write!(f, "the rule needs {wanted} voters in {area}, which has only {found}")
            }
            ClauseError::UnknownArea { regions } => write!(
                f,
                "no voter is in a region or zone of this name; there are voters in {}{}",
                regions[..regions.len().min(MAX_LISTED_REGIONS)].join(", "),
                if regions.len() > MAX_LISTED_REGIONS {
                    " and others"
                } else {
                    ""
                }
            ),
            ClauseError::AmbiguousZone { zone, regions } => write!(
                f,
                "{zone} is a zone in {}: add the region, as in \"{}:{zone}\"",
                regions.join(" and in "),
                regions[0]
            ),
            ClauseError::ZeroThreshold => {
                f.write_str("the count must be at least 1: the empty set must not be a quorum")
            }
            ClauseError::UnreachableThreshold { k, total } => {
                write!(f, "{k} cannot be reached: the weights add up to only {total}")
            }
            ClauseError::Rule(error) => write!(f, "{error}"),
        }
    }
}

/// Returns the first clause of `spec` that is invalid for these members. Returns `None` if the members themselves are
/// invalid.
pub(crate) fn find_invalid_clause(members: &[Member], spec: &SystemSpec) -> Option<IndexedClauseError> {
    if members.len() > NodeSet::CAPACITY {
        return None;
    }
    let mut sorted: Vec<(usize, Member)> = members.iter().cloned().enumerate().collect();
    sorted.sort_by_key(|(_, member)| member.node);
    let distinct = sorted.windows(2).all(|pair| pair[0].1.node != pair[1].1.node);
    let sound = distinct && sorted.iter().any(|(_, member)| member.role.votes());
    if !sound {
        return None;
    }
    SortedMembers::new(&sorted).clauses(spec)?.err()
}

impl SortedMembers<'_> {
    /// Resolves a system of clauses, which must include every voter. Returns `None` for other kinds of system.
    pub(crate) fn rules_of_clauses(&self, spec: &SystemSpec) -> Option<Result<[Rule; 2], Vec<ConfigurationError>>> {
        let rules = match self.clauses(spec)? {
            Ok(rules) => rules,
            Err((clause, reason)) => {
                let ClauseWriter { text, spans } = ClauseWriter::of(spec)?;
                let (span, reason) = (spans[clause].clone(), reason.to_string());
                return Some(Err([ConfigurationError::Clause { text, span, reason }].into()));
            }
        };
        let used = rules[0].leaves() | rules[1].leaves();
        let idle: Vec<_> = self.voters().filter(|(index, _)| !used.contains(*index)).collect();
        if idle.is_empty() {
            return Some(Ok(rules));
        }
        let members = idle.into_iter().map(|(index, _)| self.member_ref(index)).collect();
        Some(Err([ConfigurationError::Idle { members }].into()))
    }

    fn clauses(&self, spec: &SystemSpec) -> Option<Result<[Rule; 2], IndexedClauseError>> {
        match spec {
            SystemSpec::Rules { phase1, phase2 } => Some(self.resolve_phases(phase1.as_ref(), phase2)),
            SystemSpec::Weighted { phase1, phase2, of } => Some(self.weighted(*phase1, *phase2, of)),
            _ => None,
        }
    }

    fn resolve_phases(&self, phase1: Option<&Clause>, phase2: &Clause) -> Result<[Rule; 2], IndexedClauseError> {
        let mut ended = 0;
        let phase1 = phase1.map(|clause| self.resolve_rule(clause, &mut ended)).transpose()?;
        let phase2 = self.resolve_rule(phase2, &mut ended)?;
        Ok([phase1.unwrap_or_else(|| phase2.dual()), phase2])
    }

    fn resolve_rule(&self, clause: &Clause, ended: &mut usize) -> Result<Rule, IndexedClauseError> {
        let rule = self.clause(clause, ended)?;
        self.check_rule(rule).map_err(|reason| (*ended - 1, reason))
    }

    fn check_rule(&self, rule: Rule) -> Result<Rule, ClauseError> {
        let universe: NodeSet = self.voters().map(|(index, _)| index).collect();
        match rule.check(universe) {
            Ok(()) => Ok(rule),
            Err(error) => Err(ClauseError::Rule(error)),
        }
    }

    fn weighted(
        &self,
        phase1: Option<Count>,
        phase2: Count,
        of: &[(u32, Clause)],
    ) -> Result<[Rule; 2], IndexedClauseError> {
        let mut ended = 0;
        let of = self.list(of, &mut ended)?;
        let rule = |count| threshold(count, of.clone()).and_then(|rule| self.check_rule(rule));
        let wrong = |reason| (ended, reason);
        let phase2 = rule(phase2).map_err(wrong)?;
        let phase1 = match phase1 {
            Some(count) => rule(count).map_err(wrong)?,
            None => phase2.dual(),
        };
        Ok([phase1, phase2])
    }

    fn list(&self, of: &[(u32, Clause)], ended: &mut usize) -> Result<Vec<(u32, Rule)>, IndexedClauseError> {
        of.iter()
            .map(|(weight, clause)| Ok((*weight, self.clause(clause, ended)?)))
            .collect()
    }

    fn clause(&self, clause: &Clause, ended: &mut usize) -> Result<Rule, IndexedClauseError> {
        let rule = match clause {
            Clause::Node(node) => self.voter(*node).map(Rule::Node),
            Clause::Within { count, area } => self.within(*count, area),
            Clause::Of { count, of } => threshold(*count, self.list(of, ended)?),
        };
        *ended += 1;
        rule.map_err(|reason| (*ended - 1, reason))
    }

    fn voter(&self, node: NodeId) -> Result<u8, ClauseError> {
        let Some(index) = self.index_of(node) else {
            return Err(ClauseError::NotAMember(node));
        };
        if self.voters().any(|(voter, _)| voter == index) {
            return Ok(index);
        }
        Err(ClauseError::Learner(self.member_ref(index)))
    }

    fn within(&self, count: Count, area: &Area) -> Result<Rule, ClauseError> {
        let voters = self.voters_of(area)?;
        let found = voters.len() as u64;
        let wanted = count.of(found);
        if wanted > found {
            let area = area.name.clone();
            return Err(ClauseError::TooFewVoters { area, wanted, found });
        }
        threshold(count, voters.into_iter().map(|voter| (1, Rule::Node(voter))).collect())
    }

    fn voters_of(&self, area: &Area) -> Result<Vec<u8>, ClauseError> {
        let of = |belongs: &dyn Fn(&Member) -> bool| -> Vec<u8> {
            let voters = self.voters().filter(|(_, member)| belongs(member));
            voters.map(|(index, _)| index).collect()
        };
        let name = &area.name;
        let found = match &area.zone {
            Some(zone) => of(&|member| member.region == *name && member.zone == *zone),
            None => of(&|member| member.region == *name),
        };
        if !found.is_empty() {
            return Ok(found);
        }
        let mut regions: Vec<String> = Vec::new();
        let mut homes: Vec<String> = Vec::new();
        for (_, member) in self.voters() {
            if !regions.contains(&member.region) {
                regions.push(member.region.clone());
            }
            if area.zone.is_none() && member.zone == *name && !homes.contains(&member.region) {
                homes.push(member.region.clone());
            }
        }
        match homes.len() {
            1 => Ok(of(&|member| member.zone == *name)),
            0 => Err(ClauseError::UnknownArea { regions }),
            _ => Err(ClauseError::AmbiguousZone {
                zone: name.clone(),
                regions: homes,
            }),
        }
    }
}

fn threshold(count: Count, of: Vec<(u32, Rule)>) -> Result<Rule, ClauseError> {
    let total = total_weight(&of);
    let k = count.of(total);
    if k == 0 {
        return Err(ClauseError::ZeroThreshold);
    }
    match u32::try_from(k) {
        Ok(k) if u64::from(k) <= total => Ok(Rule::Threshold { k, of }),
        _ => Err(ClauseError::UnreachableThreshold { k, total }),
    }
}
