// Quorum systems side by side: the write latency from each region, and the failures that each system tolerates.

import { command, draw, html } from "./dom.js";
import { count, micros, quoted } from "./words.js";

/** Formats tolerated failures, as in "1 region, 2 nodes". */
function losses(may) {
  if (!may) return "–";
  const parts = [may.regions && count(may.regions, "region"), may.zones && may.zones !== may.regions && may.zones !== may.nodes && count(may.zones, "zone"), may.nodes && count(may.nodes, "node")];
  return parts.filter(Boolean).join(", ") || "nothing";
}

const COLUMNS = ["election time", "writes tolerate losing", "elections tolerate losing"];

const cell = (name, text, kind) => html("td", { "data-name": name, class: kind }, text);

function faulty(row, columns) {
  return html("tr", { class: "fault" }, html("th", { scope: "row" }, row.system), html("td", { colspan: columns }, html("pre", null, row.fault)));
}

function healthy(view, regions, row, first) {
  const { told } = row;
  const write = (region) => {
    const wait = told.clients.find((client) => client.region === region);
    return cell(`write from ${region}`, told.writes ? (wait ? micros(wait.write) : "–") : "stops", told.writes ? "time" : "bad");
  };
  return html(
    "tr", { class: first ? "now" : null },
    html("th", { scope: "row" }, row.system, first ? html("small", null, "current") : null),
    ...regions.map(write),
    cell("election time", told.elections ? micros(told.election) : "impossible", told.elections ? "time" : "bad"),
    cell("writes tolerate losing", losses(told.committing)),
    cell("elections tolerate losing", losses(told.electing)),
  );
}

function details(view, row) {
  const lines = [command(`synod quorum apply --system ${quoted(row.system)} --dry-run`)];
  if (row.best_leader && row.best_leader !== view.leader) lines.push(command(`synod move-leader --to ${row.best_leader}`));
  const risks = row.told.hazards.map((hazard) => html("p", { class: "warn" }, hazard));
  if (view.protection[0].goal) risks.push(html("p", { class: "warn" }, "Applying a quorum system ends the survival goal of default."));
  return html(
    "details", null,
    html("summary", null, `How to use ${row.system}`),
    ...risks,
    html("p", { class: "quiet" }, "Run this where you have the cluster's endpoints. It shows what would change; without --dry-run it makes the change."),
    ...lines,
  );
}

/** Builds the table header, in which the columns of all regions share one heading. */
function head(first, regions) {
  const tall = (text) => html("th", { scope: "col", rowspan: 2 }, text);
  return html(
    "thead", null,
    html("tr", null, tall(first), html("th", { scope: "colgroup", colspan: regions.length, class: "from" }, "write latency from"), ...COLUMNS.map(tall)),
    html("tr", null, ...regions.map((region) => html("th", { scope: "col" }, region))),
  );
}

export function showSystems(root, { view, gone, answer }) {
  if (!answer) return;
  draw(root, [answer, [...gone], view.leader, !view.protection[0].goal, view.members.map((member) => member.up)], () => {
    const regions = view.regions.filter((region) => view.members.some((member) => member.region === region && member.up && !gone.has(member.node)));
    const heads = [...regions, ...COLUMNS];
    const rows = answer.systems.map((row, index) => (row.fault ? faulty(row, heads.length) : healthy(view, regions, row, index === 0)));
    const others = answer.systems.slice(1).filter((row) => !row.fault);
    return [
      html(
        "div", { class: "wide", tabindex: 0, role: "region", "aria-label": "Quorum systems" },
        html("table", { class: "systems" }, head(gone.size ? "without these nodes" : "quorum system", regions), html("tbody", null, rows)),
      ),
      answer.no_plan && html("p", { class: "warn" }, `The planner has no recommendation: ${answer.no_plan}`),
      ...others.map((row) => details(view, row)),
    ];
  });
}
