//! Numeric identifiers. Each has its own type, so that swapped arguments do not compile.

use core::fmt;
use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number! {
    /// The number of a node for the lifetime of the cluster. Numbers start at 1, because the etcd API and a ballot
    /// without a leader use 0 for "none".
    #[derive(Default)]
    NodeId
}

number! {
    /// The incarnation of a node's disk, starting at 1. A node whose disk was wiped or restored from a backup has
    /// forgotten its promises. It rejoins under the same [`NodeId`] with a higher incarnation, and then counts as a
    /// different member (A6, A8).
    Incarnation
}

number! {
    /// The number of a configuration, from 1. Each change of members or quorum system that takes effect adds one.
    Epoch
}
