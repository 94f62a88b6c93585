// The survival goal of each keyspace, the nodes that count as lost, and the leader's last change of the quorum system.

import { cell, commands, draw, foldedTable, html } from "./dom.js";
import { stateCell, worstFirst } from "./levels.js";
import { list, moment, quoted } from "./words.js";

const HEADS = ["keyspace", "survives losing", "adapts", "state", "last change"];
const CAUSES = {
  goal: "derived from the goal",
  nodes_lost: "adapted to lost nodes",
  nodes_back: "adapted to nodes that are back",
};

function lastChange(change) {
  if (!change) return "–";
  const system = (label, text) => html("small", null, `${label} `, html("code", null, text));
  return html(
    "div",
    null,
    `${CAUSES[change.reason] ?? change.reason}, ${moment(change.unix_seconds)}`,
    system("from", change.from),
    system("to", change.to),
  );
}

function row({ keyspace, home, goal, goal_state }) {
  return html(
    "tr",
    { "data-key": keyspace },
    html("th", { scope: "row" }, keyspace, home ? html("small", null, `home: ${home}`) : null),
    cell("survives losing", goal ? `any ${goal.survive}` : "–"),
    cell("adapts", goal ? (goal.adapt ? "yes" : "no") : "–"),
    stateCell(goal_state),
    cell("last change", lastChange(goal?.last_change), goal?.last_change && "long"),
  );
}

/** Returns the names of the voting members that share their region, and whose zone is unknown. */
function withoutZone({ members }) {
  const voters = members.filter((member) => member.part !== "learner");
  const sharesRegion = (member) => voters.some((other) => other !== member && other.region === member.region);
  return voters.filter((member) => member.zone === member.region && sharesRegion(member)).map((member) => member.name);
}

/** The commands for the first keyspace without a goal, or else for `default`. */
function goalCommands({ keyspace, home }, leaderRegion, zoneless) {
  const start = `synod keyspace goal ${keyspace}`;
  const lines = [
    zoneless.length > 0 && [
      `To survive a zone, first record the zones of ${list(zoneless, 5)}`,
      `synod member update ${quoted(zoneless[0])} --zone ZONE`,
    ],
    [
      "To commit in the home region, and survive the loss of any zone",
      `${start} --survive zone --home ${quoted(home || leaderRegion)} --accept-risk one-region --dry-run`,
    ],
    [
      "To commit in two regions, survive the loss of any region, and adapt to lost nodes",
      `${start} --survive region --adapt --dry-run`,
    ],
    ["To end a goal, and keep the quorum system", `${start} --none`],
  ].filter(Boolean);
  return commands(
    "Commands for goals",
    lines,
    html("p", { class: "quiet" }, "With --dry-run, a command only shows what would change."),
  );
}

export function showGoals(root, view) {
  const withGoal = view.protection.filter(({ goal_state }) => goal_state);
  const rows = worstFirst(withGoal, ({ goal_state }) => goal_state).map(row);
  const without = view.protection.filter(({ goal_state }) => !goal_state);
  const others = rows.length
    ? `Without a goal: ${list(
        without.map(({ keyspace }) => keyspace),
        10,
      )}.`
    : "No keyspace has a goal.";
  const example = without[0] ?? view.protection[0];
  const leaderRegion = view.members.find((member) => member.node === view.leader)?.region ?? view.regions[0];
  draw(
    root,
    foldedTable("Survival goals", HEADS, rows),
    without.length > 0 && html("p", { class: "remark" }, others),
    goalCommands(example, leaderRegion, withoutZone(view)),
  );
}
