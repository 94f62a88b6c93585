//! The simulated cluster, and the surroundings of the real code in it.
//!
//! In runs with small logs, members need snapshots, which the code of `storage` reads, checks and rebuilds on tables in memory. A node whose
//! state is lost, or older than its journal's beginning, counts as whole only after a snapshot.
//!
//! In the calm every chosen change must finish. Runs for the model and for mutants of other rules keep their members.
//!
//! | file | content |
//! |---|---|
//! | [`cluster`] | the event loop; the driver's contract; clients' requests; faults; the calm at the end |
//! | [`keyspaces`] | nodes with several logs: a cluster for each |
//! | [`schedule`], [`clock`] | the queue of events, true time, and the clocks that nodes read |
//! | [`node`], [`disk`], [`store`] | a machine, its journal, and what is durable there |
//! | [`machine`], [`tables`] | the real state machine, and its tables |
//! | [`network`] | links that lose, repeat, delay and damage |
//! | [`client`], [`workload`], [`watcher`], [`users`] | clients that read and write, that watch, and an administrator of users |

pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod cluster;
pub(crate) mod disk;
pub(crate) mod keyspaces;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod schedule;
pub(crate) mod store;
pub(crate) mod tables;
pub(crate) mod users;
pub(crate) mod watcher;
pub(crate) mod workload;
