-------------------------------- MODULE Reads --------------------------------
(***************************************************************************)
(* Linearizable reads, witnesses and one change of the configuration       *)
(* (D1, D2, C5, C8, R3, R10).                                              *)
(*                                                                         *)
(* A leader has the fields of LeaderState in leader.rs.  It is not tied to *)
(* a node, and never hears of a higher ballot.  Promises and votes are     *)
(* durable at once.  Followers and witnesses share one variable, `log`:    *)
(* what one node knows to be chosen may be acknowledged to a client at     *)
(* once, and fetched by any other node later.                              *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Node,
    Ballot,         \* positive integers
    Slot,           \* 1 .. the last one
    ChangeSlot,     \* the slot in which any leader may propose the change from epoch 1 to epoch 2
    Quorum1(_),     \* of an epoch, the sets of nodes that suffice for phase 1 ...
    Quorum2(_),     \* ... and for phase 2
    Alpha           \* the window

VARIABLES
    promised,       \* of each node, its promise
    leader,         \* of each ballot, the state of its leader
    proposed,       \* the proposals: ballot, slot, value
    cast,           \* the votes: pairs of a node and a proposal
    log,            \* the longest chosen prefix that any node knows
    stale           \* at most one open round whose prefix misses an acknowledged write

vars == <<promised, leader, proposed, cast, log, stale>>

\* A command or no-op is represented by the ballot that proposed it first.
Change == 0
Max(numbers) == CHOOSE a \in numbers : \A b \in numbers : b <= a
Leaders == {b \in Ballot : leader[b] # <<>>}

\* R1: the newest epoch in a prefix of `values`, and the epoch of slot s for a node that knows the epochs up to `newest`.
NewestIn(values, prefix) == IF prefix >= ChangeSlot /\ values[ChangeSlot] = Change THEN 2 ELSE 1
EpochAt(newest, s) == IF s >= ChangeSlot + Alpha THEN newest ELSE 1
CurrentEpoch(l) == EpochAt(l.newest, l.chosen + 1)

\* L5. A slot has proposals only once `log` determines its epoch (L3 i).
QuorumsOf(p) == Quorum2(EpochAt(NewestIn(log, Len(log)), p.slot))
IsChosen(p) == \E q \in QuorumsOf(p) : \A n \in q : <<n, p>> \in cast

-----------------------------------------------------------------------------
(* The rules. *)

\* C8: a change has no witnesses.
MayHaveWitnesses(v) == v # Change

\* D2: the prefix that a read must see.
ReadPrefix(l) == Max({l.chosen, l.horizon, l.witnessed})

\* D2, R3: reads wait until every known configuration is open, and until a recovered change is chosen.
AreAllOpen(l) == l.opened = l.newest
HasRecoveredChange(b) ==
    /\ ChangeSlot \in leader[b].chosen + 1 .. leader[b].horizon
    /\ \E p \in leader[b].recovered \cup {k \in proposed : k.ballot = b} : p.value = Change

\* D1: who acknowledges a round. Promises only grow, so an answer at the start of the round is the worst case.
Acknowledging(b) == {n \in Node : promised[n] <= b}

\* D1, R10: a round needs a phase-2 quorum of every known configuration from the first open slot on.
Confirming(l) == CurrentEpoch(l) .. l.newest

\* D1: a round does not count if a change took effect during it.
IsOutlived(round) == round.epoch < CurrentEpoch(leader[round.ballot])

-----------------------------------------------------------------------------
(* The log. *)

\* L3 ii, L3 iii, R3: a phase-1 quorum of epoch e promises, and the leader adopts the highest votes. A node with a higher
\* promise may have answered earlier, because its votes below b have not changed since.
Prepare(b, l, e) ==
    \E q \in Quorum1(e) :
        LET votes == l.recovered \cup {p \in proposed : p.ballot < b /\ p.slot >= l.next /\ \E n \in q : <<n, p>> \in cast}
            highest == {p \in votes : \A k \in votes : k.slot = p.slot => k.ballot <= p.ballot}
            horizon == Max({l.horizon} \cup {s \in {p.slot : p \in votes} : EpochAt(l.newest, s) <= e})
        IN  /\ promised' = [n \in Node |-> IF n \in q THEN Max({promised[n], b}) ELSE promised[n]]
            /\ leader' = [leader EXCEPT ![b] = [l EXCEPT !.opened = e, !.recovered = highest, !.horizon = horizon]]
            /\ UNCHANGED <<proposed, cast, log, stale>>

\* A node with any prefix is elected. R10: it may know the new configuration without its change.
Elect(b) ==
    \E c \in 0 .. Len(log) : \E newest \in NewestIn(log, c) .. NewestIn(log, Len(log)) :
        LET l == [chosen |-> c, next |-> c + 1, newest |-> newest, opened |-> 0, recovered |-> {}, horizon |-> c, witnessed |-> c]
        IN  Prepare(b, l, CurrentEpoch(l))

Open(b) == leader[b].opened < leader[b].newest /\ Prepare(b, leader[b], leader[b].newest)

\* L3, C5: proposes, with or without witnesses.
Propose(b) ==
    LET l == leader[b]
        s == l.next
        bound == {p \in l.recovered : p.slot = s}
        values == IF bound # {} THEN {p.value : p \in bound} ELSE IF s = ChangeSlot /\ s > l.horizon THEN {b, Change} ELSE {b}
    IN  /\ s \in Slot /\ s <= l.chosen + Alpha /\ EpochAt(l.newest, s) <= l.opened
        /\ \E v \in values : \E witnessed \in IF MayHaveWitnesses(v) THEN {l.witnessed, s} ELSE {l.witnessed} :
            /\ proposed' = proposed \cup {[ballot |-> b, slot |-> s, value |-> v]}
            /\ leader' = [leader EXCEPT ![b].next = s + 1, ![b].recovered = @ \ bound, ![b].witnessed = witnessed]
        /\ UNCHANGED <<promised, cast, log, stale>>

\* A2
Vote(p) ==
    \E n \in UNION QuorumsOf(p) :
        /\ p.ballot >= promised[n] /\ <<n, p>> \notin cast
        /\ promised' = [promised EXCEPT ![n] = p.ballot]
        /\ cast' = cast \cup {<<n, p>>}
        /\ UNCHANGED <<leader, proposed, log, stale>>

\* A leader's prefix grows by one slot. The slots that it has passed no longer distinguish states.
Advance(b, values) ==
    LET s == leader[b].chosen + 1
    IN  /\ leader' = [leader EXCEPT ![b].chosen = s, ![b].next = Max({@, s + 1}), ![b].newest = Max({@, NewestIn(values, s)}),
                                    ![b].recovered = {p \in @ : p.slot > s},
                                    ![b].horizon = Max({@, s}), ![b].witnessed = Max({@, s})]
        /\ log' = values
        /\ UNCHANGED <<promised, proposed, cast, stale>>

\* L5: the leader is the first to count the votes.
Commit(p) == leader[p.ballot].chosen = Len(log) /\ Advance(p.ballot, Append(log, p.value))

\* C5: a witness is the first. Any proposal up to the leader's last one with witnesses may have had some.
Witness(p) ==
    /\ p.slot <= leader[p.ballot].witnessed /\ MayHaveWitnesses(p.value)
    /\ log' = Append(log, p.value)
    /\ UNCHANGED <<promised, leader, proposed, cast, stale>>

\* C1, L6: a leader learns a slot that another node knows. It would step down if it had proposed another value.
Learn(b) ==
    /\ leader[b].chosen < Len(log)
    /\ \A p \in proposed : p.ballot = b /\ p.slot = leader[b].chosen + 1 => p.value = log[p.slot]
    /\ Advance(b, log)

-----------------------------------------------------------------------------
(* Reads. *)

MayBeginRound(b) == AreAllOpen(leader[b]) /\ ~HasRecoveredChange(b)
NewRound(b) == [ballot |-> b, epoch |-> CurrentEpoch(leader[b]), acks |-> Acknowledging(b)]
IsConfirmed(round) ==
    ~IsOutlived(round) /\ \A e \in Confirming(leader[round.ballot]) : \E q \in Quorum2(e) : q \subseteq round.acks

\* A read arrives, and its round begins. Rounds affect nothing else, so only one is followed, and only if it is stale.
BeginStaleRound(b) ==
    /\ stale = {} /\ MayBeginRound(b) /\ ReadPrefix(leader[b]) < Len(log)
    /\ stale' = {NewRound(b)}
    /\ UNCHANGED <<promised, leader, proposed, cast, log>>

Init ==
    /\ promised = [n \in Node |-> 0]
    /\ leader = [b \in Ballot |-> <<>>]
    /\ proposed = {} /\ cast = {} /\ log = <<>> /\ stale = {}

Next ==
    \/ \E b \in Ballot \ Leaders : Elect(b)
    \/ \E b \in Leaders : Open(b) \/ Propose(b) \/ Learn(b) \/ BeginStaleRound(b)
    \/ \E p \in proposed : Vote(p) \/ (p.slot = Len(log) + 1 /\ IsChosen(p) /\ (Commit(p) \/ Witness(p)))

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
(* Invariants. *)

\* A confirmed read sees every slot that any node knew to be chosen when the read arrived.
NoStaleRead == \A round \in stale : ~IsConfirmed(round)

\* I1
Agreement == \A p, k \in proposed : p.slot = k.slot /\ p.value # k.value => ~(IsChosen(p) /\ IsChosen(k))

=============================================================================
