------------------------------- MODULE Recovery -------------------------------
(***************************************************************************)
(* Recovery of one log from a lost quorum: rules R11 to R16.               *)
(*                                                                         *)
(* The old generation is Paxos with durable votes and one possible change. *)
(* Its lost nodes never stop, and reach every survivor that listens.       *)
(* Attempts run concurrently, and each may end after any step.  A          *)
(* recovered generation commits at most one write, in a single step.       *)
(* RecoveryMutants.tla breaks the operators that cite a rule.              *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS
    Node,           \* positive integers; all may vote in the old generation
    Ballots,        \* the number of ballots ...
    Slots,          \* ... and of slots in the old generation
    Alpha,          \* the window
    First,          \* the initial configuration: its quorums q1 and q2
    Changes,        \* the configurations that leaders may propose: none or one
    Survivors,      \* a sequence: the survivors of each attempt
    Crashes         \* how often a survivor may lose its seal, by a restart or a timeout

VARIABLES
    promised,       \* of each node, the highest ballot that it has promised or voted in
    cast,           \* every vote of the old generation
    history,        \* its chosen prefix, any of which may be acknowledged (C2)
    log,            \* of each survivor, the chosen prefix in its journal
    seal,           \* of each survivor, the attempt that has stopped its core, or 0; volatile
    record,         \* of each survivor, its durable record
    reports,        \* of each attempt, the survivors' responses to the seal, until it has a plan
    plan,           \* of each attempt, the log to install and the record to store
    progress,       \* of each attempt and survivor, the last round that it has completed
    written,        \* the attempts whose generation has acknowledged a write
    crashes

old == <<promised, cast, history>>
vars == <<old, log, seal, record, reports, plan, progress, written, crashes>>

Attempt == DOMAIN Survivors
Survivor == UNION {Survivors[a] : a \in Attempt}
Sealed == 1
Fenced == 2
Installed == 3

Max(numbers) == CHOOSE m \in numbers : \A k \in numbers : k <= m
Highest(set, rank(_)) == CHOOSE x \in set : \A y \in set : rank(y) <= rank(x)
IsPrefix(a, b) == Len(a) <= Len(b) /\ \A s \in DOMAIN a : a[s] = b[s]
Majorities(nodes) == {q \in SUBSET nodes : Cardinality(q) = Cardinality(nodes) \div 2 + 1}
Majority(nodes) == [q1 |-> Majorities(nodes), q2 |-> Majorities(nodes)]

Command(b) == [command |-> b]
Change(c) == [change |-> c]
Recovered(a) == [recovered |-> a]
NewWrite(a) == [write |-> a]
Noops(count) == [s \in 1 .. count |-> [noop |-> 0]]

NoRecord == [generation |-> <<>>, loss |-> FALSE, installing |-> FALSE]
NoPlan == [log |-> <<>>, kept |-> 0, record |-> NoRecord]
Id(r) == IF r = NoRecord THEN 0 ELSE r.generation[Len(r.generation)]

\* R1: the configuration of slot s, given the entries up to s - Alpha at least.
ChangeSlots(entries) == {s \in DOMAIN entries : "change" \in DOMAIN entries[s]}
ConfigurationOf(entries, s) ==
    LET inForce == {t \in ChangeSlots(entries) : t + Alpha <= s}
    IN  IF inForce = {} THEN First ELSE entries[Max(inForce)].change

-----------------------------------------------------------------------------
(* The rules. *)

\* R11: a write may be lost if the other nodes can choose in an open slot, up to and including the first empty one.
JudgedSlots(prefix, kept) == Len(prefix) + 1 .. Len(kept) + 1
JudgedQuorums(kept, s) == ConfigurationOf(kept, s).q2
MayLose(a, prefix, kept) == \E s \in JudgedSlots(prefix, kept) : \E q \in JudgedQuorums(kept, s) : q \cap Survivors[a] = {}

\* R12: the votes with the highest ballots, up to the first empty slot.
Adopted(votes) == Highest(votes, LAMBDA v : v.ballot).value
RECURSIVE Merge(_, _)
Merge(entries, votes) ==
    LET next == {v \in votes : v.slot = Len(entries) + 1}
    IN  IF next = {} THEN entries ELSE Merge(Append(entries, Adopted(next)), votes)

\* R12: no-ops replace all later votes, and bring a pending change into force.
ChangeSlot(kept, votes) == Max({Len(kept) + 2} \cup {v.slot + 1 : v \in votes} \cup {s + Alpha : s \in ChangeSlots(kept)})
Continued(a, kept, votes) ==
    Append(kept, Recovered(a)) \o Noops(ChangeSlot(kept, votes) - Len(kept) - 2)
        \o <<Change(Majority(Survivors[a]))>> \o Noops(Alpha - 1)

\* R13: a core has stopped before it is reported, and an attempt goes on only where it has held the seal ever since.
Runs(n) == seal[n] = 0 /\ ~record[n].installing
Holds(a, n) == seal[n] = a

\* R14: a node with a record ignores the old generation.
HearsOld(n) == record[n] = NoRecord

\* R14: the lowest survivor stores the record first, and thereby decides between concurrent attempts.
MayFence(a, n) == LET lowest == Highest(Survivors[a], LAMBDA m : -m) IN n = lowest \/ progress[a][lowest] >= Fenced

\* R15: an attempt builds on whatever an earlier one has installed, and inherits its possible loss.
Base(logs) == Highest(logs, Len)
InheritedLoss(latest) == latest.loss

\* R16: a round begins when all survivors have completed the previous one.
AllHave(a, round) == \A n \in Survivors[a] : progress[a][n] >= round
MayInstall(a) == AllHave(a, Fenced)
MayRelease(a) == AllHave(a, Installed)

\* The plan for the reports of all survivors, unless they belong to different generations.
PlanFrom(a, all) ==
    LET latest == Highest({r.record : r \in all}, LAMBDA r : Len(r.generation))
        isAwaited(r) == IsPrefix(r.record.generation, latest.generation) /\ r.node \in Survivors[Id(latest)]
        prefix == Base({r.log : r \in all})
        votes == UNION {r.votes : r \in all}
        kept == Merge(prefix, votes)
        loss == MayLose(a, prefix, kept) \/ InheritedLoss(latest)
    IN  IF latest = NoRecord \/ \A r \in all : isAwaited(r)
        THEN [log |-> Continued(a, kept, votes), kept |-> Len(kept),
              record |-> [generation |-> Append(latest.generation, a), loss |-> loss, installing |-> TRUE]]
        ELSE NoPlan

-----------------------------------------------------------------------------
(* The old generation. *)

TakesPart(n) == n \in Survivor => Runs(n) /\ HearsOld(n)

\* L5, C2
RECURSIVE ChosenPrefix(_, _)
ChosenPrefix(entries, votes) ==
    LET s == Len(entries) + 1
        isChosen(v) == \E q \in ConfigurationOf(entries, s).q2 : \A n \in q : [v EXCEPT !.node = n] \in votes
        chosen == {v.value : v \in {k \in votes : k.slot = s /\ isChosen(k)}}
    IN  IF chosen = {} THEN entries ELSE ChosenPrefix(Append(entries, CHOOSE v \in chosen : TRUE), votes)

\* L3
Proposable(b, s, q) ==
    LET votes == {v \in cast : v.node \in q /\ v.slot = s /\ v.ballot < b}
    IN  IF votes = {} THEN {Command(b)} \cup {Change(c) : c \in Changes} ELSE {Highest(votes, LAMBDA v : v.ballot).value}

\* A2, A9. Promises and a proposal take effect with the first vote for it. Any node's promise counts, since it may predate a seal.
Vote(n, b, s) ==
    LET others == {v \in cast : v.ballot = b /\ v.slot = s}
        accept(value, promisers) ==
            /\ n \in Survivor /\ s \in DOMAIN log[n] => log[n][s] = value
            /\ cast' = cast \cup {[node |-> n, ballot |-> b, slot |-> s, value |-> value]}
            /\ promised' = [m \in Node |-> IF m \in promisers /\ promised[m] < b THEN b ELSE promised[m]]
    IN  /\ TakesPart(n) /\ b >= promised[n] /\ s <= Len(history) + Alpha
        /\ \A v \in others : v.node # n
        /\ IF others = {}
           THEN \E q \in ConfigurationOf(history, s).q1 : \E value \in Proposable(b, s, q) : accept(value, q \cup {n})
           ELSE \E value \in {v.value : v \in others} : accept(value, {n})
        /\ history' = ChosenPrefix(history, cast')
        /\ UNCHANGED <<log, seal, record, reports, plan, progress, written, crashes>>

Learn(n) ==
    /\ TakesPart(n) /\ Len(log[n]) < Len(history)
    /\ log' = [log EXCEPT ![n] = Append(@, history[Len(@) + 1])]
    /\ UNCHANGED <<old, seal, record, reports, plan, progress, written, crashes>>

-----------------------------------------------------------------------------
(* The procedure. *)

Completes(a, n, round) == progress[a][n] = round - 1 /\ progress' = [progress EXCEPT ![a][n] = round]

Seal(a, n) ==
    LET votes == {v \in cast : v.node = n /\ v.slot > Len(log[n])}
        all == reports[a] \cup {[node |-> n, log |-> log[n], votes |-> votes, record |-> record[n]]}
    IN  /\ Completes(a, n, Sealed)
        /\ seal' = [seal EXCEPT ![n] = a]
        /\ IF {r.node : r \in all} = Survivors[a]
           THEN plan' = [plan EXCEPT ![a] = PlanFrom(a, all)] /\ reports' = [reports EXCEPT ![a] = {}]
           ELSE plan' = plan /\ reports' = [reports EXCEPT ![a] = all]
        /\ UNCHANGED <<old, log, record, written, crashes>>

Fence(a, n) ==
    /\ Completes(a, n, Fenced) /\ plan[a] # NoPlan /\ Holds(a, n) /\ MayFence(a, n)
    /\ IsPrefix(record[n].generation, plan[a].record.generation)
    /\ record' = [record EXCEPT ![n] = plan[a].record]
    /\ UNCHANGED <<old, log, seal, reports, plan, written, crashes>>

\* The kept entries are written one by one, and the new ones together.
Install(a, n) ==
    /\ progress[a][n] = Fenced /\ Holds(a, n) /\ Id(record[n]) = a /\ MayInstall(a)
    /\ IF Len(log[n]) < plan[a].kept
       THEN log' = [log EXCEPT ![n] = SubSeq(plan[a].log, 1, Len(@) + 1)] /\ UNCHANGED progress
       ELSE log' = [log EXCEPT ![n] = plan[a].log] /\ Completes(a, n, Installed)
    /\ UNCHANGED <<old, seal, record, reports, plan, written, crashes>>

Release(a, n) ==
    /\ record[n].installing /\ Id(record[n]) = a /\ MayRelease(a)
    /\ record' = [record EXCEPT ![n].installing = FALSE]
    /\ seal' = [seal EXCEPT ![n] = IF @ = a THEN 0 ELSE @]
    /\ UNCHANGED <<old, log, reports, plan, progress, written, crashes>>

Crash(n) ==
    /\ crashes < Crashes /\ seal[n] # 0
    /\ crashes' = crashes + 1
    /\ seal' = [seal EXCEPT ![n] = 0]
    /\ UNCHANGED <<old, log, record, reports, plan, progress, written>>

WithWrite(a) == Append(plan[a].log, NewWrite(a))

Write(a) ==
    /\ a \notin written /\ plan[a] # NoPlan
    /\ \E q \in Majorities(Survivors[a]) :
        /\ \A n \in q : Runs(n) /\ Id(record[n]) = a /\ log[n] = plan[a].log
        /\ log' = [n \in Survivor |-> IF n \in q THEN WithWrite(a) ELSE log[n]]
    /\ written' = written \cup {a}
    /\ UNCHANGED <<old, seal, record, reports, plan, progress, crashes>>

\* No ballot is below 1, so a promise for it changes nothing.
Init ==
    /\ promised = [n \in Node |-> 1] /\ cast = {} /\ history = <<>>
    /\ log = [n \in Survivor |-> <<>>] /\ seal = [n \in Survivor |-> 0] /\ record = [n \in Survivor |-> NoRecord]
    /\ reports = [a \in Attempt |-> {}] /\ plan = [a \in Attempt |-> NoPlan]
    /\ progress = [a \in Attempt |-> [n \in Survivors[a] |-> 0]]
    /\ written = {} /\ crashes = 0

Next ==
    \/ \E n \in Node, b \in 1 .. Ballots, s \in 1 .. Slots : Vote(n, b, s)
    \/ \E n \in Survivor : Learn(n) \/ Crash(n)
    \/ \E a \in Attempt : Write(a) \/ \E n \in Survivors[a] : Seal(a, n) \/ Fence(a, n) \/ Install(a, n) \/ Release(a, n)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
(* What must hold. *)

Released == {n \in Survivor : record[n] # NoRecord /\ ~record[n].installing}

\* A plan that may be installed without a warning has every write that an earlier or rival generation acknowledges, now or later.
NothingLost ==
    \A a \in {k \in Attempt : AllHave(k, Fenced) /\ ~plan[k].record.loss} :
        /\ IsPrefix(history, plan[a].log)
        /\ \A w \in written : IsPrefix(plan[a].record.generation, plan[w].record.generation) \/ IsPrefix(WithWrite(w), plan[a].log)

\* Whatever the verdict, the running nodes of a generation share one log, in whose open slots they have no old vote.
OneLog ==
    \A n \in Released :
        LET a == Id(record[n])
        IN  IsPrefix(log[n], WithWrite(a)) /\ \A v \in cast : v.node = n => v.slot <= Len(plan[a].log)

\* The records of an attempt's survivors never conflict, so the command can be repeated.
Repeatable ==
    \A m, n \in Survivor : IsPrefix(record[m].generation, record[n].generation) \/ IsPrefix(record[n].generation, record[m].generation)

\* Whatever the verdict, no survivor loses an entry that it may have applied.
AppliedStays == [][\A n \in Survivor : IsPrefix(log[n], log'[n])]_log

-----------------------------------------------------------------------------
(* False claims, which TLC must refute (reach/recovery-*.cfg). *)

\* The lost side completes a write after the survivors have resumed, and the recovery has kept it.
NeverChosenLate == [][~(history' # history /\ \E a \in written : ~plan[a].record.loss)]_history
NeverLost == \A a \in written : IsPrefix(history, plan[a].log)
NeverKeepsPendingChange == \A a \in written : plan[a].record.loss \/ plan[a].kept \notin ChangeSlots(plan[a].log)
NeverResumed == ~(2 \in written /\ ~AllHave(1, Installed) /\ plan[2].log[1] = Recovered(1))

=============================================================================
