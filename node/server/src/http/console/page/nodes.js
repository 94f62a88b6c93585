// The state of each node, and the commands that change it.

import { cell, commands, draw, html, table } from "./dom.js";
import { absence, count, rate, size, span, votes } from "./words.js";

/** The state of a node in a few words. */
function notes(view, member) {
  const { page } = member;
  if (view.outdated) return member.node === view.node ? ["bad", view.outdated.state] : ["warn", "unknown"];
  if (!votes(member)) return ["bad", absence(member) + (member.on_leave ? ", in maintenance" : "")];
  if (member.on_leave && !page?.draining) return ["warn", "in maintenance: may stop"];
  if (!page) return ["warn", "reports no status"];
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
  const memory = page?.memory;
  const [kind, text] = notes(view, member);
  return html(
    "tr",
    { "data-key": member.node },
    html(
      "th",
      { scope: "row" },
      member.name,
      html("small", null, `${member.region}${member.zone === member.region ? "" : `, ${member.zone}`}`),
    ),
    cell("state", text, kind),
    cell("role", role(view, member)),
    cell("requests", page ? rate(page.requests_per_second) : "–"),
    cell("data", page ? size(page.store_bytes) : "–"),
    cell("disk free", page?.disk.total_bytes ? size(page.disk.free_bytes) : "–"),
    cell("memory budget", memory ? `${size(memory.used_bytes)} of ${size(memory.budget_bytes)}` : "–"),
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
  const rows = view.members.map((member) => row(view, member));
  draw(root, table("Nodes", HEADS, rows), commands("Commands for nodes", COMMANDS));
}
