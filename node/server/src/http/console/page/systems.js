// Quorum systems side by side: the write latency from each region, and the failures that each system tolerates.

import { cell, command, draw, html, scrollBox } from "./dom.js";
import { writeLatency } from "./waits.js";
import { capital, count, micros } from "./words.js";

/** Formats tolerated failures, as in "1 region, 2 nodes". */
function losses(may) {
  if (!may) return "–";
  const parts = [
    may.regions && count(may.regions, "region"),
    may.zones && may.zones !== may.regions && may.zones !== may.nodes && count(may.zones, "zone"),
    may.nodes && count(may.nodes, "node"),
  ];
  return (
    parts
      .filter(Boolean)
      .map((part) => part.replace(" ", "\u00a0"))
      .join(", ") || "nothing"
  );
}

const COLUMNS = ["election time", "writes tolerate losing", "elections tolerate losing"];
const FAULTS = {
  mistyped: "Not a quorum system.",
  unsafe: "This system is unsafe.",
  unfit: "This system does not fit these nodes.",
};

function numbers(told, regions) {
  const write = (region) =>
    cell(`write from ${region}`, told.writes ? writeLatency(told, region) : "stops", told.writes ? "time" : "bad");
  return [
    regions.map(write),
    cell("election time", told.elections ? micros(told.election) : "impossible", told.elections ? "time" : "bad"),
    cell("writes tolerate losing", losses(told.committing)),
    cell("elections tolerate losing", losses(told.electing)),
  ];
}

/** Says which region leads under a recommended system, because its latencies depend on that. */
function recommendation(view, { best_leader }) {
  const leader = view.members.find(({ node }) => node === best_leader);
  return leader && `recommended, led from ${leader.region}`;
}

const keyOf = ({ system, best_leader }) => `${system} ${best_leader ?? ""}`;

/** Creates the row of a system, and below it a row with its fault or its risks. */
function systemRows(row, regions, { view, noAnswer, simulation }) {
  const { system, entries, isCurrent, told, fault, fault_kind } = row;
  const colspan = regions.length + COLUMNS.length;
  const remove = {
    type: "button",
    class: "remove",
    "aria-label": `Remove ${system}`,
    click: () => simulation.remove(entries),
  };
  const labels = [isCurrent && "current", recommendation(view, row)].filter(Boolean).join(", ");
  const name = html(
    "th",
    { scope: "row" },
    system,
    labels && html("small", null, labels),
    !isCurrent && html("button", remove, "Remove"),
  );
  const { level, text } = fault ? { level: "bad", text: FAULTS[fault_kind] } : noAnswer;
  const remarks = fault
    ? [html("pre", { class: "bad" }, fault)]
    : (told?.hazards ?? []).map((risk) => html("p", { class: "warn" }, `Risk: ${risk}.`));
  const kind = isCurrent ? "now" : "";
  return [
    html(
      "tr",
      { class: kind, "data-key": keyOf(row) },
      name,
      told ? numbers(told, regions) : html("td", { colspan, class: level }, text),
    ),
    remarks.length > 0 &&
      html("tr", { class: `remarks ${kind}` }, html("td", { colspan: colspan + 1 }, html("div", null, remarks))),
  ];
}

function instructions(view, row) {
  const { system, commands } = row;
  const label = recommendation(view, row);
  return html(
    "details",
    { "data-key": keyOf(row) },
    html("summary", null, `How to use ${system}`, label && ` (${label})`),
    view.protection[0].goal &&
      html("p", { class: "warn" }, "Applying a quorum system ends the survival goal of default."),
    html(
      "p",
      { class: "quiet" },
      "Run this where you have the cluster's endpoints. With --dry-run, a command only shows what would change.",
    ),
    commands.map(command),
  );
}

/** Builds the table header, in which the columns of all regions share one heading. */
function head(first, regions) {
  const tall = (text) => html("th", { scope: "col", rowspan: 2 }, text);
  return html(
    "thead",
    null,
    html(
      "tr",
      null,
      tall(first),
      regions.length > 0 &&
        html("th", { scope: "colgroup", colspan: regions.length, class: "from" }, "write latency from"),
      ...COLUMNS.map(tall),
    ),
    html("tr", null, ...regions.map((region) => html("th", { scope: "col" }, region))),
  );
}

/** Returns a row for the current system and for each compared one. Only the answer to the selection gives numbers. */
function compared({ view, answer, simulation }) {
  const [current = { system: view.system, entries: [] }, ...others] = simulation.rows;
  const known = [{ ...current, isCurrent: true }, ...others.filter(({ entries }) => entries.length)];
  const added = simulation.systems.filter((entry) => !known.some(({ entries }) => entries.includes(entry)));
  return [
    ...known.map((row) => (answer ? row : { ...row, told: null })),
    ...added.map((entry) => ({ system: entry.system, entries: [entry] })),
  ];
}

function searchState({ running, failure, found }) {
  if (running)
    return [html("progress", { "aria-label": "Searching" }), "Searching. With many nodes, this can take a minute."];
  return failure
    ? html("span", { class: "warn" }, capital(failure.message))
    : `The planner recommends ${count(found, "system")}.`;
}

/** Draws the table into `root`, and the state of the search for the best systems into `below`. */
export function showSystems(root, below, scene) {
  const { view, gone, simulation } = scene;
  const regions = view.regions.filter((region) =>
    view.members.some((member) => member.region === region && member.up && !gone.has(member.node)),
  );
  const rows = compared(scene);
  const body = html(
    "tbody",
    null,
    rows.map((row) => systemRows(row, regions, scene)),
  );
  const table = html(
    "table",
    { class: "systems" },
    head(gone.size ? "without these nodes" : "quorum system", regions),
    body,
  );
  const usable = rows.filter(({ isCurrent, commands }) => !isCurrent && commands?.length);
  draw(
    root,
    scrollBox("Quorum systems", table),
    usable.map((row) => instructions(view, row)),
  );
  draw(below, simulation.search && searchState(simulation.search));
}
