//! Mutants of the control plane: deliberate bugs that tests can enable. Each breaks one rule, and a checker must detect
//! it.

paxos::mutants! {
    ControlMutant:
    /// The assessment of a change ignores the keyspaces that are deleted, although they can be undeleted.
    DeletedUnassessed = "deleted-unassessed", "M1";
}
