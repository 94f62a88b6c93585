--------------------------- MODULE RecoveryInstance ---------------------------
(* Small clusters that lose a quorum. The nodes with the lowest numbers survive. *)
EXTENDS Recovery

AnyMajority == Majority(Node)
AllCommit == [q1 |-> {{n} : n \in Node}, q2 |-> {Node}]
AnyCommits == [q1 |-> {Node}, q2 |-> {{n} : n \in Node}]
\* The last node stands for a home region, which elects and commits alone.
Home == Majority({Max(Node)})

NoChange == {}
ToHome == {Home}
ToAllCommit == {AllCommit}

One == <<{1}>>
OneTwice == <<{1}, {1}>>
Two == <<{1, 2}>>
TwoTwice == <<{1, 2}, {1, 2}>>
ThreeThenOne == <<{1, 2, 3}, {1}>>

=============================================================================
