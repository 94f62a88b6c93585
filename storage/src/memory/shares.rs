//! Divides memory among accounts by max-min fairness.

/// Returns the limit that every account of one kind gets, so that together they use `pool` bytes. Accounts that use
/// little keep what they have, and the others share the rest equally. If the pool is not used up, the largest account
/// may take all that is left.
pub(super) fn fair_limit(mut used: Vec<u64>, pool: u64) -> u64 {
    used.sort_unstable();
    let mut left = pool;
    for (index, bytes) in used.iter().enumerate() {
        let accounts = (used.len() - index) as u64;
        if accounts == 1 || *bytes > left / accounts {
            return left / accounts;
        }
        left -= bytes;
    }
    pool
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn one_busy_account_gets_all_that_the_others_do_not_use() {
        assert_eq!(fair_limit(vec![], 100), 100);
        assert_eq!(fair_limit(vec![0, 0, 0], 100), 100);
        assert_eq!(fair_limit(vec![5, 40, 5], 100), 90);
        assert_eq!(fair_limit(vec![500, 10, 70], 100), 45);
    }

    #[test]
    fn an_account_that_frees_nothing_takes_only_its_share_from_the_others() {
        assert_eq!(fair_limit(vec![u64::MAX, 20, 20], 90), 50);
        assert_eq!(fair_limit(vec![u64::MAX, 40, 40], 90), 30);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(57), ..ProptestConfig::default() })]

        #[test]
        fn accounts_within_the_limit_fit_into_the_pool_and_waste_none_of_it(
            used in prop::collection::vec(0..1000_u64, 1..20),
            pool in 0..10_000_u64,
        ) {
            let limit = fair_limit(used.clone(), pool);
            let total = |limit: u64| used.iter().map(|bytes| limit.min(*bytes)).sum::<u64>();
            prop_assert!(total(limit) <= pool);
            prop_assert!(total(limit) == total(u64::MAX) || total(limit + 1) > pool);
        }
    }
}
