// The trade-off of local reads in each region: faster reads against slower writes.

import { cell, draw, foldedTable, html } from "./dom.js";
import { micros, rate } from "./words.js";

/** The current latencies, and in small print those of the other read mode. */
function waits(region, everywhere, trade) {
  const ways = [trade?.at_leader, trade?.everywhere];
  const [now, other] = everywhere ? ways.reverse() : ways;
  const told = (way) => `read ${micros(way?.read)}, write ${micros(way?.write)}`;
  return cell(
    region,
    html(
      "div",
      null,
      told(now),
      html("small", null, everywhere ? "at the leader:" : "with local reads:"),
      html("small", null, told(other)),
    ),
  );
}

function row({ keyspace, everywhere, writes_per_second, regions: trades }, regions) {
  return html(
    "tr",
    { "data-key": keyspace },
    html("th", { scope: "row" }, keyspace, html("small", null, `writes: ${rate(writes_per_second)}`)),
    cell("read", everywhere ? "local" : "at the leader"),
    ...regions.map((region) =>
      waits(
        region,
        everywhere,
        trades.find((trade) => trade.region === region),
      ),
    ),
  );
}

/** Draws the table of read latencies. In a single-region cluster it is hidden, unless a keyspace uses local reads. */
export function showReads(section, root, { reads, regions }) {
  section.hidden = regions.length < 2 && !reads.some((keyspace) => keyspace.everywhere);
  const rows = reads.map((keyspace) => row(keyspace, regions));
  draw(root, foldedTable("Reads", ["keyspace", "read", ...regions], rows));
}
