// The state of the demo's cluster and of its keyspaces, from a healthy cluster to an isolated node.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { NARROW, WIDE, button, clickRegion, headline, inspect, open, picture, says } from "./browser.mjs";
import { Demo } from "./demo.mjs";
import { put, until } from "./support.mjs";

let demo;
before(async () => (demo = await Demo.start()));
after(() => demo?.stop());

/**
 * Waits until the page shows the latencies of the simulated network. The start of the browser and any other load on
 * this machine delay the nodes, and a screenshot would present that delay as Synod's.
 */
async function waitForUndisturbedLatencies(page) {
  // The demo's simulated round trips in ms, and the latencies of a write in each region that follow from them.
  const expected = { ".trip": [70, 152, 204], ".waits b": [70, 70, 152], ".waits small": [70, 70, 152] };
  // The measured latencies are estimated from a histogram, so they are not exact.
  const tolerance = 0.08;
  const matches = async ([selector, simulated]) => {
    const texts = await page.locator(selector).allTextContents();
    const shown = texts.map((text) => Number(text.match(/[\d.]+/)?.[0])).sort((a, b) => a - b);
    return simulated.every((ms, index) => Math.abs(shown[index] - ms) <= tolerance * ms);
  };
  await until("the latencies are those of an idle machine", async () => {
    // The page shows a measured latency for the regions whose clients have written in the last minute.
    for (const index of [0, 2, 4]) await put(demo.nodes[index].clients, "greeting", "hello");
    return (await Promise.all(Object.entries(expected).map(matches))).every(Boolean);
  });
}

test("it shows the state of the cluster, its leader, and the parts of a write's latency", async () => {
  const page = await open(demo.page(0));
  await headline(page, "The cluster is healthy.");
  assert.deepEqual(await page.locator(".spare td").allTextContents(), ["2", "2", "1"]);
  await says(page, /us-east-1-1 leads. The last commit waited for eu-west-1-[12]/);
  // The round-trip times between the other nodes come from their own status.
  await page.locator(".trip").nth(2).waitFor();
  await page.waitForFunction(() =>
    [...document.querySelectorAll(".trip")].every((trip) => /^\d+(\.\d)? ms$/.test(trip.textContent)),
  );
  assert.equal(await page.locator(".node").count(), 5);
  assert.equal(await page.locator(".node.voted").count(), 3);
  assert.equal(await page.locator(".nodes tbody tr").count(), 5);
  assert.match(
    await page.locator('.nodes td[data-name="memory budget"]').first().textContent(),
    /^[\d.]+ [MG]B of [\d.]+ [MG]B$/,
  );
  assert.deepEqual(await page.locator("#chart .member").allTextContents(), [
    "us-east-1-1",
    "us-east-1-2",
    "eu-west-1-1",
    "eu-west-1-2",
    "ap-northeast-1",
  ]);
  await inspect(page, "healthy", "body");
  await page.setViewportSize(NARROW);
  await picture(page, "phone");
  await page.setViewportSize(WIDE);
  if (process.env.PICTURES) await waitForUndisturbedLatencies(page);
  await picture(page, "light");
});

test("a backup shows what can be restored", async () => {
  const { header } = await put(demo.nodes[0].clients, "archived", "x");
  const page = await open(demo.page(2));
  const row = page.locator("#backup tbody tr", { hasText: "default" });
  await row.locator("td.good").waitFor();
  await row.getByText(`revision ${header.revision}`, { exact: true }).waitFor();
});

test("keyspaces are listed with their leaders, once there are others than default", async () => {
  const page = await open(demo.page(0));
  await headline(page, "The cluster is healthy.");
  assert.equal(await page.locator("#keyspaces").isVisible(), false);
  await demo.run("synod keyspace create orders --home eu-west-1");
  const row = page.locator("#keyspaces tbody tr", { hasText: "orders" });
  await row.getByText("writes work").waitFor();
  await row.getByText(/^eu-west-1-[12]$/).waitFor();
  assert.equal(await row.getByRole("link").getAttribute("href"), "/keyspaces/orders/v1/status");
  assert.equal(await row.locator('[data-name="home"]').textContent(), "eu-west-1");
  await inspect(page, "home", "#keyspaces");
  // Without writes, a read far from home would not wait at all.
  const far = page.locator("#reads tbody tr", { hasText: "orders" }).locator('td[data-name="ap-northeast-1"]');
  await far.getByText(/^read 0\.0 ms, write \d+ ms$/).waitFor();
});

test("a refresh keeps the keyboard's focus", async () => {
  const page = await open(demo.page(0));
  // The test changes a number in real responses, so that both tables change with each refresh.
  let refreshes = 0;
  await page.route("**/v1/cluster", async (route) => {
    const json = await (await route.fetch()).json();
    json.keyspaces[0].writes_per_second = json.members[0].page.requests_per_second = 1000 + ++refreshes;
    await route.fulfill({ json });
  });
  const targets = [
    page.getByRole("link", { name: "orders" }),
    page.getByRole("region", { name: "Quorum systems", exact: true }),
    button(page, /^eu-west-1-1, /),
  ];
  for (const target of targets) {
    await target.focus();
    const seen = 1000 + refreshes;
    await until(
      "the table is refreshed",
      async () => Number.parseInt(await page.locator('#nodes [data-name="requests"]').first().textContent()) > seen,
    );
    assert.ok(await target.evaluate((element) => element === document.activeElement));
    if (target === targets[0]) await inspect(page, "focus", "#keyspaces");
  }
});

test("the suggested command sets a goal, which is then shown", async () => {
  const page = await open(demo.page(0), { viewport: NARROW });
  await says(page, "No keyspace has a goal.");
  await page.getByText("Commands for goals").click();
  const line = await page.locator("#goals .command code", { hasText: "--adapt" }).textContent();
  await demo.run(line.replace(" --dry-run", ""));
  const row = page.locator("#goals tbody tr", { hasText: "default" });
  await row.getByText("in force", { exact: true }).waitFor();
  assert.deepEqual((await row.locator("td").allTextContents()).slice(0, 2), ["any region", "yes"]);
  await says(page, "Without a goal: orders.");
  assert.ok(
    await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
    "the page scrolls horizontally",
  );
});

test("a keyspace in other regions says where it is, and shows its keys only there", async () => {
  await demo.run(
    "synod keyspace place orders --regions eu-west-1,ap-northeast-1 --backup none --accept-risk one-region",
  );
  const page = await open(demo.page(0));
  const placement = page.locator("#placement tbody tr", { hasText: "orders" });
  await placement.getByText("met", { exact: true }).waitFor();
  const cells = (await placement.locator("td").allTextContents()).slice(1);
  assert.deepEqual(cells, ["ap-northeast-1 and eu-west-1", "eu-west-1-1, eu-west-1-2 and ap-northeast-1", "none"]);
  const row = page.locator("#keyspaces tbody tr", { hasText: "orders" });
  await row.locator("td.good", { hasText: "writes work" }).waitFor();
  await row.getByText("only in ap-northeast-1 and eu-west-1").waitFor();
  await headline(page, "The cluster is healthy.");
  await says(page, "Without continuous backup: orders.");
  await page.locator("#keyspace").selectOption("orders");
  await says(page, "This node has no replica of orders, which is placed in ap-northeast-1 and eu-west-1.");
  const replica = await open(demo.page(2));
  await replica.locator("#placement tbody tr", { hasText: "orders" }).waitFor();
  await replica.locator("#keyspace").selectOption("orders");
  await says(replica, "No key has this prefix.");
});

test("the summary and the simulation cover a keyspace in other regions, and the table has a filter", async () => {
  const page = await open(demo.page(0));
  await says(page.locator("#verdict"), /any 1 node.*orders/);
  await clickRegion(page, "eu-west-1");
  await says(page, "Writes stop in 1 of 2 keyspaces: orders.");
  const rows = page.locator("#keyspaces tbody tr");
  assert.match(await rows.first().textContent(), /^orders.*would stop/);
  await picture(page, "keyspaces", { fullPage: true, clip: { x: 0, y: 0, width: WIDE.width, height: 1200 } });
  await page.getByLabel("Filter").fill("DEF work");
  await says(page, "The filter matches 1 of 2 keyspaces.");
  assert.match(await rows.textContent(), /^default/);
});

test("dead nodes are named", async () => {
  const page = await open(demo.page(0));
  await headline(page, "The cluster is healthy.");
  demo.kill(4);
  await headline(page, "Writes work, but not every node is up.");
  await button(page, /^ap-northeast-1, does not respond/).waitFor();
  await says(page.locator("#goals"), "ap-northeast-1 counts as lost");
  await picture(page, "down");
  await demo.run("synod keyspace place orders --regions eu-west-1,us-east-1 --backup none --accept-risk one-region");
  await says(page.locator("#placement"), "not erased yet on ap-northeast-1");
  await says(page.locator("#verdict"), /NOT ERASED YET on ap-northeast-1/);
  demo.kill(2);
  demo.kill(3);
  await says(page.locator("#verdict"), /[12] of 2 keyspaces ha(s|ve) stopped: eu-west-1 .* down/);
  await inspect(page, "keyspaces-stopped", "header", "#keyspaces");
});
