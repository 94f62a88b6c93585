//! Mutants of the control plane: deliberate bugs that tests can enable. Each breaks one rule, and a checker must detect
//! it.

paxos::mutants! {
    ControlMutant:
    /// The assessment of a change ignores the keyspaces that are deleted, although they can be undeleted.
    DeletedUnassessed = "deleted-unassessed", "M1";
    /// A change of the cluster's members is assessed only for `default`.
    KeyspacesUnassessed = "keyspaces-unassessed", "M1";
    /// A change is refused because of a keyspace that it does not affect.
    UnaffectedAssessed = "unaffected-assessed", "M2";
    /// The assessment counts a member whose disk was replaced earlier.
    ReplacedDiskCounted = "replaced-disk-counted", "M3";
    /// The assessment expects a disk to vote for its own replacement.
    ReplacedDiskVotes = "replaced-disk-votes", "M3";
    /// A running node is removed or replaced while a keyspace changes its members.
    UnsettledRemoval = "unsettled-removal", "M14";
    /// A keyspace can spare a node although failed links separate the other members.
    SparingIgnoresLinks = "sparing-ignores-links", "M14";
    /// The assessment of etcd's `MemberRemove` expects the node to keep voting.
    DestroyedNodeVotes = "destroyed-node-votes", "M15";
    /// etcd's `MemberRemove` succeeds without waiting for the keyspaces.
    ReleaseUnawaited = "release-unawaited", "M15";
    /// An exported file is applied although it undoes later changes.
    OutdatedExportApplied = "outdated-export-applied", "M18";
    /// A file that was exported from another cluster or keyspace is applied.
    ForeignExportApplied = "foreign-export-applied", "M18";
    /// A change gives a member another name.
    MemberRenamed = "member-renamed", "M19";
    /// A leader keeps reconfiguring a keyspace that has reached its target.
    ReconfiguredAtTarget = "reconfigured-at-target", "M4";
    /// A keyspace keeps its quorum sizes however few voters are left.
    FragileSizesKept = "fragile-sizes-kept", "M16";
    /// A change leaves a quorum system that survives less than majorities would, without a warning.
    FragileSystemUnnamed = "fragile-system-unnamed", "M16";
    /// A change has no risk if some other node, zone or region was fatal before.
    FatalFailuresCounted = "fatal-failures-counted", "M17";
    /// A change that needs no accepted risk does not name the risk that it leaves.
    RemainingRiskUnnamed = "remaining-risk-unnamed", "M17";
    /// The change that lets a new disk get other labels does not name the risk of that step.
    ReplacementRiskUnnamed = "replacement-risk-unnamed", "M17";
    /// A keyspace that lags is assessed with only one order of its pending steps and the new ones.
    StepOrderIgnored = "step-order-ignored", "M17";
    /// A placement is assessed with members that the leader of `default` has not confirmed.
    PlacedOnStaleMembers = "placed-on-stale-members", "M17";
    /// A change is judged as if all voters that stay were up.
    DownVotersIgnored = "down-voters-ignored", "M20";
    /// A leader does not publish why its log cannot reach its target.
    BlockerUnpublished = "blocker-unpublished", "M5";
    /// A leader does not adapt to lost nodes until `default` has recorded its last change.
    AdaptationAwaitsCatalogue = "adaptation-awaits-catalogue", "M6";
    /// The grace period of a keyspace's second deletion counts from its first one.
    DeletionAgeInherited = "deletion-age-inherited", "S9";
    /// A node reports a keyspace as purged although its catalogue has not reached the keyspace's creation.
    UnknownKeyspacePurged = "unknown-keyspace-purged", "S10";
    /// A node reports the purges of its own cluster to a node of another one.
    ForeignPurgeReported = "foreign-purge-reported", "S10";
    /// An unconfirmed copy of another replica's state counts towards the majority of a comparison.
    CopyOutvotes = "copy-outvotes", "C13";
    /// A majority of the replicas that respond decides a comparison.
    RespondersOutvote = "responders-outvote", "C13";
    /// A replica sends snapshots although a peer contradicts it and no majority supports it.
    DisputedStateCopied = "disputed-state-copied", "C14";
    /// Several replicas set their states aside at the same time.
    RepairsOverlap = "repairs-overlap", "C15";
    /// An outvoted replica sends log entries that the right replicas have too.
    OutvotedLogServed = "outvoted-log-served", "C14";
    /// A repair rebuilds the state from the replica's own journal.
    RepairReplaysLog = "repair-replays-log", "C15";
    /// A replica counts towards a majority together with the peer whose entries it has fetched.
    FetchedLogOutvotes = "fetched-log-outvotes", "C16";
    /// A majority outvotes a replica although a new leader may have given it a corrupted vote.
    ReproposedVoteOutvotes = "reproposed-vote-outvotes", "C18";
    /// An administrator's decision against one state also applies to the state that replaces it.
    TrustOutlivesState = "trust-outlives-state", "C17";
    /// The leader renews a lease for a node that has authorized the renewal with outdated users.
    StaleUsersAccepted = "stale-users-accepted", "U3";
    /// A node creates a replica although it lacks the keyspace's client CA.
    TenantCaDropped = "tenant-ca-dropped", "U5";
    /// A node that reaches no replica assumes that the keyspace has no client CA.
    SilenceMeansNoCa = "silence-means-no-ca", "U5";
    /// A node executes a change that a removed node has forwarded.
    RemovedNodeForwards = "removed-node-forwards", "U7";
    /// The certificate of a node is revoked although a log needs that node.
    NeededNodeRevoked = "needed-node-revoked", "U8";
    /// A token is accepted if any node's state has it, although a newer state does not.
    OutdatedTokenAccepted = "outdated-token-accepted", "U9";
    /// A node keeps serving clients although its peers reject its certificate as revoked.
    RevokedNodeServes = "revoked-node-serves", "U10";
    /// A node serves a keyspace without the client CA that the keyspace's state requires.
    RequiredCaIgnored = "required-ca-ignored", "U11";
    /// A removed node is admitted again with its old certificate.
    RemovedNodeRejoins = "removed-node-rejoins", "U12";
    /// A node trusts a CA whose revocation list has been unusable since the node started.
    UnreadListIgnored = "unread-list-ignored", "U14";
    /// The key of any node with a certificate from the cluster's CA has the role `admin`.
    RemovedKeyAdministers = "removed-key-administers", "U16";
    /// A node accepts a token of its file although that has been replaced.
    ReplacedTokenAccepted = "replaced-token-accepted", "U17";
    /// The replacement of a token is complete although a member has not responded.
    SilenceConfirmsReplacement = "silence-confirms-replacement", "U18";
    /// A node with an empty disk is admitted whatever the assessment finds.
    JoinUnassessed = "join-unassessed", "V7";
    /// A join document is used although too few members have responded.
    SilenceMeansUnused = "silence-means-unused", "A14";
    /// An empty disk is prepared for a bootstrap although a member has not responded.
    SilenceMeansEmpty = "silence-means-empty", "A15";
    /// An empty disk that nobody has prepared starts under its initial identity.
    UnpreparedDiskStarts = "unprepared-disk-starts", "A15";
    /// A member proposes its own identity for a new cluster, although another one may be chosen.
    AcceptedIdentityIgnored = "accepted-identity-ignored", "A16";
    /// A node serves the calls of another cluster with the same name and CA.
    ForeignCallServed = "foreign-call-served", "A17";
    /// A restored cluster accepts the certificates of machines that are not its members, from before the restore.
    OldMachineAdmitted = "old-machine-admitted", "B16";
    /// A replica serves clients although a majority has another checksum, as long as that does not justify a repair.
    MinorityServes = "minority-serves", "C19";
    /// A maintenance permit names no keyspace that it stops, except `default`.
    StoppedKeyspaceUnnamed = "stopped-keyspace-unnamed", "V8";
    /// The verdict covers only `default`.
    VerdictDefaultOnly = "verdict-default-only", "M7";
    /// The verdict uses the zones and regions in a keyspace's own configuration.
    VerdictOldLabels = "verdict-old-labels", "M7";
    /// The verdict counts a member whose disk was replaced.
    VerdictOldDisks = "verdict-old-disks", "M7";
    /// The verdict and the assessment assume that all running nodes reach each other.
    FailedLinksIgnored = "failed-links-ignored", "M7";
    /// The verdict uses the recorded zone of a node that advertises another one.
    AdvertisedZoneIgnored = "advertised-zone-ignored", "M7";
    /// A node records its zone although that changes the quorums of a log without a survival goal.
    ZoneChangesQuorums = "zone-changes-quorums", "M8";
    /// A leader changes the members of its keyspace without first catching up in `default`.
    CatalogueBarrierSkipped = "catalogue-barrier-skipped", "M9";
    /// A leader reconfigures a keyspace that a deletion has sealed.
    SealedReconfigured = "sealed-reconfigured", "M13";
    /// A change that deposes the leader is admitted although no successor can be elected.
    ElectionUnassessed = "election-unassessed", "M10";
    /// A leader changes the members of its log without regard to failed links.
    StepIgnoresLinks = "step-ignores-links", "M10";
    /// Puts are admitted under a leader that writes them to its disk reserve.
    FullLeaderTakesPuts = "full-leader-takes-puts", "M11";
    /// A leader does not check its change again after the vote check.
    LatePermitIgnored = "late-permit-ignored", "V6";
    /// Conflicting changes of two administrators proceed at the same time.
    ChangeLockIgnored = "change-lock-ignored", "M1";
    /// A change is proposed although another node has acquired the lock during a partition.
    ChangeLockUnconfirmed = "change-lock-unconfirmed", "M12";
    /// A change is assessed after a read, although an earlier one may be proposed and not chosen yet.
    WriteBarrierSkipped = "write-barrier-skipped", "M21";
    /// A recovery reports no loss if the lost members form no phase-1 quorum.
    RecoveryCountsPhaseOne = "recovery-counts-phase-one", "R11";
    /// A recovery relies on a survivor's vote although the lost members form a phase-2 quorum.
    RecoveryTrustsVotes = "recovery-trusts-votes", "R11";
    /// A recovery takes the absence of a vote in a damaged journal as evidence.
    RecoveryTrustsDamage = "recovery-trusts-damage", "R11";
    /// A recovery ignores a configuration change that no survivor has recorded as chosen.
    RecoveryIgnoresChange = "recovery-ignores-change", "R11";
    /// A recovery keeps the vote with the lowest ballot.
    RecoveryAdoptsLowest = "recovery-adopts-lowest", "R12";
    /// A recovery keeps only the chosen prefix.
    RecoveryDropsVotes = "recovery-drops-votes", "R12";
    /// A survivor executes an attempt that no longer holds its seal.
    RecoverySealUnchecked = "recovery-seal-unchecked", "R13";
    /// The survivors keep exchanging messages with the lost nodes.
    RecoveryUnfenced = "recovery-unfenced", "R14";
    /// A node acts on a recovery although its side has removed or replaced all the survivors.
    AbandonedRecoveryApplies = "abandoned-recovery-applies", "R14";
    /// A node acts on a recovery that no member has confirmed at its recorded address.
    CopiedDiskFences = "copied-disk-fences", "R22";
    /// A survivor's address is confirmed although the node that responds there lacks the recovery.
    AnyResponseConfirms = "any-response-confirms", "R23";
    /// A node acts on a recovery only if a member has responded with it at its recorded address.
    ProofIgnored = "proof-ignored", "R23";
    /// A proof fences although a survivor responds without the recovery.
    RefutedProofFences = "refuted-proof-fences", "R24";
    /// A repeated recovery does not inherit the possible loss of an unfinished one.
    RecoveryForgetsLoss = "recovery-forgets-loss", "R15";
    /// A repeated rejoin restores the earlier quorum system again.
    RejoinRepeats = "rejoin-repeats", "R21";
    /// A recovery does not report the possible loss of a finished one.
    RecoveryHidesLoss = "recovery-hides-loss", "R15";
    /// A survivor that restarts during a recovery runs the sealed logs.
    RecoverySealVolatile = "recovery-seal-volatile", "R16";
    /// A recovery releases the logs when only one survivor has their new entries.
    RecoveryReleasesEarly = "recovery-releases-early", "R16";
    /// A recovery does not wait until the survivors' leases have expired.
    RecoveryIgnoresLeases = "recovery-ignores-leases", "R16";
    /// Revisions do not jump after a recovery that may lose writes.
    RecoveryKeepsRevision = "recovery-keeps-revision", "R17";
    /// A recovery ignores a lost node that responds from another generation.
    RecoveryIgnoresReturned = "recovery-ignores-returned", "R18";
    /// A recovery merges disks that an earlier one has separated.
    RecoveryMixesHistories = "recovery-mixes-histories", "R19";
    /// A recovery takes the absence of a vote on an excluded disk as evidence.
    RecoveryTrustsExcluded = "recovery-trusts-excluded", "R19";
    /// A recovery takes the absence of a vote on an empty disk as evidence.
    RecoveryTrustsEmpty = "recovery-trusts-empty", "R19";
    /// A log counts as unaffected although its survivors have voted for a configuration in which they lack a quorum.
    RecoveryIgnoresPending = "recovery-ignores-pending", "R19";
    /// A recovery applies uncertain votes before the revision jumps.
    RecoveryReusesRevisions = "recovery-reuses-revisions", "R20";
}
