//! Several logs on the same nodes.

use super::Expected::Killed;
use super::{Chapter, Entry};
use crate::judge::checker::Property::{Followed, PromisesGrow};

pub(super) const KEYSPACES: Chapter = Chapter {
    title: "Several logs on the same nodes",
    introduction: "Each keyspace has a log of its own. A node that begins in one with an empty folder must have promised nothing there. \
The log of `default`, which every node has, helps to tell.",
    entries: &[
        Entry {
            name: "disk-forgotten",
            title: "A new disk in an old place",
            change: "A member of a keyspace begins on whatever disk its node has.",
            outcome: "The log of `default` gives a new disk another incarnation, but the other logs know the node as it was. It has promised there, \
and forgotten it.",
            expected: Killed(PromisesGrow),
        },
        Entry {
            name: "folder-forgotten",
            title: "A lost folder, begun anew",
            change: "A member whose folder is lost begins with an empty one.",
            outcome: "The node looks like one that has never taken part. So it writes down in a roster that it has.",
            expected: Killed(PromisesGrow),
        },
        Entry {
            name: "disk-unproven",
            title: "An old copy from before the keyspace",
            change: "A node begins in a keyspace before it knows whether its disk is whole.",
            outcome: "On an old copy of the whole disk, neither the folder nor the word beside it is there. Only the other nodes can tell, in the \
log of `default`.",
            expected: Killed(PromisesGrow),
        },
        Entry {
            name: "behind-followed",
            title: "Members of an earlier day",
            change: "A keyspace follows an older configuration of the cluster than before.",
            outcome: "Its leader is behind in the log of `default`, and brings back a member that was removed.",
            expected: Killed(Followed),
        },
    ],
};
