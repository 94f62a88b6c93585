//! The certificates of a node. [`control::verdict`] decides when their expiry needs attention.
//!
//! * [`check`]: validates the files without starting the node
//! * [`renewal`]: reloads the peer certificate
//! * [`inventory`]: lists the certificates in use
//! * [`history`]: remembers renewals across restarts
//! * [`monitor`]: reports expiry to the log, the metrics and the other members

pub(crate) mod check;
mod history;
mod inventory;
pub(crate) mod monitor;
pub(crate) mod renewal;
