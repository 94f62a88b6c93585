//! A group: one log, and everything that this node runs for it.
//!
//! ```text
//! Group ─┬─ OpenLog ─┬─ NodeParts      clock, transport, stop signals     shared by all logs of the node
//!        │           └─ GroupHandles   requests, state, leases, watches   used by the client API and admin routes
//!        └─ GroupRun                   core, driver, applier, GC, …       lives from opening a state to closing it
//! ```
//!
//! This module has all parts that exist once per log, and they start and stop together. `OpenLog` owns the parts that
//! live as long as the journal is open, and shares them with each successive `GroupRun`. The [`Group`] is the node's
//! handle to both, and to the tasks that check the disk.
//!
//! A group that has fetched a snapshot (C3) ends its run and reopens its state, which installs the snapshot. Then it
//! starts another run, as after a crash. The handles stay valid. Requests that arrive meanwhile wait, unfinished reads
//! are repeated, and watches continue from the new state.

mod auto_compaction;
mod canary;
mod clock_difference;
mod controller;
pub(crate) mod disk;
mod driver_builder;
mod frame_router;
mod gc;
mod handles;
mod layout_migration;
mod lease_record;
mod local_reads;
mod log;
mod node_parts;
pub(crate) mod options;
mod pools;
pub(crate) mod quota_alarm;
mod replay;
mod reserve;
mod run;
mod running;
mod seal;
mod space;
mod state;
mod state_flusher;
mod threads;

pub use controller::{DefaultLog, MAX_CONCURRENT_GOAL_CHANGES};
pub use frame_router::FrameRouter;
pub use handles::GroupHandles;
pub(crate) use lease_record::recorded_lease;
pub use node_parts::NodeParts;
pub use pools::BackgroundPools;
pub use running::Group;
