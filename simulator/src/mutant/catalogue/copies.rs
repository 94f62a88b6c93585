//! A store that becomes the copy of a backup.

use super::Expected::Elsewhere;
use super::{Chapter, Entry};
use crate::judge::checker::Property::{Acknowledged, OneEffect, RealTime};

pub(super) const COPIES: Chapter = Chapter {
    title: "A backup that goes through the log",
    introduction: "A command restores a keyspace by proposing a backup in parts. It may die, be repeated, or run twice at once, so its \
proposals come late, twice, or beside those of another backup.",
    entries: &[
        Entry {
            name: "data-overwritten",
            title: "A restore over a client's keys",
            change: "A copy begins in a store that has data.",
            outcome: "The versions of the backup hide those that clients have written, or mix with them.",
            expected: Elsewhere(Acknowledged),
        },
        Entry {
            name: "rival-heeded",
            title: "Two backups in one store",
            change: "A step of another copy takes effect.",
            outcome: "The store gets some keys of each backup, and is neither of them.",
            expected: Elsewhere(RealTime),
        },
        Entry {
            name: "late-heeded",
            title: "A command that slept",
            change: "A step takes effect after the copy is open.",
            outcome: "A lease that a client has revoked is back.",
            expected: Elsewhere(Acknowledged),
        },
        Entry {
            name: "gap-taken",
            title: "A page that overtakes another",
            change: "A page takes effect although an earlier one is missing.",
            outcome: "The earlier one then looks like a repetition, and its keys are never copied.",
            expected: Elsewhere(RealTime),
        },
        Entry {
            name: "page-retaken",
            title: "A page that counts twice",
            change: "Versions that are copied already are taken again.",
            outcome: "An old version looks like the newest of its key, and attaches the key to a lease that it has left.",
            expected: Elsewhere(OneEffect),
        },
        Entry {
            name: "opened-early",
            title: "Half a store",
            change: "A copy opens although a part is missing.",
            outcome: "Clients read that keys do not exist, and the missing part comes too late.",
            expected: Elsewhere(RealTime),
        },
        Entry {
            name: "copy-written",
            title: "A write between the pages",
            change: "A client's command takes effect in a copy that is not open.",
            outcome: "It was accepted before the copy began, and gets a revision that the backup has given to another change.",
            expected: Elsewhere(Acknowledged),
        },
    ],
};
