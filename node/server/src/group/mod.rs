//! A group: one log, as this node takes part in it.
//!
//! ```text
//! Group ─┬─ Log ─┬─ NodeParts   clock, transport, signs to stop       once for all logs of the node
//!        │       └─ Handles     requests, state, leases, watches      for clients and operators
//!        └─ Run                 core and driver, applier, sweeps, …   from the opening of a state to its closing
//! ```
//!
//! All parts that exist once for each log are here, and start and stop together. The `Log` has what lasts as long as the journal is
//! open, and lends it to one `Run` after another. The [`Group`] is the node's hold on both, and on the threads that check the disk.
//!
//! A group that has fetched a peer's state (C3) ends its run, opens its state again, which installs the fetched one, and begins
//! another run, as after a crash. The handles stay as they are. Requests that arrive meanwhile wait, unfinished reads are
//! repeated, and watches continue from the new state.

mod canary;
mod clock_difference;
mod compacting;
pub(crate) mod disk;
mod handles;
mod janitor;
mod lending;
mod log;
mod moving;
mod node_parts;
pub(crate) mod options;
mod reserve;
mod restoring;
mod run;
mod running;
mod space;
mod state;
mod sweeping;
mod switch;

pub use handles::Handles;
pub use node_parts::NodeParts;
pub use running::Group;
pub use switch::Switch;
