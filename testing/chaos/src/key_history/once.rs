//! The exactly-once check: counts each appended element in the final list.

use std::collections::HashMap;

use super::violation::Violation;

const EXACTLY_ONCE: &str = "appends happen once";

/// The outcome of an append.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    Done,
    Refused,
    Unknown,
}

/// Checks that the list has each acknowledged append once, no refused one, each unknown one at most once, and nothing
/// else.
pub(crate) fn check(key: &str, appends: &HashMap<u64, AppendOutcome>, list: &[u64]) -> Vec<Violation> {
    let mut counts: HashMap<u64, usize> = HashMap::new();
    for element in list {
        *counts.entry(*element).or_default() += 1;
    }
    let mut wrong = Vec::new();
    for (element, fate) in appends {
        let count = counts.remove(element).unwrap_or(0);
        let text = match (fate, count) {
            (AppendOutcome::Done, 1) | (AppendOutcome::Refused, 0) | (AppendOutcome::Unknown, 0 | 1) => continue,
            (AppendOutcome::Done, 0) => "acknowledged, and lost".to_owned(),
            (AppendOutcome::Refused, _) => "refused as certainly not done, and there".to_owned(),
            (_, count) => format!("there {count} times"),
        };
        wrong.push(Violation::new(
            EXACTLY_ONCE,
            format!("{key}: the append of {element} was {text}"),
        ));
    }
    for element in counts.keys() {
        wrong.push(Violation::new(
            EXACTLY_ONCE,
            format!("{key}: holds {element}, which no client appended"),
        ));
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_doubled_refused_and_invented_appends_are_found() {
        let appends = HashMap::from([
            (1, AppendOutcome::Done),
            (2, AppendOutcome::Refused),
            (3, AppendOutcome::Unknown),
        ]);
        for fine in [&[1][..], &[1, 3], &[3, 1]] {
            assert_eq!(check("k", &appends, fine), []);
        }
        for (list, text) in [
            (&[3][..], "the append of 1 was acknowledged, and lost"),
            (&[1, 1], "the append of 1 was there 2 times"),
            (&[1, 3, 3], "the append of 3 was there 2 times"),
            (&[1, 2], "the append of 2 was refused"),
            (&[1, 7], "holds 7, which no client appended"),
        ] {
            let wrong = check("k", &appends, list);
            assert!(wrong.len() == 1 && wrong[0].text.contains(text), "{wrong:?}");
        }
    }
}
