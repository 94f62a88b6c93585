// The state of each node, and the commands that change it.

import { command, draw, html } from "./dom.js";
import { absence, count, rate, size, span, votes } from "./words.js";

/** The state of a node in a few words. */
function notes(member) {
  const { page } = member;
  if (!votes(member)) return ["bad", absence(member) + (member.on_leave ? ", in maintenance" : "")];
  if (member.on_leave && !page?.draining) return ["warn", "in maintenance: may stop"];
  if (!page) return ["", "up; its admin port is not reachable from here"];
  if (page.catching_up) return ["warn", `catching up, ${page.catching_up.percent} %`];
  if (page.draining) return ["warn", "draining"];
  if (page.handing_over) return ["warn", "transferring leadership"];
  if (page.slow) return ["warn", "slow: avoids leadership"];
  if (page.lag > 1000) return ["warn", `${count(page.lag, "slot")} behind`];
  return ["good", "up"];
}

function role(view, member) {
  if (member.node === view.leader) return "leader";
  return { voter: "follower", acceptor: "acceptor (never leads)", learner: "learner (does not vote)" }[member.part];
}

function row(view, member) {
  const { page } = member;
  const [kind, text] = notes(member);
  const cell = (name, value) => html("td", { "data-name": name }, value);
  return html(
    "tr", null,
    html("th", { scope: "row" }, member.name, html("small", null, `${member.region}${member.zone === member.region ? "" : `, ${member.zone}`}`)),
    html("td", { "data-name": "state", class: kind }, text),
    cell("role", role(view, member)),
    cell("requests", page ? rate(page.requests_per_second) : "–"),
    cell("data", page ? size(page.store_bytes) : "–"),
    cell("disk free", page?.disk.total_bytes ? size(page.disk.free_bytes) : "–"),
    cell("memory budget", page?.memory ? `${size(page.memory.used_bytes)} of ${size(page.memory.budget_bytes)}` : "–"),
    cell("uptime", page ? span(page.uptime_seconds) : "–"),
    cell("version", page?.version ?? "–"),
  );
}

const HEADS = ["node", "state", "role", "requests", "data", "disk free", "memory budget", "uptime", "version"];
const COMMANDS = [
  ["To drain a node before stopping it, on its machine", "synod drain --wait 5m"],
  ["To list the nodes in maintenance", "synod maintenance"],
  ["To transfer leadership", "synod move-leader"],
  ["To list the members, and to see how to change them", "synod member list"],
];

export function showNodes(root, view) {
  if (!root.hasChildNodes()) {
    // Draw the commands only once, so that a text selection survives updates of the table.
    const commands = COMMANDS.flatMap(([purpose, line]) => [html("p", { class: "quiet" }, purpose), command(line)]);
    root.append(
      html("div", { class: "wide", tabindex: 0, role: "region", "aria-label": "Nodes" }),
      html("details", null, html("summary", null, "Commands for nodes"), ...commands),
    );
  }
  draw(root.firstChild, [view.members.map((member) => row(view, member).textContent), view.leader], () =>
    html("table", { class: "nodes" }, html("thead", null, html("tr", null, ...HEADS.map((head) => html("th", { scope: "col" }, head)))), html("tbody", null, view.members.map((member) => row(view, member)))),
  );
}
