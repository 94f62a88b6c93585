//! Changes the members or the quorum system of a log, for every command that does so.
//!
//! * `configuration_change`: a whole change, from its preview to its outcome
//! * [`comparison`]: the preview, and the check of its risks
//! * [`steps`]: the requests that a change takes, and its progress
//! * [`request`]: one request to make or to assess a change
//! * [`learners`]: advice on promoting learners
//! * [`membership`]: how the keyspaces adopt a change of the cluster's members
//! * [`outcome`]: the quorum systems that a finished change has left

pub(crate) mod comparison;
mod configuration_change;
pub(crate) mod learners;
pub(crate) mod membership;
pub(crate) mod outcome;
pub(crate) mod request;
pub(crate) mod steps;

pub(crate) use configuration_change::{ConfigurationChange, ReconfigureOptions, activation_status, reconfigure};
