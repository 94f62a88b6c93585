// The health summary: whether the cluster works and how many more failures it tolerates, with the reasons.

import { backupWarnings } from "./backup.js";
import { draw, html } from "./dom.js";
import { goalWarnings } from "./goals.js";
import { least } from "./keyspaces.js";
import { placementWarnings } from "./placement.js";
import { absence, capital, count, list, span, spare, votes } from "./words.js";

const names = (members) => list(members.map((member) => member.name));

/** Returns the severity, a headline and an explanation. */
export function assessHealth(view) {
  const others = view.members.filter((member) => member.node !== view.node);
  const away = view.members.filter((member) => !votes(member));
  const reasons = away.map((member) => `${member.name} ${absence(member)}.`).join(" ");
  const reached = others.filter((member) => member.up);
  const { elections, may_still_be_lost: left } = view.now;
  const more = spare(least(left));
  if (others.length && !reached.length) {
    return {
      level: "bad",
      title: "This node is isolated.",
      text: `It reaches none of the other ${count(others.length, "node")}, so it cannot tell whether they work. Open the console of another node, and check the network of this one.`,
    };
  }
  if (view.no_writes && view.blocking_alarms.length) return alarm(view);
  if (view.no_writes) {
    const text = [`${capital(view.no_writes)}.`, advice(view), reasons, "Acknowledged data is safe."].filter(Boolean).join(" ");
    return { level: "bad", title: "Writes have stopped.", text };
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
  const may = more ? `${capital(more)}, can still fail.`.replace(/^(Any \d+ \w+), can/, "$1 can") : "No further failure is tolerated.";
  if (away.length) return { level: "warn", title: `Writes work without ${names(away)}.`, text: `${may} ${reasons}` };
  const weakened = view.keyspaces.filter((keyspace) => keyspace.abstentions.length || keyspace.failed);
  if (weakened.length) {
    const why = weakened.map((keyspace) => `In ${keyspace.name}: ${keyspace.failed ? "NOT SERVED by this node" : keyspace.abstentions.join("; ")}.`);
    return { level: "warn", title: `Not every node votes in ${list(weakened.map((keyspace) => keyspace.name))}.`, text: `${why.join(" ")} The keyspace default works.` };
  }
  if (!more) return { level: "warn", title: "Writes work.", text: "But the loss of a single node may stop them." };
  return { level: "good", title: "The cluster is healthy.", text: may };
}

/** Returns what to expect or to do while writes do not work, if there is anything to add to the reason. */
function advice(view) {
  if (view.members.some((member) => member.page?.disk.enough === false)) return "A node with a full disk accepts writes again when space is freed.";
  if (view.leader === null) return view.now.elections ? "An election should take a few seconds." : "Too few nodes are available to elect a leader.";
  return view.restoring ? "If the restore has stopped, repeat its command." : "";
}

/** Explains a cluster-wide alarm, and how to clear it. */
function alarm({ no_writes: reason, blocking_alarms: alarms }) {
  if (alarms.includes("CORRUPT")) {
    return { level: "bad", title: "Writes have stopped.", text: `${capital(reason)}. Compare them (etcdctl endpoint hashkv) before you disarm the alarm.` };
  }
  return {
    level: "bad",
    title: "Clients cannot add data.",
    text: `${capital(reason)}. Keys can be read and deleted. Delete some or raise the quota, compact, and then run: etcdctl alarm disarm`,
  };
}

/** The failures that each phase tolerates, as a small table. */
function table({ phase1, phase2 }) {
  const cell = (value) => html("td", { class: value === 0 ? "warn" : null }, String(value ?? "?"));
  const cells = (phase) => (phase.node === -1 ? [html("td", { class: "bad", colspan: 3 }, "impossible")] : [phase.node, phase.zone, phase.region].map(cell));
  const row = (name, phase) => html("tr", null, html("th", { scope: "row" }, name), ...cells(phase));
  return html(
    "table",
    { class: "spare" },
    html("caption", null, "Further failures tolerated"),
    html("thead", null, html("tr", null, html("td"), ...["nodes", "zones", "regions"].map((name) => html("th", { scope: "col" }, name)))),
    html("tbody", null, row("for writes", phase2), row("for elections", phase1)),
  );
}

function elsewhere(view) {
  const pages = (view?.members ?? []).filter((member) => member.page && member.node !== view.node);
  if (!pages.length) return null;
  const links = pages.map((member) => html("a", { href: `${location.protocol}//${member.page.endpoint}/console/` }, member.name));
  return html("p", null, "Try another node: ", ...links.flatMap((link, index) => (index ? [", ", link] : [link])));
}

function change(view) {
  return view.next_system && html("p", { class: "note" }, `The quorum system is being changed to ${view.next_system}.`);
}

export function showVerdict(root, view) {
  const health = assessHealth(view);
  const warnings = [...backupWarnings(view), ...goalWarnings(view), ...placementWarnings(view)];
  // A problem with writes or votes is more urgent, and keeps the headline.
  const { level, title, text } = health.level === "good" && warnings.length ? { ...health, level: "warn", title: warnings[0].title } : health;
  const notes = warnings.map((warning) => html("p", { class: "warn" }, warning.text));
  document.title = `${level === "good" ? "" : "● "}${view.cluster} – Synod`;
  draw(root, [level, title, text, warnings, view.now.may_still_be_lost, view.next_system], () => [
    html("div", { class: `say ${level}` }, html("h1", null, title), html("p", null, text), notes, change(view), level === "bad" && elsewhere(view)),
    table(view.now.may_still_be_lost),
  ]);
}

/** Shows that the node does not respond. `view` is its last response, from `seconds` ago. */
export function showSilence(root, view, seconds, reason) {
  const title = reason ? "This node is not ready yet." : "This node does not respond.";
  const text = reason ?? `${view ? `The data below is ${span(Math.round(seconds / 5) * 5)} old. ` : ""}Check that it runs, and that the network reaches it. This page keeps retrying.`;
  document.title = "● Synod";
  draw(root, [title, text], () => html("div", { class: "say bad" }, html("h1", null, title), html("p", null, text), elsewhere(view)));
}
