// The survival goal of each keyspace, the nodes that count as lost, and the leader's last change of the quorum system.

import { command, draw, html, table } from "./dom.js";
import { list, moment, quoted } from "./words.js";

const HEADS = ["keyspace", "survives losing", "adapts", "state", "last change"];
const CAUSES = { goal: "derived from the goal", nodes_lost: "adapted to lost nodes", nodes_back: "adapted to nodes that are back" };

const names = (view, nodes) => list(nodes.map((node) => view.members.find((member) => member.node === node)?.name ?? `node ${node}`));

const UNMET = "not met with the nodes' current labels and disks";
const unmetGoals = (view) => (view.verdict?.keyspaces ?? []).filter(({ goal }) => goal === "unmet").map(({ name }) => name);

/** Returns the severity and the state of a goal in a few words. */
function state(view, { problem, in_force, lost }) {
  const missing = lost.length > 0 && `${names(view, lost)} ${lost.length === 1 ? "counts" : "count"} as lost`;
  const trouble = problem ? `cannot be met: ${problem}` : !in_force && "not in force yet";
  const text = [trouble, missing].filter(Boolean).join("; ");
  return [problem ? "bad" : text ? "warn" : "good", text || "in force"];
}

/** Returns the warnings about goals for the health summary. Keyspaces with the same warning share one. */
export function goalWarnings(view) {
  const troubled = view.protection.filter(({ goal }) => goal && (goal.problem || goal.lost.length));
  const texts = troubled.map(({ goal }) => state(view, goal)[1]);
  const title = "Writes work, but a survival goal needs attention.";
  const warnings = [...new Set(texts)].map((text) => {
    const keyspaces = troubled.filter((_, index) => texts[index] === text).map(({ keyspace }) => keyspace);
    return { title, text: `Survival goal of ${list(keyspaces, 3)}: ${text}.` };
  });
  const unmet = unmetGoals(view);
  return unmet.length ? [{ title, text: `Survival goal of ${list(unmet, 3)}: ${UNMET}.` }, ...warnings] : warnings;
}

function lastChange(change) {
  if (!change) return "–";
  const system = (label, text) => html("small", null, `${label} `, html("code", null, text));
  return html("div", null, `${CAUSES[change.reason] ?? change.reason}, ${moment(change.unix_seconds)}`, system("from", change.from), system("to", change.to));
}

function row(view, { keyspace, home, goal }) {
  const cell = (label, value, kind) => html("td", { "data-name": label, class: kind }, value);
  const [kind, text] = goal.in_force && unmetGoals(view).includes(keyspace) ? ["bad", UNMET] : state(view, goal);
  return html(
    "tr", null,
    html("th", { scope: "row" }, keyspace, home ? html("small", null, `home: ${home}`) : null),
    cell("survives losing", `any ${goal.survive}`),
    cell("adapts", goal.adapt ? "yes" : "no"),
    cell("state", text, kind === "good" ? kind : `${kind} long`),
    cell("last change", lastChange(goal.last_change), goal.last_change && "long"),
  );
}

/** Returns the names of the voting members that share their region, and whose zone is unknown. */
function withoutZone({ members }) {
  const voters = members.filter((member) => member.part !== "learner");
  const sharesRegion = (member) => voters.some((other) => other !== member && other.region === member.region);
  return voters.filter((member) => member.zone === member.region && sharesRegion(member)).map((member) => member.name);
}

/** The commands for the first keyspace without a goal, or else for `default`. */
function commands({ keyspace, home }, leaderRegion, zoneless) {
  const start = `synod keyspace goal ${keyspace}`;
  const lines = [
    zoneless.length > 0 && [`To survive a zone, first record the zones of ${list(zoneless, 5)}`, `synod member update ${quoted(zoneless[0])} --zone ZONE`],
    ["To commit in the home region, and survive the loss of any zone", `${start} --survive zone --home ${quoted(home || leaderRegion)} --accept-risk one-region --dry-run`],
    ["To commit in two regions, survive the loss of any region, and adapt to lost nodes", `${start} --survive region --adapt --dry-run`],
    ["To end a goal, and keep the quorum system", `${start} --none`],
  ].filter(Boolean);
  return html(
    "details", null,
    html("summary", null, "Commands for goals"),
    ...lines.flatMap(([purpose, line]) => [html("p", { class: "quiet" }, purpose), command(line)]),
    html("p", { class: "quiet" }, "With --dry-run, a command only shows what would change."),
  );
}

export function showGoals(root, view) {
  const rows = view.protection.filter(({ goal }) => goal).map((keyspace) => row(view, keyspace));
  const without = view.protection.filter(({ goal }) => !goal);
  const others = rows.length ? `Without a goal: ${list(without.map(({ keyspace }) => keyspace), 10)}.` : "No keyspace has a goal.";
  const example = without[0] ?? view.protection[0];
  const leaderRegion = view.members.find((member) => member.node === view.leader)?.region ?? view.regions[0];
  const zoneless = withoutZone(view);
  draw(root, [rows.map((line) => line.textContent), others, zoneless, example.keyspace, example.home || leaderRegion], () => [
    rows.length > 0 && table("Survival goals", HEADS, rows),
    without.length > 0 && html("p", { class: "remark" }, others),
    commands(example, leaderRegion, zoneless),
  ]);
}
