//! Mutants of placement, which keeps a keyspace in some regions.

use super::ExpectedResult::Killed;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{ErasedRetired, NoOutsider, PlacementHolds, StoppedRetired};

pub(super) const PLACEMENT: Chapter = Chapter {
    title: "Placing a keyspace in some regions",
    introduction: "The log of `default` says where a keyspace belongs, but only the keyspace's own log can change its members. \
Any node may be behind in either log, and an erased replica cannot be brought back.",
    entries: &[
        CatalogueEntry {
            name: "placement-outdated",
            title: "An outdated placement",
            change: "A keyspace follows an older version of its placement than before.",
            outcome: "Its leader is behind in the log of `default`, and moves the data back to a region that it has left.",
            expected: Killed(PlacementHolds),
        },
        CatalogueEntry {
            name: "placement-unfenced",
            title: "A change that was prepared under the old placement",
            change: "A placement counts as met as soon as the members are the right ones, even if the epoch has not changed \
since its adoption.",
            outcome: "A change that passed its check under the previous placement is still on its way. Its epoch is still the next \
one, so it takes effect after the administrator was told that the move is complete.",
            expected: Killed(PlacementHolds),
        },
        CatalogueEntry {
            name: "outsider-added",
            title: "A member added by hand",
            change: "A node proposes a manual change without checking the regions of its new members.",
            outcome: "The leader removes that member again, but by then it has received the data.",
            expected: Killed(NoOutsider),
        },
        CatalogueEntry {
            name: "stopped-unretired",
            title: "A replica that stops too soon",
            change: "A replica stops as soon as the catalogue's newest configuration lacks it.",
            outcome: "The old configuration is not retired yet. If the leader fails now, the next one needs a quorum of the old \
members, and they no longer answer.",
            expected: Killed(StoppedRetired),
        },
        CatalogueEntry {
            name: "erased-unretired",
            title: "A replica that is erased too soon",
            change: "A node erases its replica as soon as the catalogue's newest configuration lacks it.",
            outcome: "The new members may not have the last slots of the old configuration yet. Acknowledged writes can then be \
on no disk at all.",
            expected: Killed(ErasedRetired),
        },
    ],
};
