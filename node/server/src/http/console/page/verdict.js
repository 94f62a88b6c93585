// Is the cluster healthy, and what may still be lost: one sentence, with its reasons.

import { draw, html } from "./dom.js";
import { least } from "./keyspaces.js";
import { absence, capital, count, list, span, spare, votes } from "./words.js";

const names = (members) => list(members.map((member) => member.name));

/** How bad it is, in a sentence, and what that means. */
export function judge(view) {
  const others = view.members.filter((member) => member.node !== view.node);
  const away = view.members.filter((member) => !votes(member));
  const reasons = away.map((member) => `${member.name} ${absence(member)}.`).join(" ");
  const reached = others.filter((member) => member.up);
  const { elections, may_still_be_lost: left } = view.now;
  const more = spare(least(left));
  if (others.length && !reached.length) {
    return {
      level: "bad",
      title: "This node is cut off.",
      text: `It reaches none of the other ${count(others.length, "node")}, so it cannot tell whether they work. Open the console of another node, and check the network of this one.`,
    };
  }
  if (view.no_writes?.startsWith("alarm ")) return alarm(view.no_writes);
  if (view.no_writes) {
    const why = {
      "no leader": elections ? "There is no leader at the moment. An election should take a few seconds." : "There is no leader, and too few nodes answer to elect one.",
      "the leader reaches too few": "The leader reaches too few nodes to commit anything.",
      "too few nodes vote": "Too few nodes vote.",
      "a backup is being restored": "A backup is being restored. If that has stopped, repeat its command.",
      "the disks are full": "The disks are full. Nodes accept writes again when there is free space.",
    }[view.no_writes];
    return { level: "bad", title: "Writes have stopped.", text: `${why} ${reasons} Acknowledged data is kept.` };
  }
  const stopped = view.keyspaces.filter((keyspace) => keyspace.no_writes);
  if (stopped.length) {
    const why = stopped.map((keyspace) => `In ${keyspace.name}: ${[keyspace.no_writes, ...keyspace.abstentions].join("; ")}.`);
    return { level: "bad", title: `Writes have stopped in ${list(stopped.map((keyspace) => keyspace.name))}.`, text: `${why.join(" ")} The keyspace default works.` };
  }
  if (!elections) {
    return {
      level: "bad",
      title: "Writes work, but a new leader could not be elected.",
      text: `If the leader fails now, writes stop until ${names(away) || "more nodes"} ${away.length === 1 ? "is" : "are"} back. ${reasons}`,
    };
  }
  const may = more ? `${capital(more)}, may still be lost.`.replace(/^(Any \d+ \w+), may/, "$1 may") : "No further node may be lost.";
  if (away.length) return { level: "warn", title: `Writes work without ${names(away)}.`, text: `${may} ${reasons}` };
  const weakened = view.keyspaces.filter((keyspace) => keyspace.abstentions.length || keyspace.failed);
  if (weakened.length) {
    const why = weakened.map((keyspace) => `In ${keyspace.name}: ${keyspace.failed ? "NOT SERVED by this node" : keyspace.abstentions.join("; ")}.`);
    return { level: "warn", title: `Not every node votes in ${list(weakened.map((keyspace) => keyspace.name))}.`, text: `${why.join(" ")} The keyspace default works.` };
  }
  if (!more) return { level: "warn", title: "Writes work.", text: "But the loss of a single node may stop them." };
  return { level: "good", title: "All is well.", text: may };
}

/** What an alarm that is up for all nodes means, and how it ends. */
function alarm(reason) {
  if (!reason.includes("NOSPACE")) {
    return { level: "bad", title: "Writes have stopped.", text: `${capital(reason)}. Compare them (etcdctl endpoint hashkv) before you lower it.` };
  }
  return {
    level: "bad",
    title: "Clients can add nothing.",
    text: `${capital(reason)}. Keys can be read and deleted. Delete some or raise the quota, compact, and then run: etcdctl alarm disarm`,
  };
}

/** The losses that each phase survives, as a small table. */
function table({ phase1, phase2 }) {
  const cell = (value) => html("td", { class: value === 0 ? "warn" : null }, String(value ?? "?"));
  const cells = (phase) => (phase.node === -1 ? [html("td", { class: "bad", colspan: 3 }, "impossible")] : [phase.node, phase.zone, phase.region].map(cell));
  const row = (name, phase) => html("tr", null, html("th", { scope: "row" }, name), ...cells(phase));
  return html(
    "table",
    { class: "spare" },
    html("caption", null, "Losses that the cluster still survives"),
    html("thead", null, html("tr", null, html("td"), ...["nodes", "zones", "regions"].map((name) => html("th", { scope: "col" }, name)))),
    html("tbody", null, row("for writes", phase2), row("for elections", phase1)),
  );
}

function elsewhere(view) {
  const pages = (view?.members ?? []).filter((member) => member.page && member.node !== view.node);
  if (!pages.length) return null;
  const links = pages.map((member) => html("a", { href: `${location.protocol}//${member.page.endpoint}/console/` }, member.name));
  return html("p", null, "Ask another node: ", ...links.flatMap((link, index) => (index ? [", ", link] : [link])));
}

function change(view) {
  return view.next_system && html("p", { class: "note" }, `The quorum system is being changed to ${view.next_system}.`);
}

export function showVerdict(root, view) {
  const { level, title, text } = judge(view);
  document.title = `${level === "good" ? "" : "● "}${view.cluster} – Synod`;
  draw(root, [level, title, text, view.now.may_still_be_lost, view.next_system], () => [
    html("div", { class: `say ${level}` }, html("h1", null, title), html("p", null, text), change(view), level === "bad" && elsewhere(view)),
    table(view.now.may_still_be_lost),
  ]);
}

/** The node itself does not answer: `view` is its last answer, `seconds` ago. */
export function showSilence(root, view, seconds, reason) {
  const title = reason ? "This node has no answer yet." : "This node does not answer.";
  const text = reason ?? `${view ? `What you see below is ${span(Math.round(seconds / 5) * 5)} old. ` : ""}Check that it runs, and that the network reaches it. This page tries again.`;
  document.title = "● Synod";
  draw(root, [title, text], () => html("div", { class: "say bad" }, html("h1", null, title), html("p", null, text), elsewhere(view)));
}
