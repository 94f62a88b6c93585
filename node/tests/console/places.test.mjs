// The map: regions with a shorter round trip are nearer, and none cover each other.

import assert from "node:assert/strict";
import { test } from "node:test";

import { arrange, overlap } from "../../server/src/http/console/page/boxes.js";
import { places } from "../../server/src/http/console/page/places.js";

const far = ([x, y], [u, v]) => Math.hypot(x - u, y - v);

test("three regions stand as they answer, and stay when one of them is gone", () => {
  const trips = [
    [1, 71, 153],
    [71, 1, 205],
    [153, 205, 0],
  ];
  const [us, eu, ap] = places(trips);
  assert.ok(far(us, eu) < far(us, ap) && far(us, ap) < far(eu, ap));
  assert.deepEqual(
    places([
      [1, 72, null],
      [72, 1, null],
      [null, null, 0],
    ]),
    [us, eu, ap],
  );
});

test("any number of regions, measured or not, are apart and on the map", () => {
  for (const count of [1, 2, 5, 12]) {
    for (const trip of [(a, b) => 10 * Math.abs(a - b), () => 0.2, () => null]) {
      const spots = places(
        Array.from({ length: count }, (_, a) => Array.from({ length: count }, (_, b) => trip(a, b))),
      );
      assert.ok(
        spots.flat().every((value) => value >= 0 && value <= 1),
        `${count}: ${spots}`,
      );
      const pairs = spots.flatMap((one, a) => spots.slice(a + 1).map((other) => far(one, other)));
      assert.ok(
        pairs.every((distance) => distance > 0.05),
        `${count}: ${spots}`,
      );
    }
  }
});

test("boxes stay within the width of the map, and do not overlap", () => {
  let seed = 1;
  const random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
  for (let round = 0; round < 300; round += 1) {
    const width = 300 + Math.floor(500 * random());
    const boxes = Array.from({ length: 1 + (round % 20) }, () => ({
      width: 80 + Math.floor(60 * random()),
      height: 60 + Math.floor(90 * random()),
    }));
    const placed = arrange(
      boxes,
      boxes.map(() => [random(), random()]),
      { width, height: 400 },
      16,
    );
    for (const box of placed) {
      assert.ok(box.x >= 0 && box.y >= 0 && box.x + box.width <= width, `round ${round}`);
      assert.ok(
        placed.every((other) => other === box || !overlap(box, other, 16)),
        `round ${round}`,
      );
    }
  }
});
