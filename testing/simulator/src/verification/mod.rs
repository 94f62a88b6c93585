//! Verifies a run against global facts that no single node can know.
//!
//! | module | content |
//! |---|---|
//! | [`oracle`] | observes every event, records the facts, and calls the checkers |
//! | [`checker`] | the properties, one per file |
//! | [`ledger`], [`commands`], [`slots`] | durable votes and chosen values; every command and its outcome |
//! | [`mod@reference`], [`reference_keyspace`] | a simple reference store that computes the expected replies from the chosen log |
//! | [`history`] | the clients' histories, for the black-box check of [`test_common::linearizable`] |
//! | [`coverage`] | counters of the faults and rare events of a run |
//! | [`trace`], [`spec`] | the fingerprint of a run, its last events as text, and its trace for the TLA+ model |

pub(crate) mod checker;
pub(crate) mod commands;
pub(crate) mod coverage;
pub(crate) mod history;
pub(crate) mod ledger;
pub(crate) mod oracle;
pub(crate) mod reference;
mod reference_keyspace;
pub(crate) mod slots;
pub(crate) mod spec;
pub(crate) mod trace;
