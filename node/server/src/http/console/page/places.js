// Places the regions on the map: the shorter their round-trip time, the closer they are.

const ROUNDS = 200;
/** The minimum distance between two regions, as a fraction of the longest distance. */
const LEAST = 0.45;
/** The layout is recomputed only if a distance has changed by at least this much. */
const SAME = 0.2;

let kept = { wanted: [], places: [] };
/** The last known distances, so that a node that is down keeps its position. */
let last = [];

/** Returns a position `[x, y]` for each region, with coordinates from 0 to 1. Some round-trip times may be unknown. */
export function places(trips) {
  const before = last.length === trips.length ? last : trips;
  last = trips.map((row, a) => row.map((trip, b) => trip ?? trips[b][a] ?? before[a][b]));
  const wanted = distances(last);
  const same =
    wanted.length === kept.wanted.length &&
    wanted.every((row, a) => row.every((way, b) => Math.abs(way - kept.wanted[a][b]) < SAME));
  if (!same) kept = { wanted, places: fitted(turned(spread(wanted))) };
  return kept.places;
}

function distances(trips) {
  const longest = Math.max(...trips.flatMap((row, a) => row.filter((_, b) => a !== b)), 1e-3);
  const way = (trip) => Math.max(LEAST, Math.sqrt((trip ?? longest) / longest));
  return trips.map((row, a) => row.map((trip, b) => (a === b ? 0 : way(trip))));
}

/** Repeatedly moves each point to the average of the positions that its distances to all points suggest. */
function spread(wanted) {
  const turn = (index) => (2 * Math.PI * index) / wanted.length;
  let points = wanted.map((_, index) => [-Math.cos(turn(index)), -Math.sin(turn(index))]);
  for (let round = 0; round < ROUNDS && points.length > 1; round += 1) {
    points = points.map(([x, y], a) => {
      const pulls = points.map(([u, v], b) => {
        const far = Math.hypot(x - u, y - v) || 1e-6;
        return [u + (wanted[a][b] * (x - u)) / far, v + (wanted[a][b] * (y - v)) / far];
      });
      return [0, 1].map((axis) => pulls.reduce((sum, pull) => sum + pull[axis], 0) / pulls.length);
    });
  }
  return points;
}

/** Rotates the layout so that the longest link is horizontal and the first region is in the upper left. */
function turned(points) {
  const middle = [0, 1].map((axis) => points.reduce((sum, point) => sum + point[axis], 0) / points.length);
  const centred = points.map(([x, y]) => [x - middle[0], y - middle[1]]);
  const [xx, xy, yy] = centred.reduce(([a, b, c], [x, y]) => [a + x * x, b + x * y, c + y * y], [0, 0, 0]);
  const angle = Math.atan2(2 * xy, xx - yy) / 2;
  const flat = centred.map(([x, y]) => [
    x * Math.cos(angle) + y * Math.sin(angle),
    y * Math.cos(angle) - x * Math.sin(angle),
  ]);
  const [left, up] = [0, 1].map((axis) => (flat[0][axis] > 0 ? -1 : 1));
  return flat.map(([x, y]) => [x * left, y * up]);
}

function fitted(points) {
  const bounds = [0, 1].map((axis) => {
    const values = points.map((point) => point[axis]);
    return [Math.min(...values), Math.max(...values)];
  });
  return points.map((point) =>
    point.map((value, axis) => {
      const [from, to] = bounds[axis];
      return to - from < 1e-3 ? 0.5 : (value - from) / (to - from);
    }),
  );
}
