//! Converts a quorum system and the members to the rules of both phases.

use crate::{
    ConfigurationError, GridLayout, GridQuorum, Member, MemberRef, NodeId, NodeSet, Phase, Rule, SystemSpec, ZoneCount,
};
use alloc::vec::Vec;

/// The members of a proposal in the order of their node numbers, with their original positions for error messages.
pub(crate) struct SortedMembers<'a> {
    /// Sorted by node number, each with its position in the proposal.
    sorted: &'a [(usize, Member)],
}

/// A grid of member indexes.
type GridCells = Vec<Vec<Option<u8>>>;

impl<'a> SortedMembers<'a> {
    /// `sorted` must have at most 64 members, ordered by node number, without duplicates.
    pub(crate) fn new(sorted: &'a [(usize, Member)]) -> SortedMembers<'a> {
        SortedMembers { sorted }
    }

    pub(crate) fn member_ref(&self, index: u8) -> MemberRef {
        let (position, member) = &self.sorted[usize::from(index)];
        MemberRef::new(*position, member)
    }

    /// Returns the index of a node among the members.
    pub(crate) fn index_of(&self, node: NodeId) -> Option<u8> {
        let index = self.sorted.binary_search_by_key(&node, |(_, member)| member.node);
        index.ok().map(|index| index as u8)
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = (u8, &'a Member)> + use<'a> {
        let voters = self
            .sorted
            .iter()
            .enumerate()
            .filter(|(_, (_, member))| member.role.votes());
        voters.map(|(index, (_, member))| (index as u8, member))
    }

    /// Returns the voters, grouped by `key`, groups in the order of their first voter.
    fn groups<K: PartialEq>(&self, key: impl Fn(&'a Member) -> K) -> Vec<Vec<u8>> {
        let mut groups: Vec<(K, Vec<u8>)> = Vec::new();
        for (index, member) in self.voters() {
            let key = key(member);
            match groups.iter_mut().find(|(known, _)| *known == key) {
                Some((_, group)) => group.push(index),
                None => groups.push((key, [index].into())),
            }
        }
        groups.into_iter().map(|(_, group)| group).collect()
    }

    fn zones(&self) -> Vec<Vec<u8>> {
        self.groups(|member| (member.region.as_str(), member.zone.as_str()))
    }

    /// Returns the rules of both phases. There must be a voter.
    pub(crate) fn rules(&self, spec: &SystemSpec) -> Result<[Rule; 2], Vec<ConfigurationError>> {
        if let Some(rules) = self.rules_of_clauses(spec) {
            return rules;
        }
        let voters = self.voters().count();
        match spec {
            SystemSpec::Majority => {
                let k = (voters / 2 + 1) as u32;
                both(self.count(Phase::One, k), self.count(Phase::Two, k))
            }
            SystemSpec::Counts { phase1, phase2 } => {
                both(self.count(Phase::One, *phase1), self.count(Phase::Two, *phase2))
            }
            SystemSpec::Zones { phase1, phase2 } => both(
                self.zone_count(Phase::One, *phase1),
                self.zone_count(Phase::Two, *phase2),
            ),
            SystemSpec::Grid { phase1, phase2, .. } | SystemSpec::GridOf { phase1, phase2, .. } => {
                let cells = self.cells(spec)?;
                both(lines(Phase::One, *phase1, &cells), lines(Phase::Two, *phase2, &cells))
            }
            SystemSpec::Rules { .. } | SystemSpec::Weighted { .. } => {
                unreachable!("systems of clauses are handled above")
            }
        }
    }

    fn count(&self, phase: Phase, wanted: u32) -> Result<Rule, ConfigurationError> {
        let voters = self.voters().count();
        if wanted == 0 {
            return Err(ConfigurationError::ZeroCount { phase, of: "voters" });
        }
        if wanted as usize > voters {
            return Err(ConfigurationError::TooFewVoters { phase, wanted, voters });
        }
        Ok(Rule::at_least(
            wanted,
            self.voters().map(|(index, _)| Rule::Node(index)),
        ))
    }

    fn zone_count(&self, phase: Phase, wanted: ZoneCount) -> Result<Rule, ConfigurationError> {
        let ZoneCount { zones, members } = wanted;
        if zones == 0 {
            return Err(ConfigurationError::ZeroCount { phase, of: "zones" });
        }
        if members == 0 {
            return Err(ConfigurationError::ZeroCount {
                phase,
                of: "voters in each zone",
            });
        }
        // Zones with fewer voters are left out.
        let large: Vec<_> = self
            .zones()
            .into_iter()
            .filter(|zone| zone.len() >= members as usize)
            .collect();
        if (zones as usize) > large.len() {
            return Err(ConfigurationError::TooFewZones {
                phase,
                zones,
                members,
                found: large.len(),
            });
        }
        let zone_rule = |zone: Vec<u8>| Rule::at_least(members, zone.into_iter().map(Rule::Node));
        Ok(Rule::at_least(zones, large.into_iter().map(zone_rule)))
    }

    /// Returns the cells of the grid that `spec` describes. Checks that every voter is in exactly one cell, and that
    /// every row and column has a member.
    fn cells(&self, spec: &SystemSpec) -> Result<GridCells, Vec<ConfigurationError>> {
        let filled = |rows: Vec<Vec<u8>>| {
            rows.into_iter()
                .map(|row| row.into_iter().map(Some).collect())
                .collect()
        };
        let (cells, mut faults): (GridCells, _) = match spec {
            // Every row and column of a valid grid has a member, so larger grids are rejected without checking their
            // cells.
            SystemSpec::Grid { cells, .. } if cells.len().max(width(cells)) > NodeSet::CAPACITY => {
                return Err([ConfigurationError::GridTooLarge {
                    rows: cells.len(),
                    columns: width(cells),
                }]
                .into());
            }
            SystemSpec::Grid { cells, .. } => self.resolve_cells(cells),
            SystemSpec::GridOf {
                layout: GridLayout::Regions,
                ..
            } => (filled(self.groups(|member| member.region.as_str())), Vec::new()),
            SystemSpec::GridOf {
                layout: GridLayout::Zones,
                ..
            } => (filled(self.zones()), Vec::new()),
            SystemSpec::GridOf {
                layout: GridLayout::Size { rows, columns },
                ..
            } => {
                let voters: Vec<u8> = self.voters().map(|(index, _)| index).collect();
                if u64::from(*rows) * u64::from(*columns) != voters.len() as u64 {
                    return Err([ConfigurationError::GridSize {
                        rows: *rows,
                        columns: *columns,
                        voters: voters.len(),
                    }]
                    .into());
                }
                (
                    filled(voters.chunks(*columns as usize).map(Vec::from).collect()),
                    Vec::new(),
                )
            }
            _ => (Vec::new(), Vec::new()),
        };
        let hollow = |kind, index| ConfigurationError::GridHollow {
            kind,
            number: index + 1,
        };
        for (index, row) in cells.iter().enumerate() {
            if row.iter().all(Option::is_none) {
                faults.push(hollow("row", index));
            }
        }
        for index in 0..width(&cells) {
            if column(&cells, index).all(|cell| cell.is_none()) {
                faults.push(hollow("column", index));
            }
        }
        if faults.is_empty() { Ok(cells) } else { Err(faults) }
    }

    /// Maps the cells to member indexes, and reports cells and voters that do not match one to one.
    fn resolve_cells(&self, cells: &[Vec<Option<NodeId>>]) -> (GridCells, Vec<ConfigurationError>) {
        let mut faults = Vec::new();
        let mut cells_of = [0_u32; NodeSet::CAPACITY];
        let mut place = |row: usize, column: usize, node: NodeId| {
            let Some(index) = self.index_of(node) else {
                faults.push(ConfigurationError::GridStranger {
                    node,
                    row: row + 1,
                    column: column + 1,
                });
                return None;
            };
            cells_of[usize::from(index)] += 1;
            Some(index)
        };
        let mut placed_row = |(number, row): (usize, &Vec<Option<NodeId>>)| {
            row.iter()
                .enumerate()
                .map(|(column, cell)| cell.and_then(|node| place(number, column, node)))
                .collect()
        };
        let resolve_cells = cells.iter().enumerate().map(&mut placed_row).collect();
        for (index, (_, member)) in self.sorted.iter().enumerate() {
            let member_ref = || self.member_ref(index as u8);
            match (cells_of[index], member.role.votes()) {
                (0, true) => faults.push(ConfigurationError::GridMisses { member: member_ref() }),
                (0, false) | (1, true) => {}
                (_, false) => faults.push(ConfigurationError::GridLearner { member: member_ref() }),
                (_, true) => faults.push(ConfigurationError::GridRepeats { member: member_ref() }),
            }
        }
        (resolve_cells, faults)
    }
}

fn both(
    phase1: Result<Rule, ConfigurationError>,
    phase2: Result<Rule, ConfigurationError>,
) -> Result<[Rule; 2], Vec<ConfigurationError>> {
    match (phase1, phase2) {
        (Ok(phase1), Ok(phase2)) => Ok([phase1, phase2]),
        (phase1, phase2) => Err(phase1.err().into_iter().chain(phase2.err()).collect()),
    }
}

fn width<T>(cells: &[Vec<T>]) -> usize {
    cells.iter().map(Vec::len).max().unwrap_or(0)
}

/// Returns the cells of a column, with a dead cell for each row that is too short.
fn column(cells: &GridCells, index: usize) -> impl Iterator<Item = Option<u8>> {
    cells.iter().map(move |row| row.get(index).copied().flatten())
}

/// Returns the quorums of one phase, in a grid without an empty row or column.
fn lines(phase: Phase, line: GridQuorum, cells: &GridCells) -> Result<Rule, ConfigurationError> {
    let columns = || (0..width(cells)).map(|index| column(cells, index).collect::<Vec<_>>());
    // A dead cell is a hole in the grid, not a member that is down. A row with a hole shares no member with the column
    // through that hole, so only full rows and columns are quorums.
    let full = |line: &[Option<u8>]| line.iter().copied().collect::<Option<Vec<u8>>>();
    let live = |line: &[Option<u8>]| Rule::any(line.iter().copied().flatten().map(Rule::Node));
    let full_lines: Vec<Vec<u8>> = match line {
        GridQuorum::EachRow => return Ok(Rule::all(cells.iter().map(|row| live(row)))),
        GridQuorum::EachColumn => return Ok(Rule::all(columns().map(|column| live(&column)))),
        GridQuorum::Row => cells.iter().filter_map(|row| full(row)).collect(),
        GridQuorum::Column => columns().filter_map(|column| full(&column)).collect(),
    };
    if full_lines.is_empty() {
        return Err(ConfigurationError::GridNoFullLine { phase, line });
    }
    Ok(Rule::any(
        full_lines
            .into_iter()
            .map(|line| Rule::all(line.into_iter().map(Rule::Node))),
    ))
}
