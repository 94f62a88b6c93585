---------------------------- MODULE RecoveryMutants ----------------------------
(* Incorrect versions of the rules in Recovery.tla, for mutants/recovery-*.cfg. *)
EXTENDS RecoveryInstance

\* R11
WithoutEmptySlot(prefix, kept) == Len(prefix) + 1 .. Len(kept)
OnlyEmptySlot(prefix, kept) == {Len(kept) + 1}
PhaseOneQuorums(kept, s) == ConfigurationOf(kept, s).q1
FirstQuorums(kept, s) == First.q2

\* R12
LowestVote(votes) == Highest(votes, LAMBDA v : -v.ballot).value
AfterKept(kept, votes) == Len(kept) + 2

\* R13: the plan uses the reports of running cores.
RunsUntilFenced(n) == ~record[n].installing

\* R15
Shortest(logs) == Highest(logs, LAMBDA entries : -Len(entries))
NoInheritedLoss(latest) == FALSE

\* R16
MajorityInstalled(a) == \E q \in Majorities(Survivors[a]) : \A n \in q : progress[a][n] = Installed

\* These replace a guard.
Always(x) == TRUE
AlwaysAt(a, n) == TRUE

=============================================================================
