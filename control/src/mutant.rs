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
}
