// A cluster of 15 nodes in eight regions.

import assert from "node:assert/strict";
import { test } from "node:test";

import { button, inspect, open, says } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { until } from "./support.mjs";

const REGIONS = {
  "us-east-1": 3,
  "us-east-2": 2,
  "us-west-2": 2,
  "eu-west-1": 2,
  "eu-west-2": 2,
  "eu-central-1": 2,
  "ap-northeast-1": 1,
  "ap-southeast-1": 1,
};

test("the map is legible, and the search for the best system shows its progress", async () => {
  const regions = Object.entries(REGIONS).flatMap(([region, nodes]) => Array(nodes).fill(region));
  // With the default timing, so many nodes overload a busy machine.
  const settings = ["timing.heartbeat_interval=1s", "timing.election_timeout=6s"];
  await using cluster = await Cluster.start(regions, { settings });
  const page = await open(cluster.page(0));
  await until("all round trips are known", async () => (await page.locator("#chart .distance").count()) === 8);
  assert.equal(await page.locator("#chart .member").count(), 15);
  await inspect(page, "large-map", ".stage");

  // The response is held back, so that the search outlasts the inspection on any machine.
  const { promise: inspected, resolve } = Promise.withResolvers();
  let searches = 0;
  await page.route("**/v1/what-if", async (route) => {
    if (!route.request().postDataJSON().best) return route.continue();
    searches += 1;
    const response = await route.fetch();
    await inspected;
    await route.fulfill({ response });
  });
  await button(page, "Find the best").click();
  await page.getByRole("progressbar").waitFor();
  await button(page, /^n15, /).click();
  await says(page, "Writes continue.");
  await inspect(page, "large-search", "section:has(#systems)");
  resolve();
  await says(page, /The planner recommends \d+ system/);
  await page.getByText("How to use").first().waitFor();
  await inspect(page, "large-best", "section:has(#systems)");
  assert.equal(searches, 1);
});
