//! Measures the checker on histories as large as those of real runs.

use std::time::Instant;

use super::generate::{HistoryShape, corrupt, history, linearizable_history};
use crate::linearizable::register::Register;
use crate::linearizable::{Linearizability, check};
use crate::random::{Random, RandomStream};

#[test]
fn a_hundred_thousand_operations_are_checked_quickly() {
    let mut random = Random::new(1, RandomStream::Workload);
    for (keys, unknown) in [(1000, 2), (100, 0), (100, 2), (100, 10)] {
        let shape = HistoryShape {
            operations: 100_000,
            clients: 50,
            keys,
            unknown,
        };
        let mut operations = linearizable_history::<Register>(&mut random, shape);
        let right = history(operations.clone());
        let begun = Instant::now();
        let report = check(&right, 20_000_000);
        let took = begun.elapsed();
        println!(
            "{report}: {took:?}, {:.0} operations/s",
            report.operations as f64 / took.as_secs_f64()
        );
        assert_eq!(report.verdict, Linearizability::Linearizable);
        for _ in 0..30 {
            corrupt(&mut random, &mut operations);
        }
        let begun = Instant::now();
        let report = check(&history(operations), 20_000_000);
        println!("{report}: {:?}", begun.elapsed());
        assert!(matches!(report.verdict, Linearizability::NotLinearizable(..)));
    }
}
