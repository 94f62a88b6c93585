//! Shows the variants of the quorum system `grid` without a shape.

pub(crate) use client::systems::grid::{choose, is_bare};
use client::systems::grid::{data_loss_domain, rank};
use client::systems::survival::SurvivedLosses;
use quorum::Configuration;
use quorum::resilience::FailureDomain;
use serde_json::{Value, json};
use tabled::builder::Builder;
use tabled::settings::Style;

/// Returns the variants among which [`choose`] has chosen, as JSON.
pub(crate) fn variants_json(chosen: &Configuration) -> Value {
    let variants = rank(chosen).unwrap_or_default().into_iter().map(|variant| {
        json!({
            "system": variant.spec().to_string(),
            "chosen": variant.spec() == chosen.spec(),
            "nodes": SurvivedLosses::of_domain(&variant, FailureDomain::Node),
            "pairs": SurvivedLosses::of_pairs(&variant),
            "regions": SurvivedLosses::of_domain(&variant, FailureDomain::Region),
            "can_lose_writes_with_one": data_loss_domain(&variant).map(|domain| domain.to_string()),
        })
    });
    variants.collect()
}

/// Formats the variants among which [`choose`] has chosen.
pub(crate) fn format_variants(chosen: &Configuration) -> String {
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
    format!(
        "{}\nto use another variant, give its full text as the system",
        table.build().with(Style::sharp())
    )
}

#[cfg(test)]
mod tests {
    use client::systems::grid::GridShapeError;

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
            assert_eq!(ranked.len(), 4, "{places}");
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
