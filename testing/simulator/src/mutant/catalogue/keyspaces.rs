//! Mutants of keyspaces, which are several logs on the same nodes.

use super::ExpectedResult::{Elsewhere, Killed};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Followed, PromisesGrow};

pub(super) const KEYSPACES: Chapter = Chapter {
    title: "Several logs on the same nodes",
    introduction: "Each keyspace has a log of its own. A node that joins one with an empty directory must have promised nothing there. \
The log of `default`, which every node has, helps to verify that.",
    entries: &[
        CatalogueEntry {
            name: "disk-forgotten",
            title: "A new disk for an old member",
            change: "A member of a keyspace starts on whatever disk its node has.",
            outcome: "The log of `default` gives a new disk another incarnation, but the other logs know the node as it was. It has promised there, \
and forgotten it.",
            expected: Killed(PromisesGrow),
        },
        CatalogueEntry {
            name: "folder-forgotten",
            title: "A lost directory, created again",
            change: "A member whose directory is lost starts with an empty one.",
            outcome: "The node looks like one that has never taken part. So a node records in a roster which keyspaces it has joined.",
            expected: Killed(PromisesGrow),
        },
        CatalogueEntry {
            name: "disk-unproven",
            title: "A disk rolled back to before the keyspace",
            change: "A node joins a keyspace before it knows whether its disk was rolled back.",
            outcome: "A rolled-back disk has neither the directory nor the roster entry. Only the other nodes can detect that, in the \
log of `default`.",
            expected: Killed(PromisesGrow),
        },
        CatalogueEntry {
            name: "removed-forgotten",
            title: "The rolled-back disk of a removed node",
            change: "A node forgets the watermark of a member that has left the log of `default`, and reports it as zero.",
            outcome: "A restarted node contacts the members of the previous configuration, and so confirms any disk of the removed node. \
That node then starts without its promises in a keyspace that still has it as a member.",
            expected: Killed(PromisesGrow),
        },
        CatalogueEntry {
            name: "unknown-confirmed",
            title: "A removed node whose watermark is unknown",
            change: "A node that lacks the watermark of a removed member reports it as zero.",
            outcome: "Every disk passes that check. The script `a_removed_member_is_not_confirmed_without_its_watermark` tests the rule.",
            expected: Elsewhere(PromisesGrow),
        },
        CatalogueEntry {
            name: "behind-followed",
            title: "An outdated membership",
            change: "A keyspace follows an older configuration of the cluster than before.",
            outcome: "Its leader is behind in the log of `default`, and brings back a member that was removed.",
            expected: Killed(Followed),
        },
    ],
};
