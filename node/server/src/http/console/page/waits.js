// The latency of a write: what the distance to the leader adds, plus the round trip from the leader to a quorum.

import { draw, html } from "./dom.js";
import { list, microsRange, millis } from "./words.js";

function reason(view, gone, told) {
  const name = (node) => view.members.find((member) => member.node === node)?.name;
  const leader = name(gone.size ? told.leader : view.leader);
  if (!leader)
    return told.writes && gone.size
      ? "The next leader depends on round trips that are not measured."
      : "Without a leader, this node commits nothing.";
  if (!told.writes) return `${leader} leads, and too few nodes vote to commit anything.`;
  if (gone.size && told.candidates.length > 1)
    return `One of ${list(told.candidates.map(({ node }) => name(node)))} would lead.`;
  if (gone.size) return `${leader} would lead.`;
  const last = view.last_commit;
  if (!last) return `${leader} leads.`;
  if (last.last === view.leader)
    return `${leader} leads. The last commit waited for its own disk, ${millis(last.took_ms)}.`;
  return `${leader} leads. The last commit waited for ${name(last.last) ?? "another node"}, ${millis(last.took_ms)}.`;
}

/** The median that clients of a region's nodes have seen in the last minute, if there were any. */
function measured(view, region) {
  const seen = view.members.filter((member) => member.region === region && member.page?.commit_ms);
  const busiest = seen.sort((a, b) => b.page.requests_per_second - a.page.requests_per_second)[0];
  return busiest?.page.commit_ms.p50;
}

/** Formats the latency of a write from a region, over all nodes that may become the leader. */
export function writeLatency(told, region) {
  const outcomes = told.candidates.length ? told.candidates : [told];
  return microsRange(outcomes.map(({ clients }) => clients.find((client) => client.region === region)?.write));
}

function bars({ view, gone, told }) {
  const longest = Math.max(...told.clients.map(({ write }) => write ?? 0), 1);
  const bar = ({ region, write }) => {
    const commit = write === null ? 0 : Math.min(told.commit ?? 0, write);
    const part = (kind, time) => html("i", { class: kind, "--part": time / longest });
    const seen = !gone.size && measured(view, region);
    return [
      html("dt", null, region),
      html(
        "dd",
        null,
        html(
          "span",
          { class: "bar", "aria-hidden": "true" },
          part("way", (write ?? 0) - commit),
          part("quorum", commit),
        ),
        html("b", null, writeLatency(told, region)),
        seen ? html("small", null, `measured ${millis(seen)}`) : null,
      ),
    ];
  };
  const way = view.reads[0].everywhere ? "distance to the leader, and read leases" : "distance to the leader";
  return [
    html("dl", { class: "waits" }, told.clients.map(bar)),
    html(
      "p",
      { class: "quiet" },
      html("span", { class: "key way" }, way),
      html("span", { class: "key quorum" }, "replication to a quorum"),
    ),
  ];
}

export function showWaits(root, scene) {
  const { view, gone, told, noAnswer } = scene;
  const title = html("h2", null, gone.size ? "Write latency without these nodes" : "Write latency");
  const text = told ? html("p", null, reason(view, gone, told)) : html("p", { class: noAnswer.level }, noAnswer.text);
  draw(root, html("div", { class: "card" }, title, text, told?.clients.length > 0 && bars(scene)));
}
