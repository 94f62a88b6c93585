//! Quorum rules as an administrator writes them, in terms of nodes, zones and regions.

use crate::NodeId;
use alloc::string::String;
use alloc::vec::Vec;

/// A condition for a quorum, over nodes, regions and zones.
///
/// As text: `2 of (any@us, any@eu, any@ap)`, `all of (1, 2)`, `3 of (1=2, 2, 3, 4)`. A region's members are looked up
/// anew for each configuration, so nodes that are added to the region later count too.
#[derive(Clone, Eq, PartialEq, Hash, Debug)]
pub enum Clause {
    /// One voter.
    Node(NodeId),
    /// A required number of voters from a region or zone, as in `majority@us`.
    Within {
        /// The number.
        count: Count,
        /// The region or zone.
        area: Area,
    },
    /// A weighted threshold: the weights of the satisfied clauses must reach `count`.
    Of {
        /// The required sum of weights.
        count: Count,
        /// The clauses, each with its weight, which is at least 1.
        of: Vec<(u32, Clause)>,
    },
}

/// A required count: a number, or a share of the total.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug)]
pub enum Count {
    /// At least this number. In text, 1 is written as `any`.
    AtLeast(u32),
    /// More than half.
    Majority,
    /// All.
    All,
}

impl Count {
    /// Returns the required count, given the `total`.
    pub(crate) fn of(self, total: u64) -> u64 {
        match self {
            Count::AtLeast(count) => u64::from(count),
            Count::Majority => total / 2 + 1,
            Count::All => total,
        }
    }
}

/// A region, or a zone in it: `us-east-1`, `us-east-1:a`. A zone with a unique name needs no region.
#[derive(Clone, Eq, PartialEq, Hash, Debug)]
pub struct Area {
    /// The name of the region, or of the zone if no region is given.
    pub name: String,
    /// The zone, if the region is named as well.
    pub zone: Option<String>,
}
