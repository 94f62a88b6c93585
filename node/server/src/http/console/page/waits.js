// The latency of a write: what the distance to the leader adds, plus the round trip from the leader to a quorum.

import { draw, html } from "./dom.js";
import { micros, millis } from "./words.js";

function reason(view, gone, told) {
  const name = (node) => view.members.find((member) => member.node === node)?.name;
  const leader = name(gone.size ? told?.leader : view.leader);
  if (!leader) return "There is no leader, so nothing is committed.";
  if (told && !told.writes) return `${leader} leads, and too few nodes vote to commit anything.`;
  const last = !gone.size && view.last_commit;
  if (!last) return `${leader} leads.`;
  if (last.last === view.leader) return `${leader} leads. The last commit waited for its own disk, ${millis(last.took_ms)}.`;
  return `${leader} leads. The last commit waited for ${name(last.last) ?? "another node"}, ${millis(last.took_ms)}.`;
}

/** The median that clients of a region's nodes have seen in the last minute, if there were any. */
function measured(view, region) {
  const seen = view.members.filter((member) => member.region === region && member.page?.commit_ms);
  const busiest = seen.sort((a, b) => b.page.requests_per_second - a.page.requests_per_second)[0];
  return busiest?.page.commit_ms.p50;
}

export function showWaits(root, { view, gone, told }) {
  const rows = (told?.clients ?? []).map(({ region, write }) => ({ region, write, way: write === null || told.commit === null ? null : write - told.commit, seen: gone.size ? null : measured(view, region) }));
  const rounded = rows.map(({ region, write, seen }) => [region, micros(write), seen && Math.round(Math.log(seen) * 10)]);
  draw(root, [reason(view, gone, told), rounded, gone.size > 0, view.reads[0].everywhere], () => {
    const longest = Math.max(...rows.map((row) => row.write ?? 0), 1);
    const bar = ({ region, write, way, seen }) => [
      html("dt", null, region),
      html(
        "dd", null,
        html("span", { class: "bar", "aria-hidden": "true" }, html("i", { class: "way", "--part": (way ?? 0) / longest }), html("i", { class: "quorum", "--part": write === null ? 0 : told.commit / longest })),
        html("b", null, micros(write)),
        seen ? html("small", null, `measured ${millis(seen)}`) : null,
      ),
    ];
    return html(
      "div", { class: "card" },
      html("h2", null, gone.size ? "Write latency without these nodes" : "Write latency"),
      html("p", null, reason(view, gone, told)),
      rows.length ? html("dl", { class: "waits" }, ...rows.flatMap(bar)) : null,
      rows.length ? html("p", { class: "quiet" }, html("span", { class: "key way" }, view.reads[0].everywhere ? "distance to the leader, and read leases" : "distance to the leader"), html("span", { class: "key quorum" }, "replication to a quorum")) : null,
    );
  });
}
