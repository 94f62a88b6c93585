// The placement of each keyspace that has one: its regions and nodes, the progress of a move, and unerased copies.

import { command, draw, html, table } from "./dom.js";
import { list, quoted } from "./words.js";

const HEADS = ["keyspace", "state", "regions", "nodes", "continuous backup"];
const BACKUPS = { cluster: "the cluster's", none: "none" };

/** Returns the entries of `/v1/keyspaces` that have a placement. */
const placed = (view) => view.listed.filter(({ placement, deleted }) => placement && deleted === null);

/** Returns the entry of a keyspace that is placed in other regions than this node's, if it is. */
export const remote = (view, name) => placed(view).find((keyspace) => keyspace.name === name && keyspace.remote);

/** Names the regions of a placement. */
export const regionsOf = ({ placement }) => list(placement.regions) || "all nodes";

/** Returns the severity and the state of a placement in a few words. */
function state({ placement: { met, unerased }, following, blocked }) {
  const move = !met && (blocked ? `the move is blocked: ${following}` : following ? `moving: ${following}` : "moving");
  const copies = unerased.length > 0 && `${list(unerased)} ${unerased.length === 1 ? "has not erased its copy" : "have not erased their copies"}`;
  const text = [move, copies].filter(Boolean).join("; ");
  return [move && blocked ? "bad" : text ? "warn" : "good", text || "met"];
}

/** Returns the warnings about placements for the health summary. A move that makes progress is none. */
export function placementWarnings(view) {
  const named = (keyspaces) => list(keyspaces.map(({ name }) => name), 3);
  const stuck = placed(view).filter(({ placement, blocked }) => !placement.met && blocked);
  const copied = placed(view).filter(({ placement }) => placement.unerased.length);
  const nodes = list([...new Set(copied.flatMap(({ placement }) => placement.unerased))], 4);
  return [
    stuck.length > 0 && { title: "Writes work, but a move is blocked.", text: `The move of ${named(stuck)} is blocked: ${stuck[0].following}` },
    copied.length > 0 && { title: "Writes work, but data remains outside its regions.", text: `Copies of ${named(copied)} remain on ${nodes}.` },
  ].filter(Boolean);
}

function row(keyspace) {
  const { name, members, placement } = keyspace;
  const cell = (label, value, kind) => html("td", { "data-name": label, class: kind }, value);
  const [kind, text] = state(keyspace);
  return html(
    "tr", null,
    html("th", { scope: "row" }, name),
    cell("state", text, kind === "good" ? kind : `${kind} long`),
    cell("regions", regionsOf(keyspace)),
    cell("nodes", list(members), "long"),
    cell("continuous backup", BACKUPS[placement.backup] ?? placement.backup, "long"),
  );
}

function commands(view) {
  const region = quoted(view.members.find((member) => member.node === view.node)?.region ?? view.regions[0]);
  const lines = [
    ["To preview a move to this region", `synod keyspace place NAME --regions ${region} --home ${region} --backup none --dry-run`],
    ["To put a keyspace on all nodes again", "synod keyspace place NAME --all-nodes"],
  ];
  return lines.flatMap(([purpose, line]) => [html("p", { class: "quiet" }, purpose), command(line)]);
}

/** Draws the table of placements. It is hidden while `default`, which is always on all nodes, is the only keyspace. */
export function showPlacement(section, root, view) {
  section.hidden = !view.keyspaces.length;
  if (!root.hasChildNodes()) {
    // Draw the commands only once, so that a text selection survives updates of the table.
    root.append(html("div"), html("details", null, html("summary", null, "Commands for placement"), ...commands(view)));
  }
  const rows = placed(view).map(row);
  draw(root.firstChild, rows.map((line) => line.textContent), () => rows.length > 0 && table("Placement", HEADS, rows));
}
