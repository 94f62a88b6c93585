//! Mutants of restoring a backup into a keyspace, and of migrating a live etcd.

use super::ExpectedResult::Elsewhere;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Acknowledged, ExactlyOnce, RealTime};

pub(super) const RESTORES: Chapter = Chapter {
    title: "Restoring a backup through the log",
    introduction: "A command restores a keyspace by proposing a backup in parts. It may crash, be repeated, or run twice at once, so its \
proposals arrive late, twice, or interleaved with those of another backup.",
    entries: &[
        CatalogueEntry {
            name: "data-overwritten",
            title: "A restore over a client's keys",
            change: "A restore begins in a store that has data.",
            outcome: "The versions of the backup hide those that clients have written, or mix with them.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "rival-heeded",
            title: "Two backups in one store",
            change: "A step of another restore takes effect.",
            outcome: "The store gets some keys of each backup, and is neither of them.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "late-heeded",
            title: "A delayed step",
            change: "A step takes effect after the restored keyspace is open.",
            outcome: "A lease that a client has revoked is back.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "gap-taken",
            title: "A page that overtakes another",
            change: "A page takes effect although an earlier one is missing.",
            outcome: "The earlier one then looks like a duplicate, and its keys are never copied.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "page-retaken",
            title: "A page that counts twice",
            change: "Versions that are already copied are written again.",
            outcome: "An old version looks like the newest of its key, and attaches the key to a lease that it has left.",
            expected: Elsewhere(ExactlyOnce),
        },
        CatalogueEntry {
            name: "opened-early",
            title: "Half a store",
            change: "A restored keyspace opens although a part is missing.",
            outcome: "Clients read that keys do not exist, and the missing part comes too late.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "copy-written",
            title: "A write between the pages",
            change: "A client's command takes effect in a keyspace that is still being restored.",
            outcome: "It was accepted before the restore began, and gets a revision that the backup has given to another change.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "rollback-incomplete",
            title: "A rollback to half a state",
            change: "A rollback switches although a page is missing.",
            outcome: "The keys of the missing pages are deleted.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "rollback-uncompacted",
            title: "A watch across a rollback",
            change: "A rollback does not compact the store.",
            outcome: "Clients keep what they have derived from the discarded writes, and see the versions of keys decrease.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "partial-switch-copied",
            title: "A backup in the middle of a switch",
            change: "A snapshot includes the versions of a switch that is still being applied.",
            outcome: "A store that is restored from it changes some keys by itself when it reaches their revision.",
            expected: Elsewhere(RealTime),
        },
    ],
};

pub(super) const MIGRATION: Chapter = Chapter {
    title: "Migrating a live etcd",
    introduction: "A command copies a running etcd into a keyspace, follows its changes, fences it, and opens the keyspace. Until then the keyspace is a *mirror* of its source. The command \
may crash or pause at any step while another continues, and etcd's watch may lose events.",
    entries: &[
        CatalogueEntry {
            name: "stranger-followed",
            title: "Two etcds in one keyspace",
            change: "A mirror applies the steps of another source.",
            outcome: "The keyspace gets some keys of each, and is neither of them.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "open-reclaimed",
            title: "Giving up after the switch",
            change: "A step of a mirror takes effect after it is open.",
            outcome: "The command believes that the keyspace will never open, and lets the old etcd write again. Both accept writes.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "abandon-forgotten",
            title: "A switch during the rollback",
            change: "A step of a mirror takes effect after it was abandoned.",
            outcome: "One command opens the keyspace while another removes the fence and deletes the keyspace.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "turn-ignored",
            title: "A command that pauses after the fence",
            change: "A step of an earlier attempt takes effect.",
            outcome: "One command pauses, another removes the fence, and the first resumes and opens the keyspace. Both stores accept writes.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "revision-missed",
            title: "Revision 7 after revision 5",
            change: "Changes take effect although they are not the next ones.",
            outcome: "The writes of revision 6 are missing, and so are their events.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "skip-unguarded",
            title: "A skip that comes late",
            change: "A mirror skips from any revision to any other.",
            outcome: "The revision goes back, behind changes that the store has already.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "loss-unnoticed",
            title: "An event that etcd has lost",
            change: "A change that does not follow from the last version of its key does not invalidate the last comparison.",
            outcome: "The last comparison still counts, and the keyspace opens with a hole in its history.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "page-overtaken",
            title: "A page from the past",
            change: "A page of any revision takes effect.",
            outcome: "It was read before a key was created or deleted, and undoes that.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "range-omitted",
            title: "A round that skips a range",
            change: "A page takes effect although it is not the next of its round.",
            outcome: "The round ends, and some keys were neither copied nor compared.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "difference-ignored",
            title: "A comparison that cannot fail",
            change: "Keys with another fingerprint count as equal.",
            outcome: "A deletion that the watch has lost is never repaired.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "past-rewritten",
            title: "A repair beneath a deletion",
            change: "A page adds a version that is not the newest of its key.",
            outcome: "The key is there on nodes that have garbage-collected the deletion, and missing on the others.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "compacted-unverified",
            title: "A compaction before the repair",
            change: "A mirror is compacted beyond the beginning of its last complete round.",
            outcome: "A version that was missed is older than the compacted revision, and can never be added.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "opened-behind",
            title: "The last writes stay behind",
            change: "A mirror opens at another revision than the source's last.",
            outcome: "The writes just before the fence are lost, and their revisions are given out again.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "opened-uncompared",
            title: "Open after a skip",
            change: "A mirror opens although its last round was not equal.",
            outcome: "Keys that changed in the skipped revisions have their old values.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "orphan-opened",
            title: "A lock for ever",
            change: "A mirror opens although the lease of a key is missing.",
            outcome: "No lease ends, so the key is never deleted.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "history-claimed",
            title: "An incomplete history",
            change: "A mirror keeps the history from the time when it was not equal.",
            outcome: "A read at an old revision misses keys, and a watch from there misses events.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "fence-assumed",
            title: "An unconfirmed fence",
            change: "A switch continues although the source has not confirmed its fence.",
            outcome: "The keyspace opens, and the old etcd still accepts writes.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "lifted-first",
            title: "A fence removed too soon",
            change: "A command removes its fence while the outcome of its `Open` is unknown.",
            outcome: "The `Open` was only slow. It takes effect, and both stores accept writes.",
            expected: Elsewhere(Acknowledged),
        },
        CatalogueEntry {
            name: "fence-shared",
            title: "Removing another command's fence",
            change: "A command removes every fence of its mirror.",
            outcome: "It also removes the fence of a switch that has begun meanwhile, and that switch opens the keyspace.",
            expected: Elsewhere(Acknowledged),
        },
    ],
};
