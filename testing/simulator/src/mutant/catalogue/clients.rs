//! Mutants of the replies to clients.

use super::ExpectedResult::{Elsewhere, Killed};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Applied, ExactlyOnce, LateWrites, Liveness};

pub(super) const CLIENTS: Chapter = Chapter {
    title: "Replies to clients",
    introduction: "A request ends as done, as refused, which means certainly not done, or as unknown. Commands travel from the node that \
received them to the leader, messages are duplicated, and leaders change: each of these can make a command take effect twice, or after it was refused. So commands are numbered, and each takes effect once, even if it is chosen several times.",
    entries: &[
        CatalogueEntry {
            name: "forward-taken-twice",
            title: "A forwarded command, accepted twice",
            change: "A leader accepts every `Forward` that arrives, even one that the network delivers a second time.",
            outcome: "The command is proposed in two slots.",
            expected: Killed(ExactlyOnce),
        },
        CatalogueEntry {
            name: "repeat-refused",
            title: "A repeated forward, refused",
            change: "A leader that has accepted a `Forward` refuses its duplicate.",
            outcome: "The node that sent it believes the refusal, which is about the duplicate only, and sends the command to the next \
leader.",
            expected: Killed(ExactlyOnce),
        },
        CatalogueEntry {
            name: "earlier-process-refuses",
            title: "A refusal in the name of an earlier process",
            change: "A restarted leader refuses commands that were forwarded to it under a ballot of its earlier process.",
            outcome: "That process may have proposed them, and the restarted one does not know. It must not answer.",
            expected: Killed(ExactlyOnce),
        },
        CatalogueEntry {
            name: "repeat-applied",
            title: "Chosen twice, and applied twice",
            change: "State machines do not check whether they have applied a command before.",
            outcome: "A command with an unknown outcome is resent to the next leader. The old proposal was not in that leader's quorum, and a \
later one brings it back: now the command is in the log twice. Its number must make the second one harmless.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "earlier-process-applied",
            title: "A session from the past",
            change: "A command of an earlier process of its node starts a new session.",
            outcome: "The state forgot that process's finished commands when the next process began. So a late duplicate takes effect as a \
new command.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "doubt-forgotten",
            title: "In doubt once, and refused later",
            change: "A command that is resent to a second leader counts as one that no leader has seen yet.",
            outcome: "The second leader refuses it, or there is no leader until its deadline, and its client is told that it was certainly not \
done. The first leader's proposal may still be found.",
            expected: Killed(ExactlyOnce),
        },
        CatalogueEntry {
            name: "late-taken",
            title: "Proposed after the deadline",
            change: "A command whose deadline passed before its node processed it is proposed.",
            outcome: "Its client has given up. It may have asked another node, or reported a failure, and then the command takes effect.",
            expected: Killed(ExactlyOnce),
        },
        CatalogueEntry {
            name: "doubt-refused",
            title: "In doubt, and refused",
            change: "When the leader changes, commands whose outcome is unknown are refused.",
            outcome: "The new leader does not know the command, but a later one may still find it.",
            expected: Killed(ExactlyOnce),
        },
        CatalogueEntry {
            name: "unknown-is-refused",
            title: "Unknown, reported as refused",
            change: "The node's edge answers its clients \"refused\" where the core said \"unknown\".",
            outcome: "The same mistake, one layer further out.",
            expected: Killed(ExactlyOnce),
        },
        CatalogueEntry {
            name: "cancelled-resent",
            title: "Sent again for nobody",
            change: "A node sends a command again although its client has cancelled it.",
            outcome: "The command overwrites what the client has written through another node since.",
            expected: Killed(LateWrites),
        },
        CatalogueEntry {
            name: "withdrawal-ignored",
            title: "A withdrawal without effect",
            change: "A leader proposes a forwarded command that its node has withdrawn.",
            outcome: "A command that waited in a connection takes effect when the partition heals.",
            expected: Elsewhere(LateWrites),
        },
        CatalogueEntry {
            name: "retired-undrained",
            title: "A removal that does not wait",
            change: "A leader retires a configuration while a member that it removes has commands in flight.",
            outcome: "A planned removal ends writes with an unknown outcome.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "drain-reported-early",
            title: "A drain that is reported early",
            change: "A departing member reports the new configuration as in force while it has commands in flight.",
            outcome: "A heartbeat response overtakes a forwarded command, which then ends with an unknown outcome.",
            expected: Elsewhere(Liveness),
        },
    ],
};
