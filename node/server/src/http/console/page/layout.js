// The geometry of the map: a box for each region, with a row for each of its nodes.

import { arrange, overlap } from "./boxes.js";
import { places } from "./places.js";

/** The height of a node's row, and of a line of a region's title. */
export const [ROW, LINE] = [28, 18];
export const PADDING = 9;
/** The space for a node's symbol, left of its name. */
export const SYMBOL = 26;
/** With more regions, only the leader's links are drawn, and round trips are shown below the region names. */
export const MAX_LINKED_REGIONS = 3;
const GAP = 14;
const LABEL = { width: 64, height: LINE };

const ruler = document.createElement("canvas").getContext("2d");

const centre = ({ x, y, width, height }) => ({ x: x + width / 2, y: y + height / 2 });

/** Shortens `text` in the middle until it fits, because similar names differ at their start or their end. */
function fit(text, font, maxWidth) {
  ruler.font = font;
  const letters = [...text];
  let shown = text;
  for (let kept = letters.length >> 1; kept > 1 && ruler.measureText(shown).width > maxWidth; kept -= 1) {
    shown = `${letters.slice(0, kept).join("")}…${letters.slice(-kept).join("")}`;
  }
  return { text: shown, width: ruler.measureText(shown).width };
}

function boxOf(view, name, { width: mapWidth, font }, titleLines) {
  const inner = (mapWidth - GAP) / 2 - 2 * PADDING;
  const title = fit(name, `600 ${font}`, inner);
  const members = view.members
    .filter((member) => member.region === name)
    .map((member) => ({ ...member, label: fit(member.name, font, inner - SYMBOL) }));
  const widths = members.map(({ label }) => SYMBOL + label.width);
  const width = Math.floor(Math.max(title.width, LABEL.width, ...widths)) + 2 * PADDING;
  const head = PADDING + titleLines * LINE + 2;
  return { name, title, members, head, width, height: head + members.length * ROW + PADDING / 2 };
}

function placeRegions(view, canvas, titleLines) {
  const { width } = canvas;
  const boxes = view.regions.map((name) => boxOf(view, name, canvas, titleLines));
  const spots = places(view.round_trips_ms);
  const isFlat = spots.every(([, y]) => y === spots[0][1]);
  const tallest = Math.max(...boxes.map((box) => box.height));
  const height = isFlat ? 0 : Math.max(Math.min(width * 0.55, 420), 2 * tallest + 110);
  return arrange(boxes, spots, { width, height }, GAP).map((box) => {
    const members = box.members.map((member, row) => ({
      ...member,
      x: box.x + 2 * PADDING,
      y: box.y + box.head + (row + 0.5) * ROW,
    }));
    return { ...box, members, centre: centre(box) };
  });
}

/** Returns the position of a label on the line between each pair of regions, or null if one has no space. */
function placeLabels(regions) {
  const labels = [];
  for (const [index, from] of regions.entries()) {
    for (const to of regions.slice(index + 1)) {
      const along = (share, axis) => from.centre[axis] + share * (to.centre[axis] - from.centre[axis]);
      const free = [0.5, 0.45, 0.55, 0.4, 0.6, 0.35, 0.65]
        .map((share) => ({ ...LABEL, x: along(share, "x") - LABEL.width / 2, y: along(share, "y") - LABEL.height / 2 }))
        .find((label) => ![...regions, ...labels].some((other) => overlap(label, other)));
      if (!free) return null;
      labels.push({ ...free, from, to, centre: centre(free) });
    }
  }
  return labels;
}

/** Returns the regions' boxes for a canvas `{ width, font }`, and their links' labels, or null if those do not fit. */
export function layout(view, canvas) {
  const compact = view.regions.length <= MAX_LINKED_REGIONS && placeRegions(view, canvas, 1);
  const labels = compact ? placeLabels(compact) : null;
  const regions = labels ? compact : placeRegions(view, canvas, 2);
  return { regions, labels, height: Math.max(...regions.map(({ y, height }) => y + height)) };
}
