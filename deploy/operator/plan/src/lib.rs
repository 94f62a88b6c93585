//! What the operator does next, and what it reports.
//!
//! Each Kubernetes cluster has an operator of its own, which sees only its region's StatefulSet ([`Seen`]) and what the nodes there say
//! ([`Synod`]). [`plan`] compares both with the resource ([`Spec`]), and names the next [`Step`]s. It remembers nothing, so an operator may
//! end between any two steps. What the operators of all regions must agree on is in the [`Ledger`], a key in Synod that is changed only if
//! nobody has changed it since it was read.
//!
//! [`keyspace`] does the same for the resources of tenants, [`may_evict`] answers the webhook, and [`health`] makes the conditions.
//!
//! Not here: I/O, clocks, and the types of Kubernetes. Nor is there a step that founds a cluster, recovers a quorum or deletes a claim.

mod disks;
mod eviction;
pub mod health;
pub mod keyspace;
mod ledger;
mod members;
mod restarts;
mod round;
mod seen;
mod spec;
mod synod;

pub use eviction::may_evict;
pub use ledger::{Entry, Ledger, Lock};
pub use round::{Note, Plan, Reason, Step, plan};
pub use seen::{Claim, Pod, Seen, State};
pub use spec::{Bytes, Quorums, Region, Shape, Spec};
pub use synod::{Log, Synod};
