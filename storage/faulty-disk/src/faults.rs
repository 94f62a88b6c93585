//! Fault injection: the rules that decide which operations fail, on which files, and when.

use std::time::Duration;

/// The operations that can fail.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum FsOp {
    /// Reading a file.
    Read,
    /// Writing a file, or changing its size.
    Write,
    /// Syncing a file or a directory.
    Sync,
    /// Creating, renaming or removing a directory entry.
    Name,
}

impl FsOp {
    /// Parses the name of an operation in a command.
    pub(crate) fn named(name: &str) -> Option<FsOp> {
        Some(match name {
            "read" => FsOp::Read,
            "write" => FsOp::Write,
            "sync" => FsOp::Sync,
            "name" => FsOp::Name,
            _ => return None,
        })
    }
}

/// The effect of a fault.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum FaultEffect {
    /// The operation fails with this error number.
    Fail(i32),
    /// The operation is delayed by this time.
    Delay(Duration),
    /// The operation reports success, but does nothing.
    Lie,
}

/// A rule that injects a fault into matching operations.
#[derive(Clone, Debug)]
pub(crate) struct FaultRule {
    /// The operation.
    pub(crate) op: FsOp,
    /// The pattern that the path must match. Its parts are separated by `*`, and must occur in the path in that order.
    /// An empty pattern matches every path.
    pub(crate) path: String,
    /// The number of matching operations that succeed before the rule takes effect.
    pub(crate) skip: u64,
    /// The number of times that the rule applies.
    pub(crate) times: u64,
    /// What happens to a matching operation.
    pub(crate) effect: FaultEffect,
}

/// All active faults.
#[derive(Debug, Default)]
pub(crate) struct FaultInjector {
    rules: Vec<FaultRule>,
    /// The number of further changes (operations other than reads) before the power is cut.
    countdown: Option<u64>,
    cut: bool,
    /// The total number of faults that rules have injected.
    pub(crate) struck: u64,
    /// The number of operations other than reads so far, including those that failed.
    pub(crate) changes: u64,
}

/// The error of a disk without power: EIO.
pub(crate) const NO_POWER: i32 = 5;

impl FaultInjector {
    pub(crate) fn add(&mut self, rule: FaultRule) {
        self.rules.push(rule);
    }

    /// Cuts the power after this number of further changes. From then on all operations fail, including reads.
    pub(crate) fn cut_after(&mut self, changes: u64) {
        self.countdown = Some(changes);
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.cut
    }

    /// Returns whether any rule delays operations.
    pub(crate) fn delays(&self) -> bool {
        self.rules
            .iter()
            .any(|rule| matches!(rule.effect, FaultEffect::Delay(_)))
    }

    /// Removes all faults.
    pub(crate) fn heal(&mut self) {
        self.rules.clear();
        self.countdown = None;
        self.cut = false;
    }

    /// Records an operation, and returns the fault to inject into it, if any.
    pub(crate) fn inject(&mut self, op: FsOp, path: &str) -> Option<FaultEffect> {
        if op != FsOp::Read {
            self.changes += 1;
            if let Some(left) = &mut self.countdown {
                if *left == 0 {
                    self.cut = true;
                }
                *left = left.saturating_sub(1);
            }
        }
        if self.cut {
            return Some(FaultEffect::Fail(NO_POWER));
        }
        for rule in &mut self.rules {
            if rule.op != op || !matches(&rule.path, path) {
                continue;
            }
            if rule.skip > 0 {
                rule.skip -= 1;
            } else if rule.times > 0 {
                rule.times -= 1;
                self.struck += 1;
                return Some(rule.effect);
            }
        }
        None
    }
}

/// Returns whether the path contains the `*`-separated parts of the pattern, in order.
fn matches(pattern: &str, path: &str) -> bool {
    let mut rest = path;
    pattern.split('*').all(|part| match rest.find(part) {
        Some(at) => {
            rest = &rest[at + part.len()..];
            true
        }
        None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_names_parts_in_order() {
        for (pattern, path, matching) in [
            ("", "x", true),
            ("journal/0*.log", "data/journal/000012.log", true),
            ("journal/0*.log", "data/journal/000012.sst", false),
            ("journal/0*.log", "data/journal/LOG", false),
            (".log*journal", "journal/0.log", false),
        ] {
            assert_eq!(matches(pattern, path), matching, "{pattern} {path}");
        }
    }

    #[test]
    fn a_rule_applies_as_often_as_configured_and_only_to_its_files() {
        let mut faults = FaultInjector::default();
        faults.add(FaultRule {
            op: FsOp::Sync,
            path: "journal/".to_owned(),
            skip: 1,
            times: 2,
            effect: FaultEffect::Lie,
        });
        let mut inject = |path| faults.inject(FsOp::Sync, path);
        assert_eq!(inject("state/1.sst"), None);
        let injected: Vec<bool> = (0..5).map(|_| inject("journal/1.log").is_some()).collect();
        assert_eq!(injected, [false, true, true, false, false]);
        assert_eq!(faults.struck, 2);
    }

    #[test]
    fn without_power_nothing_works_until_it_is_back() {
        let mut faults = FaultInjector::default();
        faults.cut_after(2);
        let injected =
            [FsOp::Write, FsOp::Read, FsOp::Sync, FsOp::Name, FsOp::Read].map(|op| faults.inject(op, "x").is_some());
        assert_eq!(injected, [false, false, false, true, true]);
        faults.heal();
        assert_eq!(faults.inject(FsOp::Write, "x"), None);
    }
}
