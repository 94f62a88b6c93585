//! Rules broken on purpose, one at a time: they prove that the checkers notice, and show the purpose of each rule.
//!
//! Every rule of the protocol has at least one line that keeps it, and a [`Mutant`] that switches off that line. Where
//! it does, the code asks `mutated(…)`. With the feature `mutants`, which is for tests, the answer depends on the mutant that this
//! thread chose with `set`; without it the answer is a constant `false`, and nothing of this is left in a
//! build. [`MUTABLE`](crate::MUTABLE) says which it is, and the node does not compile unless it is the latter.
//!
//! The expected harm of each mutant, and the messages that show it, are in `docs/paxos-made-wrong.md`.

/// Declares mutants, with name and the rule that is broken, and the switch that makes this thread wrong. `storage` has some, too.
#[doc(hidden)]
#[macro_export]
macro_rules! mutants {
    ($all:ident: $($(#[$meta:meta])* $mutant:ident = $name:literal, $rule:literal;)+) => {
        /// A way to be wrong.
        #[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
        pub enum $all {
            $($(#[$meta])* $mutant,)+
        }

        impl $all {
            /// All of them.
            pub const ALL: &'static [$all] = &[$($all::$mutant),+];

            /// Its name, for people and command lines.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($all::$mutant => $name,)+ }
            }

            /// The rule that it breaks.
            #[must_use]
            pub const fn rule(self) -> &'static str {
                match self { $($all::$mutant => $rule,)+ }
            }
        }

        #[cfg(any(test, feature = "mutants"))]
        mod switch {
            use core::cell::Cell;

            use super::$all;

            std::thread_local! {
                static NOW: Cell<Option<$all>> = const { Cell::new(None) };
                static HITS: Cell<u64> = const { Cell::new(0) };
            }

            /// Makes everything on this thread wrong in this way, or right again.
            pub fn set(mutant: Option<$all>) {
                NOW.set(mutant);
                HITS.set(0);
            }

            /// How often something on this thread has gone the wrong way since [`set`]: a mutant that survives without
            /// having been asked shows nothing.
            #[must_use]
            pub fn hits() -> u64 {
                HITS.get()
            }

            /// Whether this rule is broken now. To be asked where it makes a difference, and only there.
            pub(crate) fn mutated(mutant: $all) -> bool {
                let yes = NOW.get() == Some(mutant);
                HITS.set(HITS.get() + u64::from(yes));
                yes
            }
        }

        #[cfg(any(test, feature = "mutants"))]
        pub(crate) use switch::mutated;
        #[cfg(any(test, feature = "mutants"))]
        pub use switch::{hits, set};

        /// Whether this rule is broken: never, in this build.
        #[cfg(not(any(test, feature = "mutants")))]
        pub(crate) const fn mutated(_: $all) -> bool {
            false
        }
    };
}

/// The effect of a mutant, in addition or instead; with `if`, only where it makes a difference.
macro_rules! wrong {
    ($mutant:ident if $when:expr => $($harm:tt)+) => {
        if $when && $crate::mutant::mutated($crate::mutant::Mutant::$mutant) {
            $($harm)+;
        }
    };
    ($mutant:ident => $($harm:tt)+) => {
        if $crate::mutant::mutated($crate::mutant::Mutant::$mutant) {
            $($harm)+;
        }
    };
}
pub(crate) use wrong;

mutants! {
    Mutant:
    /// A `Prepare` below the promise is granted, and lowers it.
    PromiseLowered = "promise-lowered", "A1";
    /// Two ballots of one round count as the same, as if ballots did not contain their leader.
    RoundsOnly = "rounds-only", "A1";
    /// A promise reports no votes.
    VotesUnreported = "votes-unreported", "A1";
    /// A promise reports the vote in the highest slot only.
    OnlyLastReported = "only-last-reported", "A1";
    /// A value learned above a gap is reported as if it had been voted for in the lowest ballot.
    LearnedOutranked = "learned-outranked", "A1";
    /// An `Accept` in the very ballot that was promised is refused.
    AcceptStrict = "accept-strict", "A2";
    /// An `Accept` below the promise is voted for.
    AcceptUnchecked = "accept-unchecked", "A2";
    /// An `Accept` is compared with the vote in its slot, not with the promise.
    VoteCompared = "vote-compared", "A2";
    /// A vote does not raise the promise, so a lower ballot may overwrite it.
    VoteUnpromised = "vote-unpromised", "A2";
    /// A vote does not raise the promise, but no lower ballot may overwrite it.
    VoteKept = "vote-kept", "A2";
    /// A promise leaves before it is durable.
    PromiseBeforeWrite = "promise-before-write", "A3";
    /// An `Accepted` leaves before the vote is durable.
    VoteBeforeWrite = "vote-before-write", "A3";
    /// An answer that changes nothing overtakes the writes that it rests on.
    AnswerOvertakes = "answer-overtakes", "A3";
    /// A leader counts its own vote before it is durable.
    OwnVoteEarly = "own-vote-early", "A3";
    /// Members are told apart by their node id alone, whichever life of its disk it is.
    EarlierLivesCounted = "earlier-lives-counted", "A8";
    /// An `Accept` in the chosen prefix is voted for.
    ChosenOverwritten = "chosen-overwritten", "A9";
    /// An `Accept` for another value than the one learned is answered as if it had been voted for.
    LearnedContradicted = "learned-contradicted", "A9";
    /// A node that is told that its disk held more once goes on.
    MemoryIgnored = "memory-ignored", "A10";
    /// A process votes before a peer has said what it remembers of its disk.
    UntoldVotes = "untold-votes", "A10";
    /// The extent that others remember is compared with the disk's present content, not with its content at the start.
    JudgedLate = "judged-late", "A10";
    /// A restarted node stands under the ballot that it finds on its disk.
    BallotReused = "ballot-reused", "L1";
    /// A `Prepare` leaves before the candidate's own promise is durable.
    PrepareBeforeWrite = "prepare-before-write", "L1";
    /// A candidate asks only about the slots in which it holds nothing.
    PreparedFromLast = "prepared-from-last", "L2";
    /// The votes of members that were asked for a new configuration replace those reported before, whatever their ballots.
    LatecomerBelieved = "latecomer-believed", "L3 iii";
    /// A leader does not keep to the window.
    WindowIgnored = "window-ignored", "L3 i";
    /// A candidate leads without waiting for a phase-1 quorum.
    PhaseOneSkipped = "phase-1-skipped", "L3 ii";
    /// A phase-1 quorum is judged by the rule for phase 2.
    PhaseTwoTwice = "phase-2-twice", "L3 ii";
    /// A promise that arrives twice counts as two.
    PromiseCountedTwice = "promise-counted-twice", "L3 ii";
    /// A promise of an older candidacy counts for this one.
    OldPromiseCounted = "old-promise-counted", "L3 ii";
    /// A candidate takes the last vote that it hears of, whatever its ballot.
    AdoptAny = "adopt-any", "L3 iii";
    /// A candidate takes the first vote that it hears of.
    AdoptFirst = "adopt-first", "L3 iii";
    /// A candidate takes the vote of the lowest ballot.
    AdoptLowest = "adopt-lowest", "L3 iii";
    /// A candidate ignores the votes that are reported to it.
    AdoptNone = "adopt-none", "L3 iii";
    /// A candidate believes in a vote only when a second acceptor reports one for the slot.
    AdoptConfirmed = "adopt-confirmed", "L3 iii";
    /// A candidate takes of each promise only the votes of its highest ballot.
    AdoptByAcceptor = "adopt-by-acceptor", "L3 iii";
    /// A new leader begins above all reported votes and leaves what is below as it is.
    HolesLeft = "holes-left", "L3 iii";
    /// A slot for which no vote was reported is filled with a command, not with a no-op.
    HoleFilled = "hole-filled", "L3 iii";
    /// A leader that sends an `Accept` again sends another value.
    TwoValues = "two-values", "L4";
    /// A leader counts `Accepted`s, not the members that sent them.
    DuplicatesCounted = "duplicates-counted", "L5";
    /// A leader takes a slot for chosen at the first vote.
    ChosenByOne = "chosen-by-one", "L5";
    /// An `Accepted` of an older ballot counts for this one.
    BallotsSummed = "ballots-summed", "L5";
    /// The chosen prefix reaches to the last chosen slot, over gaps.
    PrefixOverGaps = "prefix-over-gaps", "L5";
    /// No node gives way to a higher ballot that it is asked to promise or hears of.
    HigherBallotIgnored = "higher-ballot-ignored", "L6";
    /// A rejection is not heeded.
    RejectIgnored = "reject-ignored", "L6";
    /// A leader that learns another value than its own goes on.
    OvertakenUnnoticed = "overtaken-unnoticed", "L6";
    /// A candidate leads before it has learned what is decided.
    DecidedIgnored = "decided-ignored", "L7";
    /// A leader goes on while its state machine is far behind.
    MachineOutrun = "machine-outrun", "L8";
    /// An `Accept` goes to one phase-2 quorum first, and to others when that does not answer.
    Thrifty = "thrifty", "L8";
    /// The first page of a promise passes for the whole.
    PartialPromise = "partial-promise", "L9";
    /// A promise does not say up to where slots are chosen or trimmed.
    PrefixUnreported = "prefix-unreported", "L10";
    /// A follower takes its vote for the chosen value, whatever ballot it was given in.
    AnyVoteBlessed = "any-vote-blessed", "C1";
    /// A peer that fetches is served votes as well as chosen values.
    VotesServed = "votes-served", "C1";
    /// A follower passes over a slot whose value it lacks.
    HoleSkipped = "hole-skipped", "C2";
    /// Entries are applied before this node's own copy is durable.
    AppliedBeforeDurable = "applied-before-durable", "C2";
    /// A node adds up the votes of different ballots that it hears of.
    VotesMixed = "votes-mixed", "C5";
    /// A node counts votes for a slot of a retired configuration by the configuration after it.
    RetiredCounted = "retired-counted", "C5";
    /// A leader answers reads without what others may know as chosen.
    WitnessForgotten = "witness-forgotten", "D2";
    /// A peer that fetches trimmed slots gets no answer.
    TrimmedUntold = "trimmed-untold", "C3";
    /// No node asks for a snapshot.
    NoSnapshot = "no-snapshot", "C3";
    /// A journal is trimmed behind its own state machine alone.
    TrimmedAlone = "trimmed-alone", "C4";
    /// A journal is trimmed behind what is applied, durable or not.
    TrimmedUnflushed = "trimmed-unflushed", "C4";
    /// A node that misses its leader stands without asking whether others do.
    CanvassSkipped = "canvass-skipped", "E1";
    /// A node that hears a working leader grants a canvass.
    CanvassGranted = "canvass-granted", "E1";
    /// A candidate that is refused stands again at once, without a random delay.
    NoBackOff = "no-back-off", "E2";
    /// A canvass and its answers do not carry the chosen prefix.
    CanvassUntold = "canvass-untold", "E1";
    /// A leader that hears no phase-2 quorum does not notice.
    AilingUnnoticed = "ailing-unnoticed", "E3";
    /// A follower waits for a leader that says it hears no phase-2 quorum.
    AilingFollowed = "ailing-followed", "E3";
    /// A node without room on its disk goes on as if it had some.
    SpaceIgnored = "space-ignored", "E5";
    /// A node takes more and more values, however much its disk has yet to write.
    BacklogIgnored = "backlog-ignored", "E6";
    /// A leader proposes more, however many values wait in its memory for a lower slot.
    WaitingUnbounded = "waiting-unbounded", "E6";
    /// A node takes more and more commands, however long they wait already.
    OverloadTaken = "overload-taken", "E7";
    /// One command that is stuck counts as overload, however quickly others get done.
    StuckCounted = "stuck-counted", "E7";
    /// A node does not heed that something may have been lost.
    BreakIgnored = "break-ignored", "N1";
    /// A leader does not see that a member has passed over a slot.
    PassedOverForgotten = "passed-over-forgotten", "N2";
    /// A leader waits for ever for members that say nothing.
    SilenceEndured = "silence-endured", "N3";
    /// A leader takes no `Forward` that a later one has overtaken.
    OvertakenForgotten = "overtaken-forgotten", "N4";
    /// A follower fetches what is on its way to it.
    FetchedInFlight = "fetched-in-flight", "N5";
    /// A leader goes on to send through a relay whatever becomes of it.
    RelayTrusted = "relay-trusted", "N7";
    /// A leader sends copies to far regions through the nearest one although it needs their votes.
    VotesDetoured = "votes-detoured", "N8";
    /// A node votes for a proposal although it no longer has all bytes of its own commands in it.
    PayloadsGuessed = "payloads-guessed", "N9";
    /// A configuration is in force from the slot on that follows the one it was chosen in.
    InForceAtOnce = "in-force-at-once", "R1";
    /// An acceptor that votes for a change takes it for made.
    InForceWhenVoted = "in-force-when-voted", "R1";
    /// A change is made while another one is pending.
    PendingIgnored = "pending-ignored", "R2";
    /// A node that knows of an old configuration not retired yet takes the next change for void.
    ChangeJudgedLocally = "change-judged-locally", "R2";
    /// A leader proposes in the slots of a new configuration without asking its members for its ballot.
    NewcomersUnasked = "newcomers-unasked", "R3";
    /// A leader waits for promises of a new configuration's members and does not ask for them.
    NewcomersLeftAlone = "newcomers-left-alone", "R3";
    /// A leader does not fill the window before a new configuration.
    WindowUnfilled = "window-unfilled", "R4";
    /// A learner counts in quorums like a voter.
    LearnerCounted = "learner-counted", "R5";
    /// A change is proposed although too few members have caught up.
    BehindAccepted = "behind-accepted", "R5";
    /// An old configuration is retired as soon as the new one is chosen.
    RetiredWhenChosen = "retired-when-chosen", "R6";
    /// An old configuration is retired when a phase-2 quorum of the new one knows all its slots, kept on disks or not.
    RetiredUnkept = "retired-unkept", "R6";
    /// A change is proposed though the loss of one disk or one zone may then lose what was acknowledged.
    FrailAccepted = "frail-accepted", "R7";
    /// A leader that is no voter of the configuration in force leads on.
    LeftOutLeads = "left-out-leads", "R8";
    /// A member that has left is taken in again under its old identity.
    MemberReturns = "member-returns", "R9";
    /// The extent of a member that has left is forgotten, although its incarnation is ahead of the epoch.
    FormerForgotten = "former-forgotten", "R9";
    /// A leader serves reads without a round.
    ReadUnconfirmed = "read-unconfirmed", "D1";
    /// Reads are confirmed by a round that began before they arrived.
    RoundBeforeRead = "round-before-read", "D1";
    /// A round that a change of configuration overtook is confirmed for what was chosen when it began.
    RoundOutlived = "round-outlived", "D1";
    /// A round is confirmed by a majority of heads, whatever the quorum system.
    HeadsCounted = "heads-counted", "D1";
    /// An acceptor that has promised a higher ballot answers heartbeats as before.
    HeartbeatAlwaysAnswered = "heartbeat-always-answered", "D1";
    /// A new leader confirms reads up to its own chosen prefix, not to its horizon.
    HorizonIgnored = "horizon-ignored", "D2";
    /// A leader calls states fresh before it knows how far an earlier leader may have gone.
    HorizonClaimed = "horizon-claimed", "D2";
    /// A leader counts its lease from when the answer arrives.
    LeaseFromReceipt = "lease-from-receipt", "D3";
    /// A lease holds if a majority of heads granted it, whatever the quorum system.
    LeaseByHeads = "lease-by-heads", "D3";
    /// An acceptor that has granted a lease promises a higher ballot all the same.
    GrantIgnored = "grant-ignored", "D3";
    /// An acceptor votes in a higher ballot while a lease runs that it has granted.
    GrantOutvoted = "grant-outvoted", "D3";
    /// A lease that is granted to a new leader takes the place of one that still runs.
    GrantReplaced = "grant-replaced", "D3";
    /// A holder counts its lease as if all clocks ran alike.
    DriftIgnored = "drift-ignored", "D3";
    /// A lease holds if it is granted by a quorum of the configuration of the next slot.
    LeaseOfOldConfiguration = "lease-of-old-configuration", "D3";
    /// A lease rests on grants whatever clock they are counted by.
    WrongClockTrusted = "wrong-clock-trusted", "D8";
    /// A wrong clock is trusted again under a new leader, or in a new process.
    WrongClockForgotten = "wrong-clock-forgotten", "D8";
    /// A read lease counts from its arrival.
    ReadLeaseFromArrival = "read-lease-from-arrival", "D10";
    /// A read lease allows for no difference of clocks.
    ReadDriftIgnored = "read-drift-ignored", "D10";
    /// The chosen prefix is lent, and not the last proposed slot.
    ReadLeaseOfChosen = "read-lease-of-chosen", "D10";
    /// A chosen slot shows although a read lease misses it.
    LentShown = "lent-shown", "D11";
    /// A read lease ends later than its leader's lease.
    ReadLeaseOutlasts = "read-lease-outlasts", "D12";
    /// A lender's own acceptor promises at once.
    LenderUnbound = "lender-unbound", "D12";
    /// A restarted node waits only for the leases of its settings.
    LendingForgotten = "lending-forgotten", "D12";
    /// A restarted node waits for the lease of its settings, although the implicit one was longer.
    ImplicitLeaseForgotten = "implicit-lease-forgotten", "D12";
    /// Reads are lent before the horizon is known.
    ReadsLentEarly = "reads-lent-early", "D13";
    /// A leader hands over while read leases run.
    HandedOverLending = "handed-over-lending", "D13";
    /// The configuration changes while read leases run.
    ChangedLending = "changed-lending", "D13";
    /// A read does not wait for the slot of its read lease.
    BorrowedUnapplied = "borrowed-unapplied", "D14";
    /// A process takes the read lease of an earlier one.
    ReadLeaseInherited = "read-lease-inherited", "D14";
    /// A read lease that has ended before it arrives serves the reads that wait.
    LateLeaseServes = "late-lease-serves", "D14";
    /// A slot is lent again that the chosen prefix has passed.
    LevelOutlived = "level-outlived", "D15";
    /// A lender that leads no more learns from the votes for its own ballot.
    OwnVotesHeard = "own-votes-heard", "C5";
    /// Witnesses are named while read leases run.
    WitnessWhileLending = "witness-while-lending", "C5";
    /// A `Commit` for which reads wait goes through another region.
    CommitDetoured = "commit-detoured", "N8";
    /// A restarted acceptor promises at once.
    GrantForgotten = "grant-forgotten", "D4";
    /// A leader that hands over reads on under the leases that its successor may pass over.
    LeaseKept = "lease-kept", "E4";
    /// A leader that has once given its leases back is passed over for ever.
    ReleaseForEver = "release-for-ever", "E4";
    /// A follower serves a read at once when the leader answers.
    PrefixNotAwaited = "prefix-not-awaited", "D6";
    /// A read is served when its prefix is chosen, not when it is applied.
    ReadBeforeApplied = "read-before-applied", "D6";
    /// A node takes its state for as new as the heartbeat's arrival.
    FreshFromArrival = "fresh-from-arrival", "D6";
    /// A leader's node answers for leases without a round that says that it still leads.
    AnswerUnconfirmed = "answer-unconfirmed", "K2";
    /// A new leader keeps the time before its term is in the log.
    TermUnlogged = "term-unlogged", "K3";
    /// A new leader gives leases what is left since they were granted, not their full time.
    RestArmed = "rest-armed", "K3";
    /// Leases end because an earlier leader says so.
    OldTermHeeded = "old-term-heeded", "K4";
    /// A lease whose end is proposed is renewed.
    EndingRenewed = "ending-renewed", "K5";
    /// A `Forward` that arrives twice is taken twice.
    ForwardTakenTwice = "forward-taken-twice", "X2";
    /// A `Forward` that arrives twice is refused the second time.
    RepeatRefused = "repeat-refused", "X2";
    /// A restarted node refuses what was forwarded to its earlier process.
    EarlierProcessRefuses = "earlier-process-refuses", "X2";
    /// A command whose time is over when it is taken is done all the same.
    LateTaken = "late-taken", "X3";
    /// Commands in doubt after a change of leader are refused.
    DoubtRefused = "doubt-refused", "X2";
    /// A command that is tried again because it was in doubt is refused like one that never was.
    DoubtForgotten = "doubt-forgotten", "X2";
}
