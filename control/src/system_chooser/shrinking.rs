//! M16: decides when a keyspace that loses voters gives up its quorum sizes.

use quorum::{Configuration, Member, QuorumSystem, SystemSpec};

use crate::mutant::{ControlMutant, mutated};

/// Returns whether the quorum sizes of `present` fit `members`, but would survive fewer node failures there than they
/// do now, and fewer than majorities would.
///
/// Sizes that survive less than majorities already are the administrator's choice. They stay until they get worse.
pub(super) fn sizes_become_fragile(present: &Configuration, members: &[Member]) -> bool {
    let SystemSpec::Counts { phase1, phase2 } = *present.spec() else {
        return false;
    };
    let phase1 = phase1 as usize;
    let phase2 = phase2 as usize;
    let before = present.universe().len();
    let after = members.iter().filter(|member| member.role.votes()).count();

    // A keyspace resizes phase 1 only if that is as small as phase 2 allows. Elections then survive as much as before.
    let largest = phase1.max(phase2);
    let fixed = if phase1 + phase2 == before + 1 { phase2 } else { largest };
    if fixed > after || mutated(ControlMutant::FragileSizesKept) {
        return false;
    }

    let survived_now = before - largest;
    let survived_by_majorities = (after - 1) / 2;
    after - fixed < survived_now.min(survived_by_majorities)
}
