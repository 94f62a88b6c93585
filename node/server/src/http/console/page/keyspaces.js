// The table of keyspaces: the verdict on each, with failures first.

import { cell, draw, foldedTable, html } from "./dom.js";
import { regionsOf } from "./placement.js";
import { count, rate, size, spare } from "./words.js";

const HEADS = ["keyspace", "state", "tolerates losing", "goal", "placement", "home", "leader", "writes", "data"];
const SEVERITIES = ["bad", "warn", "good"];

/** Returns the severity, the state in a word or two, and the details. */
function stateOf(verdict, local, listed, simulated) {
  if (verdict.state === "stopped") return ["bad", "stopped", verdict.cause];
  if (simulated?.state === "stopped") return ["bad", "would stop", "in the simulation"];
  if (verdict.state !== "working") return ["warn", "unknown", verdict.cause];
  if (listed?.client_ca_missing)
    return ["bad", "closed to clients", "this replica has not loaded the keyspace's client CA"];
  const remarks = [local?.failed && local.unserved, local?.take_over, ...(local?.abstentions ?? [])].filter(Boolean);
  return [remarks.length ? "warn" : "good", "writes work", remarks.join("; ")];
}

function toleranceOf({ state, tolerance, can_elect }) {
  if (state === "stopped") return [null, "–"];
  if (!tolerance) return ["warn", "unknown"];
  if (!can_elect) return ["bad", "nothing", "no leader could be elected"];
  return tolerance.nodes ? [null, ...spare(tolerance).split(", ")] : ["warn", "nothing"];
}

function goalOf({ goal }, listed) {
  if (!goal) return [null, "–"];
  return [
    goal === "met" ? null : "warn",
    goal === "unmet" ? "not met" : goal,
    listed?.goal && `survive a ${listed.goal.survive}`,
  ];
}

function placementOf({ placement, erased }, listed) {
  if (!placement) return [null, "all nodes"];
  const regions = listed?.placement?.regions.length ? `only in ${regionsOf(listed)}` : null;
  if (placement !== "met") return ["warn", "not met", regions];
  if (erased === "unmet") return ["warn", "copies remain", regions];
  return [null, erased === "met" ? "met" : "met, erasure unknown", regions];
}

const homeOf = (local, listed) => local?.home || listed?.home;

function leaderOf(view, { state }, local, listed) {
  const leader = view.members.find((member) =>
    listed?.remote ? member.node === listed.leader : member.name === local?.leader,
  );
  if (!leader || state !== "working") return [null, "–"];
  const home = homeOf(local, listed);
  return home && home !== leader.region
    ? ["warn", leader.name, `${leader.region}, not at home`]
    : [null, leader.name, leader.region];
}

/** Returns the size of a replica's store, and its share of the keyspace's quota. */
function dataOf(replica, listed) {
  if (!replica || replica.unserved || (replica.remote && !replica.store_bytes)) return [null, "–"];
  if (!listed?.quota_bytes) return [null, size(replica.store_bytes)];
  const percent = Math.floor((100 * replica.store_bytes) / listed.quota_bytes);
  return [
    percent >= 100 ? "bad" : percent >= 80 ? "warn" : null,
    size(replica.store_bytes),
    `${percent} % of ${size(listed.quota_bytes)}`,
  ];
}

/** Returns the contents of a keyspace's row. `local` is its entry in `/v1/cluster`, and `listed` in `/v1/keyspaces`. */
function describe(view, verdict, [local, listed, simulated]) {
  const served = local && !local.unserved;
  const cells = [
    view.outdated ? ["warn", "unknown"] : stateOf(verdict, local, listed, simulated),
    toleranceOf(verdict),
    goalOf(verdict, listed),
    placementOf(verdict, listed),
    [null, homeOf(local, listed) || "–"],
    leaderOf(view, verdict, local, listed),
    [null, served ? rate(local.writes_per_second) : "–"],
    dataOf(served ? local : listed?.remote && listed, listed),
  ];
  const worst = SEVERITIES.findIndex((severity) => cells.some(([own]) => own === severity));
  const rank = verdict.state === "stopped" ? -1 : SEVERITIES.indexOf(cells[0][0]) * SEVERITIES.length + worst;
  return { name: verdict.name, system: local?.system || listed?.quorum_system, served, cells, rank };
}

function row({ name, system, served, cells }) {
  const page = name === "default" ? "/v1/status" : `/keyspaces/${name}/v1/status`;
  const column = ([severity, text, detail], index) =>
    cell(
      HEADS[index + 1],
      html("div", null, html("span", null, text), detail ? html("small", null, detail) : null),
      severity,
    );
  return html(
    "tr",
    { "data-key": name },
    html(
      "th",
      { scope: "row" },
      served ? html("a", { href: page }, name) : name,
      html("small", { title: system }, system),
    ),
    cells.map(column),
  );
}

/** Draws the keyspaces that contain every word of `filter`. The table is hidden while there is only `default`. */
export function showKeyspaces(section, root, { view, simulated }, filter) {
  const verdicts = view.verdict?.keyspaces ?? [];
  section.hidden = verdicts.length < 2;
  const sources = [view.keyspaces, view.listed, simulated?.keyspaces ?? []].map(
    (all) => new Map(all.map((keyspace) => [keyspace.name, keyspace])),
  );
  const all = verdicts.map((verdict) =>
    describe(
      view,
      verdict,
      sources.map((source) => source.get(verdict.name)),
    ),
  );
  const words = filter.toLowerCase().split(/\s+/);
  const textOf = ({ name, system, cells }) =>
    [name, system, ...cells.flatMap((cell) => cell.slice(1))].join(" ").toLowerCase();
  const shown = all
    .filter((keyspace) => words.every((word) => textOf(keyspace).includes(word)))
    .sort((one, other) => one.rank - other.rank);
  draw(
    root,
    foldedTable("Keyspaces", HEADS, shown.map(row)),
    html(
      "p",
      { class: "quiet" },
      shown.length < all.length
        ? `The filter matches ${shown.length} of ${all.length} keyspaces.`
        : `${count(all.length, "keyspace")}, failures first.`,
    ),
  );
}
