//! The validation errors of a proposed configuration, with messages for administrators.

use crate::clause_text::annotate;
use crate::{Configuration, GridQuorum, Member, NodeId, Phase};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

/// Identifies the member that an error refers to.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct MemberRef {
    /// The member's index in the proposal as given, from 0.
    pub position: usize,
    /// Its node number.
    pub node: NodeId,
    /// Its name, which may be empty.
    pub name: String,
    /// Its region, which may be empty.
    pub region: String,
}

impl MemberRef {
    pub(crate) fn new(position: usize, member: &Member) -> MemberRef {
        MemberRef {
            position,
            node: member.node,
            name: member.name.clone(),
            region: member.region.clone(),
        }
    }
}

/// The location of an error in a proposal, from which callers can find the line of the file.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum ErrorLocation {
    /// A key of the proposal itself: `epoch`, `alpha`, `system` or `member`.
    Key(&'static str),
    /// A key of the member at this position, from 0.
    Member {
        /// The member's index in the proposal as given.
        position: usize,
        /// The key.
        key: &'static str,
    },
}

/// One validation error in a proposal.
#[derive(Clone, Eq, PartialEq, Debug)]
#[non_exhaustive]
pub enum ConfigurationError {
    /// No member is a voter.
    NoVoters,
    /// There are more members than a [`NodeSet`](crate::NodeSet) can hold.
    TooManyMembers {
        /// The number of members.
        members: usize,
    },
    /// `alpha` is not within 1 to 65536.
    AlphaOutOfRange {
        /// The given value.
        alpha: u32,
    },
    /// The epoch is 0, but epochs start at 1.
    EpochZero,
    /// A member's node number or incarnation is 0, but both start at 1.
    ZeroNumber {
        /// The member.
        member: MemberRef,
        /// `node` or `incarnation`.
        key: &'static str,
    },
    /// A required field of a member is empty.
    Empty {
        /// The member.
        member: MemberRef,
        /// `name`, `region`, `zone` or `address`.
        key: &'static str,
    },
    /// A field of a member is too long, or has control characters, which could garble a terminal.
    Unprintable {
        /// The member.
        member: MemberRef,
        /// `name`, `region`, `zone`, `address` or `client_url`.
        key: &'static str,
    },
    /// A name with invalid characters, or of digits only.
    BadName {
        /// The member.
        member: MemberRef,
    },
    /// An address that is not `host:port`.
    BadAddress {
        /// The member.
        member: MemberRef,
        /// The address.
        address: String,
    },
    /// Several members have the same node number, name or address.
    Shared {
        /// `node`, `name` or `address`.
        key: &'static str,
        /// The common value.
        value: String,
        /// The members.
        members: Vec<MemberRef>,
    },
    /// A count of zero would make the empty set a quorum.
    ZeroCount {
        /// The phase.
        phase: Phase,
        /// What is counted: `voters`, `zones` or `voters in each zone`.
        of: &'static str,
    },
    /// More voters required than exist.
    TooFewVoters {
        /// The phase.
        phase: Phase,
        /// Voters in a quorum.
        wanted: u32,
        /// The number of voters in the configuration.
        voters: usize,
    },
    /// Not enough zones have enough voters.
    TooFewZones {
        /// The phase.
        phase: Phase,
        /// Zones in a quorum.
        zones: u32,
        /// Voters in each of those zones.
        members: u32,
        /// Zones with that number of voters.
        found: usize,
    },
    /// The voters do not fill the grid.
    GridSize {
        /// Rows of the grid.
        rows: u32,
        /// Columns of the grid.
        columns: u32,
        /// The number of voters in the configuration.
        voters: usize,
    },
    /// A grid with more rows or columns than the maximum number of members.
    GridTooLarge {
        /// Its rows.
        rows: usize,
        /// The cells of its longest row.
        columns: usize,
    },
    /// A cell holds a node that is not a member.
    GridStranger {
        /// The node.
        node: NodeId,
        /// Its row, from 1.
        row: usize,
        /// Its column, from 1.
        column: usize,
    },
    /// A cell holds a learner, which never counts.
    GridLearner {
        /// The learner.
        member: MemberRef,
    },
    /// A voter is in more than one cell.
    GridRepeats {
        /// The voter.
        member: MemberRef,
    },
    /// A voter is in no cell.
    GridMisses {
        /// The voter.
        member: MemberRef,
    },
    /// A row or a column has only dead (empty) cells.
    GridHollow {
        /// `row` or `column`.
        kind: &'static str,
        /// The number of the row or column, from 1.
        number: usize,
    },
    /// Every row (or column) has a dead (empty) cell, so none of them is a quorum.
    GridNoFullLine {
        /// The phase that needs a full row or column.
        phase: Phase,
        /// Whether rows or columns are needed.
        line: GridQuorum,
    },
    /// A part of a rule is invalid for these members.
    Clause {
        /// The system as text.
        text: String,
        /// The offset of the part in the text, in bytes.
        span: Range<usize>,
        /// What is wrong with the clause.
        reason: String,
    },
    /// Voters that no rule includes.
    Idle {
        /// The voters.
        members: Vec<MemberRef>,
    },
    /// A phase 1 quorum and a phase 2 quorum without a common member: the configuration is unsafe.
    Disjoint {
        /// The members of the phase 1 quorum.
        phase1: Vec<MemberRef>,
        /// The members of the phase 2 quorum.
        phase2: Vec<MemberRef>,
    },
    /// Quorum intersection could be neither proved nor refuted within the limits.
    Unproven {
        /// Number of checked cases.
        examined: u64,
        /// Upper bounds for the numbers of quorums of phase 1 and phase 2.
        quorums: [u64; 2],
        /// The voters that occur several times in one rule.
        repeated: Vec<MemberRef>,
    },
}

impl ConfigurationError {
    /// Returns the locations of the error in the proposal, the most useful one first.
    #[must_use]
    pub fn locations(&self) -> Vec<ErrorLocation> {
        match self {
            ConfigurationError::NoVoters | ConfigurationError::TooManyMembers { .. } => {
                vec![ErrorLocation::Key("member")]
            }
            ConfigurationError::AlphaOutOfRange { .. } => vec![ErrorLocation::Key("alpha")],
            ConfigurationError::EpochZero => vec![ErrorLocation::Key("epoch")],
            ConfigurationError::ZeroNumber { member, key }
            | ConfigurationError::Empty { member, key }
            | ConfigurationError::Unprintable { member, key } => {
                vec![member.location(key)]
            }
            ConfigurationError::BadName { member } => vec![member.location("name")],
            ConfigurationError::BadAddress { member, .. } => vec![member.location("address")],
            ConfigurationError::Shared { key, members, .. } => {
                members.iter().map(|member| member.location(key)).collect()
            }
            ConfigurationError::GridLearner { member }
            | ConfigurationError::GridRepeats { member }
            | ConfigurationError::GridMisses { member } => {
                vec![ErrorLocation::Key("system"), member.location("node")]
            }
            ConfigurationError::ZeroCount { .. }
            | ConfigurationError::TooFewVoters { .. }
            | ConfigurationError::TooFewZones { .. }
            | ConfigurationError::GridSize { .. }
            | ConfigurationError::GridTooLarge { .. }
            | ConfigurationError::GridStranger { .. }
            | ConfigurationError::GridHollow { .. }
            | ConfigurationError::GridNoFullLine { .. }
            | ConfigurationError::Clause { .. }
            | ConfigurationError::Idle { .. }
            | ConfigurationError::Disjoint { .. }
            | ConfigurationError::Unproven { .. } => vec![ErrorLocation::Key("system")],
        }
    }
}

impl MemberRef {
    fn location(&self, key: &'static str) -> ErrorLocation {
        ErrorLocation::Member {
            position: self.position,
            key,
        }
    }
}

impl fmt::Display for MemberRef {
    /// The name, or the node number where there is no name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.is_empty() {
            write!(f, "node {}", self.node)
        } else {
            f.write_str(&self.name)
        }
    }
}

/// Members with their regions, as a set: `{a (us-east-1), b (eu-west-1)}`.
struct DisplayQuorum<'a>(&'a [MemberRef]);

impl fmt::Display for DisplayQuorum<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (position, member) in self.0.iter().enumerate() {
            let comma = if position == 0 { "" } else { ", " };
            write!(f, "{comma}{member} ({})", member.region)?;
        }
        f.write_str("}")
    }
}

/// Displays a count that may have saturated at `u64::MAX`.
struct DisplayCount(u64);

impl fmt::Display for DisplayCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            u64::MAX => f.write_str("countless"),
            count => write!(f, "{count}"),
        }
    }
}

/// Displays members as a list: `a, b and c`.
struct DisplayList<'a>(&'a [MemberRef]);

impl fmt::Display for DisplayList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, member) in self.0.iter().enumerate() {
            let glue = match position {
                0 => "",
                _ if position + 1 == self.0.len() => " and ",
                _ => ", ",
            };
            write!(f, "{glue}{member}")?;
        }
        Ok(())
    }
}

impl fmt::Display for ConfigurationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigurationError::NoVoters => {
                f.write_str("no member is a voter: at least one must be able to lead and vote")
            }
            ConfigurationError::TooManyMembers { members } => {
                write!(f, "there are {members} members, the maximum is 64")
            }
            ConfigurationError::AlphaOutOfRange { alpha } => write!(f, "alpha is {alpha}, it must be from 1 to 65536"),
            ConfigurationError::EpochZero => f.write_str("the epoch is 0, epochs count from 1"),
            ConfigurationError::ZeroNumber { member, key } => write!(f, "{member}: {key} is 0, it must be 1 or more"),
            ConfigurationError::Empty { member, key } => write!(f, "{member}: {key} is empty"),
            ConfigurationError::Unprintable { member, key } => write!(
                f,
                "node {}: {key} has control characters or is longer than {} bytes",
                member.node,
                Configuration::MAX_TEXT
            ),
            ConfigurationError::BadName { member } => write!(
                f,
                "\"{}\" is not a name for a member: use letters, digits, \"-\", \"_\" and \".\", start with a letter or \
                 digit, and do not use digits only",
                member.name.escape_debug()
            ),
            ConfigurationError::BadAddress { member, address } => {
                write!(
                    f,
                    "{member}: the address \"{}\" is not of the form host:port",
                    address.escape_debug()
                )
            }
            ConfigurationError::Shared { key, value, members } => {
                write!(
                    f,
                    "{} members have the {key} {}: {}",
                    members.len(),
                    value.escape_debug(),
                    DisplayList(members)
                )
            }
            ConfigurationError::ZeroCount { phase, of } => {
                write!(f, "a {phase} quorum of 0 {of}: the empty set must not be a quorum")
            }
            ConfigurationError::TooFewVoters { phase, wanted, voters } => {
                write!(f, "a {phase} quorum needs {wanted} voters, but there are only {voters}")
            }
            ConfigurationError::TooFewZones {
                phase,
                zones,
                members,
                found,
            } => write!(
                f,
                "a {phase} quorum needs {zones} zones with {members} voters each, but only {found} zones have that many"
            ),
            ConfigurationError::GridSize { rows, columns, voters } => write!(
                f,
                "a grid of {rows} rows and {columns} columns does not hold {voters} voters exactly; to leave cells \
                 empty, write the cells out and \"-\" for each dead one"
            ),
            ConfigurationError::GridTooLarge { rows, columns } => {
                write!(
                    f,
                    "the grid has {rows} rows and {columns} columns, the maximum is 64 of each"
                )
            }
            ConfigurationError::GridStranger { node, row, column } => {
                write!(
                    f,
                    "row {row}, column {column} of the grid holds node {node}, which is not a member"
                )
            }
            ConfigurationError::GridLearner { member } => {
                write!(
                    f,
                    "{member} is in the grid but is a learner, which is never counted in a quorum"
                )
            }
            ConfigurationError::GridRepeats { member } => write!(f, "{member} is in more than one cell of the grid"),
            ConfigurationError::GridMisses { member } => write!(f, "{member} is a voter but is in no cell of the grid"),
            ConfigurationError::GridHollow { kind, number } => write!(f, "{kind} {number} of the grid has no member"),
            ConfigurationError::GridNoFullLine { phase, line } => write!(
                f,
                "{phase} quorums are full {line} of the grid, but each of the {line} has a dead cell: there is no quorum"
            ),
            ConfigurationError::Disjoint { phase1, phase2 } => write!(
                f,
                "phase 1 quorum {} and phase 2 quorum {} are disjoint: a leader elected by the first can miss a value \
                 chosen by the second",
                DisplayQuorum(phase1),
                DisplayQuorum(phase2)
            ),
            ConfigurationError::Clause { text, span, reason } => f.write_str(&annotate(text, span, reason)),
            ConfigurationError::Idle { members } => write!(
                f,
                "the rules leave out {}: name each voter, or its region, in a rule, or make it a learner",
                DisplayList(members)
            ),
            ConfigurationError::Unproven {
                examined,
                quorums: [phase1, phase2],
                repeated,
            } => {
                write!(
                    f,
                    "could not prove within {examined} cases that every phase 1 quorum intersects every phase 2 quorum, \
                     so the system is rejected. It has up to {} phase 1 quorums and up to {} \
                     phase 2 quorums",
                    DisplayCount(*phase1),
                    DisplayCount(*phase2)
                )?;
                if !repeated.is_empty() {
                    write!(f, ", with {} in several places of a rule", DisplayList(repeated))?;
                }
                f.write_str(
                    ". Omit the rule for phase 1: it then defaults to the loosest safe rule, which needs no proof",
                )
            }
        }
    }
}

/// All validation errors of a proposal. The list is never empty.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct ConfigurationErrors(Vec<ConfigurationError>);

impl ConfigurationErrors {
    pub(crate) fn new(faults: Vec<ConfigurationError>) -> ConfigurationErrors {
        assert!(!faults.is_empty(), "the list of errors must not be empty");
        ConfigurationErrors(faults)
    }

    /// Returns the errors: those of the members first, then those of the quorum system.
    #[must_use]
    pub fn as_slice(&self) -> &[ConfigurationError] {
        &self.0
    }

    /// Returns an iterator over the errors.
    pub fn iter(&self) -> core::slice::Iter<'_, ConfigurationError> {
        self.0.iter()
    }
}

impl IntoIterator for ConfigurationErrors {
    type Item = ConfigurationError;
    type IntoIter = vec::IntoIter<ConfigurationError>;

    fn into_iter(self) -> vec::IntoIter<ConfigurationError> {
        self.0.into_iter()
    }
}

impl<'a> IntoIterator for &'a ConfigurationErrors {
    type Item = &'a ConfigurationError;
    type IntoIter = core::slice::Iter<'a, ConfigurationError>;

    fn into_iter(self) -> core::slice::Iter<'a, ConfigurationError> {
        self.iter()
    }
}

impl fmt::Display for ConfigurationErrors {
    /// Writes one error per line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (line, fault) in self.0.iter().enumerate() {
            if line > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{fault}")?;
        }
        Ok(())
    }
}

impl core::error::Error for ConfigurationError {}
impl core::error::Error for ConfigurationErrors {}
