// Arranges the boxes of the map near their ideal positions, so that none overlaps another.

/** Returns whether two boxes `{ x, y, width, height }` are closer than `gap`. */
export function overlap(one, other, gap = 0) {
  const along = (start, size) =>
    one[start] < other[start] + other[size] + gap && other[start] < one[start] + one[size] + gap;
  return along("x", "width") && along("y", "height");
}

/**
 * Returns the boxes with the coordinates of their upper left corners. `spots` has each box's ideal position in `area`,
 * with coordinates from 0 to 1. A box that does not fit there moves sideways or down, if necessary below the area.
 */
export function arrange(boxes, spots, area, gap) {
  const ideal = boxes.map((box, index) => {
    const [x, y] = spots[index];
    return {
      ...box,
      x: Math.round(x * (area.width - box.width)),
      y: Math.round(y * Math.max(0, area.height - box.height)),
    };
  });
  const placed = new Map();
  for (const box of ideal.toSorted((one, other) => one.y - other.y)) {
    placed.set(box, nearestFree(box, [...placed.values()], area.width, gap));
  }
  return ideal.map((box) => placed.get(box));
}

function nearestFree(box, others, width, gap) {
  const right = width - box.width;
  const beside = others.flatMap((other) => [other.x - gap - box.width, other.x + other.width + gap]);
  // If only two boxes fit side by side, one in the middle would take the space of both.
  const columns = width < 3 * box.width ? [0, right] : [box.x, 0, right, ...beside.filter((x) => x >= 0 && x <= right)];
  const rows = [box.y, ...others.map((other) => other.y + other.height + gap).filter((y) => y > box.y)];

  const candidates = columns.flatMap((x) => rows.map((y) => ({ ...box, x, y })));
  const free = candidates.filter((candidate) => !others.some((other) => overlap(candidate, other, gap)));
  // Moving down costs more, because it makes the map taller.
  const cost = ({ x, y }) => Math.hypot(x - box.x, 3 * (y - box.y));
  return free.reduce((best, candidate) => (cost(candidate) < cost(best) ? candidate : best));
}
