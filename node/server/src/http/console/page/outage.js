// The effect of the simulated failures: what stops, and what keeps working.

import { draw, html } from "./dom.js";
import { failedLinks } from "./links.js";
import { capital, list, micros, spare } from "./words.js";

/** Lists the failed nodes, naming a whole region instead of its nodes. */
function names(view, gone) {
  const whole = view.regions.filter((region) => view.members.filter((member) => member.region === region).every((member) => gone.has(member.node)));
  const single = view.members.filter((member) => gone.has(member.node) && !whole.includes(member.region));
  return list([...whole, ...single.map((member) => member.name)]);
}

/** Describes the simulated verdict, which covers all keyspaces and the failed links. */
function keyspaceLines(simulated) {
  if (!simulated) return [["warn", "This node cannot tell which keyspaces would stop."]];
  const { keyspaces, tolerance } = simulated;
  const named = (matches) => keyspaces.filter(matches).map(({ name }) => name);
  const [stopped, unknown] = ["stopped", "unknown"].map((wanted) => named(({ state }) => state === wanted));
  const stuck = named(({ state, can_elect }) => state === "working" && !can_elect);
  const several = keyspaces.length > 1;
  return [
    stopped.length > 0 && ["bad", several ? `Writes stop in ${stopped.length} of ${keyspaces.length} keyspaces.` : "Writes stop."],
    stopped.length > 0 && ["", `That affects ${list(stopped, 5)}. Acknowledged data is kept on the disks of the missing nodes.`],
    simulated.state === "working" && ["good", several ? `Writes continue in all ${keyspaces.length} keyspaces.` : "Writes continue."],
    unknown.length > 0 && ["warn", `The effect on ${list(unknown, 3)} is unknown.`],
    stuck.length > 0 && ["warn", `No new leader could be elected in ${list(stuck, 3)}.`],
    tolerance && ["", tolerance.nodes ? `${capital(spare(tolerance))} could fail as well.` : "No other node could fail."],
  ].filter(Boolean);
}

function lines(view, gone, told, before) {
  const name = (node) => view.members.find((member) => member.node === node)?.name ?? "another node";
  const lost = gone.has(view.leader);
  if (!told.writes) {
    const why = lost && !told.elections ? "The leader is gone, and too few nodes are left to elect another one." : "Too few nodes are left to commit anything.";
    return [["bad", "Writes stop."], ["", `${why} Acknowledged data is kept on the disks of the missing nodes.`]];
  }
  const slower = told.commit !== null && told.commit > 1.1 * (before?.commit ?? Infinity);
  const time = told.commit === null ? "" : ` A commit takes ${micros(told.commit)}${slower ? `, not ${micros(before.commit)}` : ""}.`;
  const leader = lost ? `After an election ${name(told.leader)} leads.` : "";
  const both = told.electing && told.committing;
  const more = both && spare({ nodes: Math.min(told.electing.nodes, told.committing.nodes), regions: Math.min(told.electing.regions, told.committing.regions) });
  return [
    ["good", "Writes continue."],
    ["", `${leader}${time}`.trim()],
    told.elections ? ["", more ? `${capital(more)} could fail as well.` : "No other node could fail."] : ["bad", "But if the leader fails too, no other one can be elected."],
  ];
}

export function showOutage(root, { view, gone, told, before, simulated }, back) {
  const adapts = [...view.protection, ...view.listed].some(({ goal }) => goal?.adapt);
  draw(root, [[...gone], told, simulated, view.leader, adapts], () => {
    if (!gone.size || !told) return [];
    const said = view.keyspaces.length || failedLinks(view).length ? keyspaceLines(simulated) : lines(view, gone, told, before).filter(([, text]) => text);
    return html(
      "div", { class: "card outage" },
      html("h2", null, `Without ${names(view, gone)}`),
      ...said.map(([kind, text]) => html("p", { class: kind || null }, text)),
      adapts ? html("p", { class: "quiet" }, "This assumes that they fail at the same time. While writes continue, the quorum system adapts within seconds, and may then tolerate more.") : null,
      html("button", { type: "button", click: back, "data-stay": "back" }, "Reset simulation"),
    );
  });
}
