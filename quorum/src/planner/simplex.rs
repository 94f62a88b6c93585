//! A small simplex solver with column generation. It maximises `c·x` subject to `A·x ≤ b` and `x ≥ 0`.

use alloc::vec;
use alloc::vec::Vec;

/// Prices below this count as 0.
const EPSILON: f64 = 1e-10;
/// Maximum number of changes of the basis. The largest cluster needs a few thousand.
const MAX_PIVOTS: usize = 100_000;

/// One variable of the program: its objective coefficient, and its coefficient in each constraint.
#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) gain: f64,
    pub(super) coefficients: Vec<f64>,
}

impl Column {
    fn reduced_gain(&self, prices: &[f64]) -> f64 {
        let cost: f64 = self
            .coefficients
            .iter()
            .zip(prices)
            .map(|(coefficients, price)| coefficients * price)
            .sum();
        self.gain - cost
    }
}

/// Returns the maximum of the objective, or `None` if rounding errors prevent a result. `limits` are the right-hand
/// sides of the constraints, and must not be negative. `offer` returns the most profitable column for the given dual
/// prices.
pub(super) fn maximize(limits: &[f64], offer: &mut dyn FnMut(&[f64]) -> Option<Column>) -> Option<f64> {
    let rows = limits.len();
    // Perturb the limits slightly, so that no two constraints become tight at once and the search cannot cycle.
    let mut amount: Vec<f64> = limits
        .iter()
        .zip(1..)
        .map(|(limit, row)| limit + 1e-9 * f64::from(row))
        .collect();
    let mut gain = vec![0.0; rows];
    let mut inverse: Vec<Vec<f64>> = (0..rows).map(|row| unit(row, rows)).collect();
    for _ in 0..MAX_PIVOTS {
        let prices: Vec<f64> = (0..rows)
            .map(|column| gain.iter().zip(&inverse).map(|(gain, row)| gain * row[column]).sum())
            .collect();
        let slack = (0..rows).map(|row| Column {
            gain: 0.0,
            coefficients: unit(row, rows),
        });
        let columns = offer(&prices).into_iter().chain(slack);
        let best = columns.max_by(|a, b| a.reduced_gain(&prices).total_cmp(&b.reduced_gain(&prices)))?;
        if best.reduced_gain(&prices) <= EPSILON {
            return Some(prices.iter().zip(limits).map(|(price, limit)| price * limit).sum());
        }
        let change: Vec<f64> = inverse
            .iter()
            .map(|row| row.iter().zip(&best.coefficients).map(|(a, b)| a * b).sum())
            .collect();
        let room = |row: &usize| amount[*row] / change[*row];
        let leaving = (0..rows)
            .filter(|row| change[*row] > EPSILON)
            .min_by(|a, b| room(a).total_cmp(&room(b)))?;
        let step = room(&leaving);
        for row in (0..rows).filter(|row| *row != leaving) {
            let part = change[row] / change[leaving];
            amount[row] = (amount[row] - step * change[row]).max(0.0);
            let pivot = inverse[leaving].clone();
            for (own, pivot) in inverse[row].iter_mut().zip(pivot) {
                *own -= part * pivot;
            }
        }
        inverse[leaving].iter_mut().for_each(|own| *own /= change[leaving]);
        amount[leaving] = step;
        gain[leaving] = best.gain;
    }
    None
}

fn unit(row: usize, rows: usize) -> Vec<f64> {
    let mut unit = vec![0.0; rows];
    unit[row] = 1.0;
    unit
}
