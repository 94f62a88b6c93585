//! The quorum system `grid` without a shape: derives the shape from the members, and chooses the quorums.
//!
//! The result is an ordinary system such as `grid regions rows/each-row`, so nodes never see the short form.

use std::cmp::Reverse;

use base::text::trimmed;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, GridLayout, GridQuorum, Proposal, SystemSpec};

use super::survival::SurvivedLosses;

/// The quorums of phase 1 and phase 2, in order of preference if they survive the same. `rows/columns` and
/// `columns/rows` are omitted, because each needs more nodes than one of these.
const VARIANTS: [(GridQuorum, GridQuorum); 4] = [
    (GridQuorum::Row, GridQuorum::EachRow),
    (GridQuorum::EachColumn, GridQuorum::Column),
    (GridQuorum::EachRow, GridQuorum::Row),
    (GridQuorum::Column, GridQuorum::EachColumn),
];

/// The reason why the voters do not determine a grid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum GridShapeError {
    /// All voters are in one zone.
    #[error(
        "`grid` makes each region or zone a row, but all voters are in one zone. Give the shape, as in \
         \"grid 2x3 rows/each-row\""
    )]
    OneRow,
    /// No unit of this domain has two voters.
    #[error(
        "`grid` makes each {0} a row, but no {0} has more than one voter. Add voters, or give the shape, as \
         in \"grid 2x3 rows/each-row\""
    )]
    OneColumn(FailureDomain),
}

/// Returns whether `system` asks for a grid without giving its shape.
#[must_use]
pub fn is_bare(system: &str) -> bool {
    trimmed(system) == "grid"
}

/// Returns the grid that survives most with the members of `configuration`.
pub fn choose(configuration: &Configuration) -> Result<SystemSpec, GridShapeError> {
    let ranked = rank(configuration)?;
    let best = ranked.first().expect("a grid without dead cells has a full row");
    Ok(best.spec().clone())
}

/// Returns the variants for the members of `configuration`, the best first. Durability counts before availability.
pub fn rank(configuration: &Configuration) -> Result<Vec<Configuration>, GridShapeError> {
    let layout = layout(configuration)?;
    let variants = VARIANTS.into_iter().filter_map(|(phase1, phase2)| {
        let proposal = Proposal {
            system: SystemSpec::GridOf { layout, phase1, phase2 },
            ..configuration.proposal().clone()
        };
        Configuration::new(proposal).ok()
    });
    let mut variants = Vec::from_iter(variants);
    variants.sort_by_cached_key(|variant| {
        let data_loss = data_loss_domain(variant);
        let singles = FailureDomain::ALL.map(|domain| SurvivedLosses::of_domain(variant, domain).survived);
        let pairs = SurvivedLosses::of_pairs(variant).survived;
        Reverse((data_loss.is_none(), data_loss, singles, pairs))
    });
    Ok(variants)
}

/// Makes each region a row, or each zone if there is only one region.
fn layout(configuration: &Configuration) -> Result<GridLayout, GridShapeError> {
    for (domain, layout) in [
        (FailureDomain::Region, GridLayout::Regions),
        (FailureDomain::Zone, GridLayout::Zones),
    ] {
        match configuration.units(domain).as_slice() {
            [] | [_] => {}
            rows if rows.iter().all(|row| row.members.len() == 1) => return Err(GridShapeError::OneColumn(domain)),
            _ => return Ok(layout),
        }
    }
    Err(GridShapeError::OneRow)
}

/// Returns the smallest failure domain whose loss can lose acknowledged writes.
#[must_use]
pub fn data_loss_domain(configuration: &Configuration) -> Option<FailureDomain> {
    let hazards = configuration.hazards_with_regions().into_iter();
    hazards.map(|hazard| hazard.domain).min()
}
