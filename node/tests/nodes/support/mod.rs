//! The clusters of `testkit`, and the clients and certificates that only these tests use.

pub(crate) mod certificates;
pub(crate) mod lease_holder;
pub(crate) mod lists;
pub(crate) mod progress;
pub(crate) mod writer;

pub(crate) use testkit::*;
