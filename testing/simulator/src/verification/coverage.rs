//! Counters for the events of a run: the injected faults by kind, and the coverage points that every long run must hit.
//! They show whether a passing run actually exercised the protocol.

/// Defines an enum of counted events, each with the name under which reports show it.
macro_rules! counted {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug)]
        pub enum $name { $($(#[$variant_doc])* $variant,)+ }

        impl $name {
            /// Every kind, in the order of reports.
            pub const ALL: &[$name] = &[$($name::$variant,)+];

            /// Returns the name under which reports show this kind.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($name::$variant => $text,)+ }
            }
        }

        impl From<$name> for usize {
            fn from(kind: $name) -> usize { kind as usize }
        }
    };
}
pub(crate) use counted;

counted! {
    /// A fault that the simulator injects.
    Fault {
        /// A message was lost.
        Lost = "messages lost",
        /// A message was delivered twice.
        Duplicated = "messages repeated",
        /// A message was delayed far longer than later ones.
        Delayed = "messages straggled",
        /// A message was dropped on a cut link.
        Cut = "messages cut off",
        /// A message reached a node that was down.
        ReceiverDown = "messages to a node that is down",
        /// A process crashed between two events.
        Crash = "crashes",
        /// A process crashed between two outputs of one step.
        CrashInStep = "crashes in mid-step",
        /// A process restarted.
        Restart = "restarts",
        /// A crash lost writes that were not synced.
        WritesLost = "unsynced writes lost",
        /// A process was paused and later resumed.
        Pause = "pauses",
        /// One node was cut off in both directions.
        Isolation = "isolations",
        /// One direction of one node's links was cut.
        OneWay = "one-way cuts",
        /// The cluster was split in two.
        Split = "splits",
        /// One region was cut off.
        RegionCut = "region cuts",
        /// A random subset of the links was cut.
        Scramble = "scrambled links",
        /// The cluster was split, except for one node that could reach both sides.
        Bridge = "bridges",
        /// Every node could reach a majority of the nodes, but each reached a different majority.
        Ring = "majority rings",
        /// A link went down and up many times.
        Flap = "flapping links",
        /// Links were blocked one by one, and then unblocked one by one.
        Swizzle = "swizzles",
        /// All messages in flight between two nodes were lost.
        Reset = "connections reset",
        /// A message was corrupted, its checksum failed, and its connection was reset.
        Damaged = "messages damaged",
        /// A node's links became slow and lossy.
        Degraded = "degraded links",
        /// A disk became slow.
        SlowDisk = "slow disks",
        /// A disk was full.
        FullDisk = "full disks",
        /// A disk was low on space, and its node was notified.
        LowDisk = "disks with little room",
        /// A sync failed, and the process exited (A5).
        SyncFailed = "failed syncs",
        /// Data on a disk was corrupted.
        BitRot = "rotten records",
        /// A disk was replaced by an empty one.
        Wiped = "wiped disks",
        /// A state was restored from a backup.
        OldState = "states restored from backups",
        /// A node lost its state but kept its journal.
        LostState = "states lost",
        /// A whole disk was rolled back to earlier contents.
        OldDisk = "disks put back",
        /// An administrator requested a configuration change.
        Change = "changes of configuration asked for",
        /// A snapshot chunk was corrupted, so its checksum failed.
        PieceDamaged = "snapshot pieces damaged",
        /// A process crashed repeatedly soon after starting.
        CrashLoop = "crash loops",
        /// A clock jumped forward.
        ClockJump = "clock jumps",
        /// A clock changed its rate.
        ClockRate = "clock rates changed",
        /// A client did not wait for its answer.
        Abandoned = "abandoned requests",
    }
}

counted! {
    /// A coverage point: a situation that a sufficiently long series of runs must encounter.
    CoveragePoint {
        /// A node became the leader.
        Elected = "a leader was elected",
        /// Two candidates were in phase 1 at the same time.
        Duel = "two candidates duelled",
        /// A leader or candidate stepped down for a higher ballot.
        SteppedDown = "a leader or candidate stepped down",
        /// The leader's process crashed.
        LeaderCrashed = "a leader crashed",
        /// The leader's process was paused.
        LeaderPaused = "a leader was paused",
        /// The followers of a running leader were notified that its port is closed.
        FalseHintAboutLeader = "the port of a running leader was reported closed",
        /// A follower reported the silence of a leader whose process was down.
        CrashedHostReported = "the host of a crashed leader was reported silent",
        /// A follower reported the silence of a leader that a network fault had cut off.
        UnreachableHostReported = "the host of an unreachable leader was reported silent",
        /// A follower did not report a silent host, because of an earlier short outage.
        SilenceSuspended = "the report of a silent host was suspended",
        /// Together with another fault, a node was notified that a running leader's host is silent.
        FalseSilenceWithFault = "a running leader was reported silent during a fault",
        /// After the faults had stopped, a follower was notified that its running leader's host is silent.
        FalseSilenceWithoutFault = "a running leader was reported silent after the faults",
        /// A new leader proposed a value that an earlier leader had proposed in the same slot.
        Recovered = "a value was recovered",
        /// A new leader proposed an earlier leader's value in a slot that also had votes for a different value.
        ConflictRecovered = "a conflicting value was recovered",
        /// An earlier leader's proposal lost its slot to a different value.
        Superseded = "a proposal lost its slot to another value",
        /// A hole was filled with a no-op.
        HoleFilled = "a hole was filled with a no-op",
        /// An acceptor refused to vote or promise because it had promised a higher ballot.
        Refused = "a vote or promise was refused",
        /// A leader reported that it had lost its quorum.
        QuorumLost = "a leader missed its quorum",
        /// A leader regained its quorum.
        QuorumRegained = "a leader found its quorum again",
        /// A promise did not fit one page.
        PagedPromise = "a promise took several pages",
        /// A promise reported chosen slots that its candidate did not have.
        AheadPromise = "a promise was ahead of its candidate",
        /// An acceptor answered a proposal by reporting that the slot was already chosen.
        Decided = "an accept met a decided slot",
        /// A node fetched chosen slots.
        CaughtUp = "a node caught up from a peer",
        /// Slots were read back from a journal for a peer.
        LoadedFromJournal = "a peer was served from the journal",
        /// A journal was trimmed.
        JournalTrimmed = "a journal was trimmed",
        /// A crash kept some unsynced writes and lost others.
        SyncTorn = "a crash cut a group of writes in two",
        /// A restarted node recovered votes for slots above its chosen prefix.
        OpenVotesRecovered = "a node restarted with open votes",
        /// A restarted state machine had to replay entries from the journal.
        StateReplayed = "a state machine replayed entries",
        /// A write that was sent to a follower succeeded.
        WriteForwarded = "a forwarded write was done",
        /// A read was served by the leader.
        LeaderRead = "a leader served a read",
        /// A read was served by a follower.
        FollowerRead = "a follower served a read",
        /// A client was told that the outcome of its write is unknown.
        Unknown = "a write ended unknown",
        /// A write with unknown outcome was chosen after all.
        UnknownDone = "an unknown write was done",
        /// A command was chosen in a second slot and had no effect there.
        ChosenAgain = "a command was chosen again and did nothing",
        /// A journal was not opened because its integrity could not be verified (A6).
        StartRefused = "a damaged journal was not opened",
        /// A process learned that its disk was rolled back, and exited (A10).
        RollbackDetected = "an old copy of a disk was noticed",
        /// A corrupt entry was detected when a peer requested it.
        CorruptionDetected = "a rotten entry was noticed when read",
        /// A process could not start because its disk was full.
        StartOnFullDisk = "a start found no room",
        /// A node that had lost its disk restarted as a new incarnation, which is not a member of any configuration.
        NewIncarnation = "a wiped node came back as another incarnation",
        /// A client retried a request that had failed or had an unknown outcome.
        Retried = "a request was retried",
        /// The store returned an error for a chosen command.
        CommandFailed = "a chosen command was faulty",
        /// A state machine garbage-collected compacted versions.
        GarbageCollected = "compacted versions were swept",
        /// A watcher resumed at another process.
        WatchResumed = "a watch went on elsewhere",
        /// A slow watcher's mailbox filled up, and delivery resumed when it had space.
        WatchSlow = "a slow watch caught up",
        /// The next events of a watch were compacted away.
        WatchCompacted = "a watch was outrun by a compaction",
        /// The clients' histories were checked for linearizability, key by key.
        HistoryChecked = "a history was judged from the outside",
        /// The linearizability check of a history exceeded its step limit.
        Undecided = "a history from the outside was undecided",
        /// A client's lease was renewed.
        LeaseKeptAlive = "a client's lease was kept alive",
        /// A client's lease ended because nobody renewed it.
        LeaseExpired = "a client's lease expired",
        /// U15: a user's write with a lease took effect.
        LeaseConditionHeld = "a user could write every key of a lease",
        /// U15: a user's write with a lease had no effect, because of another key of that lease.
        LeaseConditionFailed = "a user could not write every key of a lease",
        /// A client's request was rejected.
        RefusedRequest = "a request was refused",
        /// A node needed slots that all its known peers had trimmed.
        OutOfReach = "a node fell out of reach",
        /// A node ignored a message addressed to another node or incarnation.
        Misaddressed = "a misaddressed message was ignored",
        /// Several commands shared a slot.
        Batched = "commands shared a slot",
        /// For a while, the running nodes contained no phase-2 quorum, and they completed no request.
        NoQuorumPhase = "too few nodes went on, in vain",
        /// A journal was trimmed beyond the flushed state of some member.
        TrimmedPastMember = "a journal was trimmed past a member",
        /// A node started from an installed snapshot.
        SnapshotInstalled = "a snapshot was installed",
        /// A candidate had to restart during phase 1 to install a snapshot.
        InstalledInPhase1 = "a snapshot was installed in mid-phase-1",
        /// A snapshot transfer was resumed from a chunk other than the first.
        SnapshotResumed = "a snapshot was resumed after a cut",
        /// A member endorsed a read of another member.
        Endorsed = "a member endorsed another member's read",
        /// A member relayed a message of the leader.
        Relayed = "a member passed on what a leader said",
        /// A node that had lost its state rebuilt it from a snapshot.
        StateRebuilt = "a lost state was rebuilt",
        /// A leader stepped down because its own disk stalled.
        Stalled = "a leader's disk stalled",
        /// The recovery phase ran with only a subset of the nodes.
        PartialLiveSet = "a core smaller than the cluster went on",
        /// Lasting faults left a leader with a phase-2 quorum, but no phase-1 quorum.
        CommitQuorumOnly = "a leader had only a phase-2 quorum",
        /// A node with a full disk voted, because a quorum needed it.
        ReserveUsed = "a full node voted on its reserve",
        /// Links failed for good, and the logs took detours.
        DetourUsed = "links failed for good",
        /// Disks that form no phase-1 quorum were enough to prove that nothing is lost.
        RecoveredWithoutQuorum = "disks without an election quorum lost nothing",
        /// The driver paused or resumed a replica's values.
        ValuesPaused = "values were paused or resumed",
        /// An administrator was told that a configuration change succeeded.
        ChangeDone = "a change of configuration was made",
        /// A configuration change was rejected.
        ChangeRefused = "a change of configuration was refused",
        /// A configuration change had an unknown outcome.
        ChangeUnknown = "a change of configuration ended unknown",
        /// A leader completed phase 1 with the members of a new configuration, so it can propose in that
        /// configuration's slots (R3).
        OpenedLater = "a leader opened a new configuration's slots",
        /// A leader changed the quorum system for a new goal.
        GoalApplied = "a survival goal changed the quorum system",
        /// A leader changed the weights because nodes were lost.
        AdaptedToLoss = "the weights were adapted to lost nodes",
        /// A leader changed the weights because lost nodes were back.
        AdaptedToReturn = "the weights were adapted to returned nodes",
        /// The members changed, and the system was derived from the goal in the same change.
        MembersChangedUnderGoal = "the members changed under a survival goal",
        /// A configuration was retired.
        Retired = "a configuration was retired",
        /// A node that was no longer needed was shut down.
        ShutDown = "a removed node was switched off",
        /// A node that had been removed was added again, with an empty disk.
        Rejoined = "a removed node came back as another member",
        /// A new disk forwarded a command to the old disk of its node.
        ForwardedToOldDisk = "a new disk forwarded a command to the old disk of its node",
        /// A removed node was told that it may stop.
        MayStop = "a removed node was told that it may stop",
        /// A leader was no longer a voter in the new configuration.
        LeftOut = "a leader was left out of the new configuration",
        /// A leader served a read of its client while it held a lease.
        LeaseRead = "a read was served under a lease",
        /// With leases enabled, a leader without a lease confirmed a read with a heartbeat round.
        ReadWithoutLease = "a leader without a lease asked around",
        /// The staleness that a node reported was checked. This is possible only if clock drift is within its bound.
        StalenessChecked = "a node said how old its state is",
        /// A leader was paused until its lease had expired.
        LeaseExpiredInPause = "a lease ran out in a pause",
        /// D14: a node served a local read immediately, without contacting the leader.
        LocalRead = "a read was served at once where all nodes read",
        /// D14: a local read waited until the node had applied the slot of its read lease.
        LocalReadWaited = "a read with a read lease waited for a write",
        /// D14: a node with local reads enabled had no read lease.
        NoReadLease = "a read found no read lease",
        /// An acceptor withheld its promise from a candidate because of a lease.
        PrepareWithheld = "a lease held back a candidate",
        /// A leader transferred leadership to the intended node.
        LeadershipTransferred = "leadership was handed over",
        /// A leadership transfer timed out, or another node was elected first.
        TransferFailed = "a hand-over came to nothing",
        /// A leadership transfer was rejected before it began.
        TransferRejected = "a hand-over was refused",
        /// S1 to S3: a node joined a keyspace for the first time.
        KeyspaceJoined = "a node began in a keyspace",
        /// A node joined a keyspace again, as a new incarnation.
        KeyspaceRejoined = "a node began in a keyspace as another member",
        /// S1: a node did not join a keyspace because its disk had been replaced.
        DiskReplaced = "a node with another disk stayed out of a keyspace",
        /// S2: a node did not rejoin a keyspace because it had lost that keyspace's directory.
        DirectoryLost = "a node whose folder was lost stayed out of a keyspace",
        /// S3: a node delayed joining a keyspace until peers had confirmed that its disk was not rolled back.
        DiskUnproven = "a node stayed out until its disk was known to be whole",
        /// S4: a keyspace changed its members to follow those of `default`.
        MembersFollowed = "the members of a keyspace followed those of its cluster",
        /// S4: a keyspace refused to go back to the members of an older configuration of `default`.
        FollowRefused = "a keyspace refused to follow older members",
        /// A keyspace was created with a placement.
        CreatedWithPlacement = "a keyspace was created with a placement",
        /// A new placement had no region in common with the previous one.
        PlacedInOtherRegions = "a keyspace was placed in entirely different regions",
        /// A keyspace with a placement was placed on all nodes again.
        PlacedOnAllNodes = "a keyspace was placed on all nodes again",
        /// S5: a leader changed to the same members under the next epoch.
        PlacementFenced = "a placement was fenced by a new epoch",
        /// S5: a placement was met during the fault phase.
        PlacementMet = "a placement was met during faults",
        /// S6: a node proposed to add a member that the placement allowed at the time of its check.
        ManualChangeProposed = "a manual change of a keyspace passed its check",
        /// S6: a node refused a manual change that adds a member outside the placement.
        OutsiderRefused = "a member outside the placement was refused",
        /// S7: a replica stopped because its configuration was retired.
        ReplicaStopped = "a retired replica stopped",
        /// S8: a node erased its replica.
        ReplicaErased = "a retired replica was erased",
        /// S8: a node that had erased its replica joined the keyspace again.
        ErasedNodeReturned = "a node returned to a keyspace that it had erased",
        /// M1: a change of the cluster was refused only because of a keyspace.
        RefusedForKeyspace = "a change was refused for a keyspace",
        /// The administrator accepted that a log stops or cannot follow.
        RiskAccepted = "a change was forced",
        /// M15: a node was destroyed directly after etcd's `MemberRemove`.
        RemovedNodeDestroyed = "a node was destroyed when its removal returned",
        /// A member got another region or zone.
        Relabelled = "a member was relabelled",
        /// M5: a leader published a blocker that needs an administrator.
        BlockerPublished = "a leader asked for an administrator",
        /// V7: a node with an empty disk was admitted.
        SelfJoined = "a node joined by itself",
        /// V7: a new member promoted itself.
        SelfPromoted = "a node promoted itself",
        /// M17: a log chose a configuration with a new fatal failure.
        FatalFailureAdded = "a change added a fatal failure",
        /// A command of the CLI took more than one configuration.
        SecondStepRequested = "a command requested its second step",
        /// V3: a maintenance permit was refused.
        PermitRefused = "a permit was refused",
        /// V5: a node returned its permit after a restart.
        PermitReturned = "a permit was returned",
        /// A deleted keyspace was undeleted.
        Undeleted = "a keyspace was undeleted",
        /// S9: a node found that a deleted keyspace is due to be purged.
        GracePeriodEnded = "the grace period of a deletion ended",
        /// A node erased its replica of a purged keyspace.
        PurgedReplicaErased = "a purged replica was erased",
        /// `default` lost a quorum by an exception from M1, so the run had no recovery phase.
        ClusterLost = "the cluster was lost to an accepted or unknowable risk",
        /// A recovery proved that nothing is lost.
        RecoveredWithoutLoss = "a recovery proved that nothing is lost",
        /// A lost node still led after a recovery.
        RecoveredBesideLeader = "a lost node still led after a recovery",
        /// A recovery lost chosen slots.
        RecoveredWithLoss = "a recovery lost chosen slots",
        /// A recovery found a pending change.
        RecoveredInChange = "a recovery found a pending change",
        /// A survivor needed a snapshot.
        SurvivorNeededSnapshot = "a survivor needed a snapshot",
        /// A sealed survivor was lost too.
        SealedSurvivorLost = "a sealed survivor was lost too",
        /// One of two concurrent attempts was refused.
        AttemptSuperseded = "one of two concurrent attempts was refused",
        /// A lost node responded to a survey.
        LostNodeResponded = "a lost node responded to a survey",
        /// A lost node responded while an earlier attempt was unfinished.
        LostNodeReturned = "a lost node returned after an interrupted recovery",
        /// A command reported the possible loss of an earlier recovery.
        EarlierLossReported = "a recovery reported an earlier loss",
        /// A recovery gave new revisions to uncertain votes.
        RevisionsSkipped = "a recovery skipped revisions before its votes",
        /// The cluster lost a quorum again after a rejoin.
        SecondOutage = "a quorum was lost again after a rejoin",
        /// A running lost node was fenced.
        LostNodeFenced = "a running lost node was fenced",
        /// A node ignored a recovery on a copy of a disk.
        RehearsalIgnored = "a recovery on a copy of a disk was ignored",
        /// A lost node would have been fenced by a member that it does not know.
        ProofHeld = "a new member proved a recovery to a lost node",
        /// A surviving leader was asked to demote the lost nodes.
        LostNodesDemoted = "a surviving leader was asked to demote the lost nodes",
        /// The lost nodes rejoined.
        LostNodesRejoined = "the lost nodes rejoined",
        /// No survivor had a complete copy.
        NoCopySurvived = "no survivor had a complete copy",
        /// A survivor crashed between two pages.
        CrashedBetweenPages = "a survivor crashed between two pages",
        /// A survivor crashed after the seal.
        CrashedAfterSeal = "a survivor crashed after the seal",
        /// A coordinator crashed during the seal.
        CoordinatorCrashedInSeal = "a coordinator crashed during the seal",
        /// A survivor crashed after the fence.
        CrashedAfterFence = "a survivor crashed after the fence",
        /// A coordinator crashed during the fence.
        CoordinatorCrashedInFence = "a coordinator crashed during the fence",
        /// A survivor crashed after the installation.
        CrashedAfterInstall = "a survivor crashed after the installation",
        /// A coordinator crashed during the installation.
        CoordinatorCrashedInInstall = "a coordinator crashed during the installation",
        /// A survivor crashed after the release.
        CrashedAfterRelease = "a survivor crashed after the release",
        /// A coordinator crashed during the release.
        CoordinatorCrashedInRelease = "a coordinator crashed during the release",
    }
}

counted! {
    /// A point at which the simulator can crash a process.
    CrashPoint {
        /// The process has recovered from its disk, and has done nothing else yet.
        Started = "started, nothing done",
        /// A write is queued for the disk.
        Queued = "a write queued",
        /// A message that depends on no pending write was sent.
        Sent = "a message sent",
        /// Writes are durable, and none of their messages has been sent.
        Synced = "writes synced, nothing released",
        /// Some of the messages that waited for a sync were sent.
        Released = "some messages released",
        /// An entry was passed to the applier.
        ApplyQueued = "an entry handed over",
        /// Entries are applied, and no client has a reply yet.
        Applied = "entries applied, nothing answered",
        /// The first of several clients has its reply.
        Answered = "a client answered",
        /// The state is flushed, and the replica has not been notified.
        Flushed = "the state flushed, not reported",
        /// A trim of the journal is queued.
        Trimmed = "a trim queued",
        /// A snapshot chunk is staged, and the replica has not been notified.
        Staged = "a piece staged, not reported",
        /// A snapshot is complete and durable, and the replica has not been notified.
        SnapshotComplete = "a snapshot staged, not installed",
        /// A snapshot is installed, and the journal has not been trimmed up to its slot.
        Installed = "a snapshot installed, the journal not trimmed",
    }
}

impl CoveragePoint {
    /// The coverage points that only runs with a lost quorum can hit. They are the last ones.
    pub const OF_RECOVERY: &[CoveragePoint] = CoveragePoint::ALL
        .split_at(CoveragePoint::RecoveredWithoutLoss as usize)
        .1;

    /// The coverage points that only runs with several keyspaces can hit.
    pub const OF_KEYSPACES: &[CoveragePoint] = &[
        CoveragePoint::DetourUsed,
        CoveragePoint::GoalApplied,
        CoveragePoint::AdaptedToLoss,
        CoveragePoint::AdaptedToReturn,
        CoveragePoint::MembersChangedUnderGoal,
        CoveragePoint::CreatedWithPlacement,
        CoveragePoint::PlacedInOtherRegions,
        CoveragePoint::PlacedOnAllNodes,
        CoveragePoint::PlacementFenced,
        CoveragePoint::PlacementMet,
        CoveragePoint::ManualChangeProposed,
        CoveragePoint::OutsiderRefused,
        CoveragePoint::ReplicaStopped,
        CoveragePoint::ReplicaErased,
        CoveragePoint::ErasedNodeReturned,
        CoveragePoint::KeyspaceJoined,
        CoveragePoint::KeyspaceRejoined,
        CoveragePoint::DiskReplaced,
        CoveragePoint::DirectoryLost,
        CoveragePoint::DiskUnproven,
        CoveragePoint::MembersFollowed,
        CoveragePoint::FollowRefused,
        CoveragePoint::RefusedForKeyspace,
        CoveragePoint::RiskAccepted,
        CoveragePoint::RemovedNodeDestroyed,
        CoveragePoint::Relabelled,
        CoveragePoint::BlockerPublished,
        CoveragePoint::SelfJoined,
        CoveragePoint::SelfPromoted,
        CoveragePoint::FatalFailureAdded,
        CoveragePoint::SecondStepRequested,
        CoveragePoint::PermitRefused,
        CoveragePoint::PermitReturned,
        CoveragePoint::Undeleted,
        CoveragePoint::GracePeriodEnded,
        CoveragePoint::PurgedReplicaErased,
        CoveragePoint::ClusterLost,
    ];
}

/// A counter for each variant of a counted enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counts {
    counts: Vec<u64>,
}

impl Counts {
    /// Creates `kinds` counters, all zero.
    pub(crate) fn new(kinds: usize) -> Counts {
        Counts { counts: vec![0; kinds] }
    }

    /// Increments the counter of `kind`.
    pub(crate) fn hit(&mut self, kind: impl Into<usize>) {
        self.counts[kind.into()] += 1;
    }

    /// Adds `times` to the counter of `kind`.
    pub(crate) fn add(&mut self, kind: impl Into<usize>, times: u64) {
        self.counts[kind.into()] += times;
    }

    /// Returns the counter of `kind`.
    #[must_use]
    pub fn get(&self, kind: impl Into<usize>) -> u64 {
        self.counts[kind.into()]
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &Counts) {
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
    }
}

/// All counters of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunCounters {
    /// The injected faults, by [`Fault`].
    pub faults: Counts,
    /// The crashes, by [`CrashPoint`].
    pub steps: Counts,
    /// The hits of each [`CoveragePoint`].
    pub coverage: Counts,
}

impl Default for RunCounters {
    fn default() -> RunCounters {
        RunCounters {
            faults: Counts::new(Fault::ALL.len()),
            steps: Counts::new(CrashPoint::ALL.len()),
            coverage: Counts::new(CoveragePoint::ALL.len()),
        }
    }
}

impl RunCounters {
    /// Adds the counters of another run.
    pub fn merge(&mut self, other: &RunCounters) {
        self.faults.merge(&other.faults);
        self.steps.merge(&other.steps);
        self.coverage.merge(&other.coverage);
    }
}
