//! A quorum system as an administrator writes it, without the members.

use crate::NodeId;
use crate::clause::{Clause, Count};
use alloc::vec::Vec;

/// The quorum system of a configuration.
///
/// `FromStr`, `Display` and every serde format use a text form: `majority`, `counts 4/2`, `zones 2x1/2x2`,
/// `grid 3x3 columns/rows`, `grid regions each-row/rows`, `grid [1 2 3 | 4 5 6 | 7 - 9] columns/rows`. The part before
/// the `/` is for phase 1. All other systems are [`Clause`]s over nodes, regions and zones:
/// `2 of (any@us, any@eu, any@ap)`, `all@us / any@us`, `weighted 4/3 of (1=2, 2, 3, 4=2)`. If the rule for phase 1 is
/// omitted, it is the loosest safe one. TOML and JSON also accept a table, as in
/// `{ grid = { rows = [["a", "b"], ["c", ""]], phase1 = "column", phase2 = "row" } }`. Cells may contain member names
/// only within a [`Proposal`](crate::Proposal), which lists the members.
#[derive(Clone, Eq, PartialEq, Hash, Debug)]
pub enum SystemSpec {
    /// More than half of the voters, in both phases.
    Majority,
    /// Any set of enough voters is a quorum.
    Counts {
        /// Voters in a phase 1 quorum.
        phase1: u32,
        /// Voters in a phase 2 quorum.
        phase2: u32,
    },
    /// Quorums based on the rows and columns of a grid whose cells are listed explicitly.
    Grid {
        /// The rows of cells. `None` is a dead cell: a hole in the grid, not a node that is down. A row may be shorter
        /// than the others. It still counts as a full row, but the columns that it does not reach have a hole.
        cells: Vec<Vec<Option<NodeId>>>,
        /// The phase 1 quorums.
        phase1: GridQuorum,
        /// The phase 2 quorums.
        phase2: GridQuorum,
    },
    /// Quorums based on the rows and columns of a grid, which the voters fill row by row in the order of their node
    /// numbers.
    GridOf {
        /// How the voters are laid out.
        layout: GridLayout,
        /// The phase 1 quorums.
        phase1: GridQuorum,
        /// The phase 2 quorums.
        phase2: GridQuorum,
    },
    /// A number of voters in each of a number of zones.
    Zones {
        /// The phase 1 quorums.
        phase1: ZoneCount,
        /// The phase 2 quorums.
        phase2: ZoneCount,
    },
    /// A rule for each phase.
    Rules {
        /// The phase 1 quorums. `None` is the dual of phase 2: every set that intersects all its quorums.
        phase1: Option<Clause>,
        /// The phase 2 quorums.
        phase2: Clause,
    },
    /// Votes with weights, which are the same in both phases.
    Weighted {
        /// The weight of a phase 1 quorum. `None`: the smallest safe one.
        phase1: Option<Count>,
        /// The weight of a phase 2 quorum.
        phase2: Count,
        /// The weight of each member.
        of: Vec<(u32, Clause)>,
    },
}

impl SystemSpec {
    /// Returns whether this is a count, zone or grid system, which a few numbers describe. Among equally good systems,
    /// the planner prefers these to weights and rules.
    #[must_use]
    pub fn is_simple(&self) -> bool {
        !matches!(self, SystemSpec::Rules { .. } | SystemSpec::Weighted { .. })
    }
}

/// The kinds of quorums in a grid.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug)]
pub enum GridQuorum {
    /// Every cell of one row; rows with a dead cell do not qualify.
    Row,
    /// Every cell of one column. A column does not qualify if it has a dead cell, or if a row is too short to reach it.
    Column,
    /// Any live cell of each row: the minimal rule that intersects every full row.
    EachRow,
    /// Any live cell of each column: the minimal rule that intersects every full column.
    EachColumn,
}

/// How voters are laid out in a grid.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug)]
pub enum GridLayout {
    /// Numbers of rows and columns, which the voters must fill exactly.
    Size {
        /// Rows.
        rows: u32,
        /// Columns.
        columns: u32,
    },
    /// A row for each region.
    Regions,
    /// A row for each zone.
    Zones,
}

/// A number of members in each of a number of zones.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ZoneCount {
    /// Zones, from 1.
    pub zones: u32,
    /// Voters in each of those zones, from 1.
    pub members: u32,
}
