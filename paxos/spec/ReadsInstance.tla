---------------------------- MODULE ReadsInstance ----------------------------
(* The quorums, reachability checks and mutants of Reads.tla. *)
EXTENDS Reads

\* Node 2 replaces node 1, so no old quorum intersects a new one.
Replaced(e) == {{e}}

\* From a majority of nodes 1, 2 and 3 to a majority of nodes 2, 3 and 4.
Majorities(e) == {q \in SUBSET (e .. e + 2) : Cardinality(q) = 2}

\* From electing together to committing together.
SwappedQuorum1(e) == IF e = 1 THEN {{1, 2}} ELSE {{1}, {2}}
SwappedQuorum2(e) == SwappedQuorum1(3 - e)

-----------------------------------------------------------------------------
(* Reachability: TLC must refute each of these. *)

\* Both configurations confirm a read, while a witness is ahead of the only leader.
NeverReadBehindWitness ==
    \A b \in Leaders :
        ~(Leaders = {b} /\ leader[b].chosen < Len(log) /\ Confirming(leader[b]) = {1, 2} /\ MayBeginRound(b) /\ IsConfirmed(NewRound(b)))

\* The new members have elected another leader and chosen a value, while the old members acknowledge a stale round.
NeverDeposedByNewMembers == \A round \in stale : round.epoch = 1 => \A q \in Quorum2(1) : ~(q \subseteq round.acks)

-----------------------------------------------------------------------------
(* Mutants. *)

Always(argument) == TRUE
Never(argument) == FALSE
PrefixWithoutWitnesses(l) == Max({l.chosen, l.horizon})
PrefixWithoutHorizon(l) == Max({l.chosen, l.witnessed})
OnlyCurrent(l) == {CurrentEpoch(l)}
AllNodes(b) == Node

=============================================================================
