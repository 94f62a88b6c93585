//! The quorum system `grid` without a shape: derives the shape from the members, and chooses the quorums.
//!
//! The result is an ordinary system such as `grid regions rows/each-row`, so nodes never see the short form.

use std::cmp::Reverse;

use base::text::trimmed;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, GridLayout, GridQuorum, Proposal, SystemSpec};
use tabled::builder::Builder;
use tabled::settings::Style;

use super::survival::SurvivedLosses;
use crate::output::is_json;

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
pub(super) enum GridShapeError {
    #[error(
        "`grid` makes each region or zone a row, but all voters are in one zone. Give the shape, as in \
         \"grid 2x3 rows/each-row\""
    )]
    OneRow,
    #[error(
        "`grid` makes each {0} a row, but no {0} has more than one voter. Add voters, or give the shape, as \
         in \"grid 2x3 rows/each-row\""
    )]
    OneColumn(FailureDomain),
}

/// Returns whether `system` asks for a grid without giving its shape.
pub(crate) fn is_bare(system: &str) -> bool {
    trimmed(system) == "grid"
}

/// Returns the grid that survives most with the members of `configuration`.
pub(super) fn choose(configuration: &Configuration) -> Result<SystemSpec, GridShapeError> {
    let ranked = rank(configuration)?;
    let best = ranked.first().expect("a grid without dead cells has a full row");
    Ok(best.spec().clone())
}

/// Prints the variants among which [`choose`] has chosen.
pub(crate) fn print_variants(chosen: &Configuration) {
    let mut table = Builder::default();
    table.push_record([
        "variant",
        "nodes whose loss is survived",
        "pairs of nodes",
        "regions",
        "can lose writes with one",
    ]);
    for variant in rank(chosen).unwrap_or_default() {
        let mark = if variant.spec() == chosen.spec() {
            " (chosen)"
        } else {
            ""
        };
        table.push_record([
            format!("{}{mark}", variant.spec()),
            SurvivedLosses::of_domain(&variant, FailureDomain::Node).to_string(),
            SurvivedLosses::of_pairs(&variant).to_string(),
            SurvivedLosses::of_domain(&variant, FailureDomain::Region).to_string(),
            data_loss_domain(&variant).map_or_else(|| "-".to_owned(), |domain| domain.to_string()),
        ]);
    }
    let text = format!(
        "{}\nto use another variant, give its full text as the system",
        table.build().with(Style::sharp())
    );
    if is_json() {
        // In JSON, a dry run prints one object only.
        eprintln!("{text}");
    } else {
        println!("{text}");
    }
}

/// Returns the variants for the members of `configuration`, the best first. Durability counts before availability.
fn rank(configuration: &Configuration) -> Result<Vec<Configuration>, GridShapeError> {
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
fn data_loss_domain(configuration: &Configuration) -> Option<FailureDomain> {
    let hazards = configuration.hazards_with_regions().into_iter();
    hazards.map(|hazard| hazard.domain).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::testing::cluster;

    #[test]
    fn the_variant_that_survives_most_is_chosen() {
        for (places, expected) in [
            ("us eu ap us eu ap", "grid regions rows/each-row"),
            ("us us us eu eu eu", "grid regions each-column/columns"),
            ("us us us eu eu eu ap ap ap", "grid regions rows/each-row"),
            ("us:a us:a us:b us:b us:c us:c", "grid zones rows/each-row"),
        ] {
            let ranked = rank(&cluster("majority", places)).expect("a shape");
            assert_eq!(ranked.len(), VARIANTS.len(), "{places}");
            assert_eq!(ranked[0].spec().to_string(), expected, "{places}");
            assert_eq!(data_loss_domain(&ranked[0]), None, "{places}");
        }
    }

    #[test]
    fn uneven_regions_get_a_grid_that_loses_no_writes() {
        let ranked = rank(&cluster("majority", "us us eu eu ap")).expect("a shape");
        assert_eq!(data_loss_domain(&ranked[0]), None);
    }

    #[test]
    fn a_single_row_or_column_is_no_grid() {
        for (places, expected) in [
            ("us us us us", GridShapeError::OneRow),
            ("us eu ap us? eu? ap?", GridShapeError::OneColumn(FailureDomain::Region)),
            ("us:a us:b us:c", GridShapeError::OneColumn(FailureDomain::Zone)),
        ] {
            assert_eq!(choose(&cluster("majority", places)), Err(expected));
        }
    }
}
