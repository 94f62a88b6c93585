// The placement of each keyspace that has one: its regions and nodes, the progress of a move, and unerased copies.

import { cell, commands, draw, foldedTable, html } from "./dom.js";
import { stateCell, worstFirst } from "./levels.js";
import { list, quoted } from "./words.js";

const HEADS = ["keyspace", "state", "regions", "nodes", "continuous backup"];
const BACKUPS = { cluster: "the cluster's", none: "none" };

/** Returns the entries of `/v1/keyspaces` that have a placement. */
const placed = (view) => view.listed.filter(({ placement, deleted }) => placement && deleted === null);

/** Returns the entry of a keyspace that is placed in other regions than this node's, if it is. */
export const remote = (view, name) => placed(view).find((keyspace) => keyspace.name === name && keyspace.remote);

/** Names the regions of a placement. */
export const regionsOf = ({ placement }) => list(placement.regions) || "all nodes";

function row({ keyspace, state }) {
  const { name, members, placement } = keyspace;
  return html(
    "tr",
    { "data-key": name },
    html("th", { scope: "row" }, name),
    stateCell(state),
    cell("regions", regionsOf(keyspace)),
    cell("nodes", list(members), "long"),
    cell("continuous backup", BACKUPS[placement.backup] ?? placement.backup, "long"),
  );
}

function placementCommands(view) {
  const region = quoted(view.members.find((member) => member.node === view.node)?.region ?? view.regions[0]);
  const lines = [
    [
      "To preview a move to this region",
      `synod keyspace place NAME --regions ${region} --home ${region} --backup none --dry-run`,
    ],
    ["To put a keyspace on all nodes again", "synod keyspace place NAME --all-nodes"],
  ];
  return commands("Commands for placement", lines);
}

/** Draws the table of placements. It is hidden while `default`, which is always on all nodes, is the only keyspace. */
export function showPlacement(section, root, view) {
  section.hidden = !view.keyspaces.length;
  const states = new Map(view.protection.map(({ keyspace, placement_state }) => [keyspace, placement_state]));
  const keyspaces = placed(view).map((keyspace) => ({ keyspace, state: states.get(keyspace.name) }));
  const rows = worstFirst(keyspaces, ({ state }) => state).map(row);
  draw(root, foldedTable("Placement", HEADS, rows), placementCommands(view));
}
