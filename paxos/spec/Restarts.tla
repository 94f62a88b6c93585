------------------------------- MODULE Restarts -------------------------------
(***************************************************************************)
(* Instances of Synod.tla in which a change meets a crash and unsynced     *)
(* writes (R1, R3, R10), with their reachability checks and mutants.       *)
(*                                                                         *)
(* At first either of two nodes can elect, and a commit needs both.  Node  *)
(* n1 proposes to swap these quorums, so an old phase-1 quorum can miss a  *)
(* value that the new configuration has chosen.  Node n2 takes over.       *)
(***************************************************************************)
EXTENDS Instance

CONSTANT swap

CommandsAndSwap == {x, y, swap}
Swap == swap :> [epoch |-> 2, quorum1 |-> Both, quorum2 |-> Either]

\* Each leader has one request for each slot, and the two leaders always disagree.
OneRequest(n, s) == IF n = n2 THEN {y} ELSE IF s = 1 THEN {swap} ELSE {x}

\* One node crashes. The other node's writes are durable at once.
IsFirstNode(n) == n = n1
IsSecondNode(n) == n = n2
FirstMayCrash(n) == n = n1 /\ crashes < Lives
SecondMayCrash(n) == n = n2 /\ crashes < Lives

\* State constraints. n2 campaigns only after the crash, or only once n1 has proposed under the new configuration.
TakeoverAfterCrash == role[n2].kind # "follower" => crashes > 0
TakeoverAfterProposal == role[n2].kind # "follower" => <<1, 1 + Alpha, x>> \in proposed
\* Both nodes promise the first ballot before it proposes.
FirstElectionComplete == proposed # {} => \A n \in Node : \E m \in PromisesOf(1) : m.from = n /\ m.first = 1 /\ m.votes = Nothing
\* The crash comes after n1 has learned the change, or after a promise that does not count for the new configuration.
CrashAfterChange == crashes > 0 => served # {}
CrashAfterPromise == crashes > 0 => \E m \in PromisesOf(2) : m.from = n1 /\ ~IsUndecided(m, 1 + Alpha)

\* A node answers a ballot once, whichever slots the Prepare asks for.
IsFirstOfBallot(n, b, first) ==
    \A m \in sent \cup UNION {journal[n][i].then : i \in DOMAIN journal[n]} :
        ~(m.type = "promise" /\ m.from = n /\ m.ballot = b)

\* L11: n1 also answers the second ballot again after its crash, as long as its promises do not count.
IsFirstOrRenewal(n, b, first) ==
    \/ IsFirstOfBallot(n, b, first)
    \/ n = n1 /\ b = 2 /\ crashes > 0 /\ \A m \in PromisesOf(b) : m.from = n => ~IsUndecided(m, 1 + Alpha)

-----------------------------------------------------------------------------
(* Reachability: TLC must refute each of these. *)

\* R10: a leader has opened a configuration whose change it has not learned.
NeverOpenedAhead == \A n \in Node : role[n].kind = "leader" /\ role[n].epoch = 2 => chosen[n] > 0

\* A crash loses the unsynced record of a configuration.
NeverRecordLost == [][\A n \in Node : (\E i \in DOMAIN journal[n] : journal[n][i].changes # <<>>) => memory'[n].changes # <<>>]_vars

\* After the crash, the second leader recovers a value of the new configuration, and has it chosen again.
NeverRecovered == ~(crashes > 0 /\ ChosenIn(1, swap) /\ IsChosen(2, 1 + Alpha, x))

\* L7, L11: a leader proposes in a slot that a member, whose promise it needs, had reported as decided.
NeverRenewed ==
    <<2, 1 + Alpha, x>> \in proposed => \A m \in PromisesOf(2) : m.from = n1 => IsUndecided(m, 1 + Alpha)

-----------------------------------------------------------------------------
(* Mutants. *)

\* R10: a leader ignores a known configuration that begins beyond its window.
LastInWindow(n) == EpochAt(memory[n].changes, chosen[n] + Alpha)

\* R3: a leader that learns a change keeps all slots open.
NotClosed(n, from) == role[n].last

\* R1: a new process relies on the recorded changes, although its prefix may hold a newer one.
NotReplayed(durable) == durable.changes

=============================================================================
