// Simulated failures, and the comparison of quorum systems.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { button, clickRegion, enter, headline, inspect, open, picture, says } from "./browser.mjs";
import { Demo } from "./demo.mjs";
import { until } from "./support.mjs";

let demo;
before(async () => (demo = await Demo.start()));
after(() => demo?.stop());

const SYSTEMS = "section:has(#systems)";
const row = (page, system) => page.locator(".systems tbody tr:not(.remarks)", { hasText: system });

test("a click on a region shows what stops, and a second click or the keyboard restores it", async () => {
  const page = await open(demo.page(2));
  await clickRegion(page, "eu-west-1");
  await says(page, "Without eu-west-1");
  await says(page, "Writes continue.");
  await inspect(page, "region-simulated", ".stage");
  await clickRegion(page, "eu-west-1");
  await page.locator(".outage").waitFor({ state: "detached" });

  await clickRegion(page, "eu-west-1");
  await button(page, /^us-east-1-2, /).click();
  await says(page, "Without eu-west-1 and us-east-1-2");
  await says(page, "Writes stop.");
  await button(page, /^Region eu-west-1,/).focus();
  await page.keyboard.press("Enter");
  await says(page, /^Without us-east-1-2$/);
  await button(page, "Reset simulation").click();
  await page.locator(".outage").waitFor({ state: "detached" });
});

test("an answer is not shown for another selection", async () => {
  const page = await open(demo.page(0));
  await clickRegion(page, "eu-west-1");
  await says(page, "Writes continue.");
  const { promise: released, resolve: release } = Promise.withResolvers();
  await page.route("**/v1/what-if", (route) => released.then(() => route.continue()));
  await clickRegion(page, "ap-northeast-1");
  await says(page.locator("#outage"), "Computing");
  assert.doesNotMatch(
    await page.locator("#outage, #waits, #systems").allInnerTexts().then(String),
    /Writes continue|\d ms/,
  );
  release();
  await says(page, "Writes stop.");
});

test("other quorum systems are compared, with their risks and the commands that apply them", async () => {
  const page = await open(demo.page(0), { colorScheme: "dark" });
  await enter(page, { "Compare with": "counts 4/2" });
  await row(page, "counts 4/2")
    .getByText(/^[\d.]+ ms$/)
    .first()
    .waitFor();
  await says(page.locator(".systems"), /can lose acknowledged data/);
  await page.getByText("How to use counts 4/2").click();
  await says(page, /synod quorum apply --system 'counts 4\/2'.* --dry-run/);
  await enter(page, { "Compare with": "grid" });
  await page.getByText(/^How to use (?!counts)/).waitFor();
  await inspect(page, "grid-and-risks", SYSTEMS);
  await page.locator(".remove").last().click();

  await button(page, "Find the best").click();
  await row(page, "recommended").first().waitFor();
  await clickRegion(page, "eu-west-1");
  await row(page, "counts 4/2").getByText("impossible").waitFor();
  const paper = await page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  assert.ok(
    paper.match(/\d+/g).every((part) => Number(part) < 60),
    `the dark page is ${paper}`,
  );
  await picture(page, "dark", { fullPage: true, clip: { x: 0, y: 0, width: 1240, height: 1700 } });
});

test("a mistyped or unsafe system is explained within the table, and can be removed", async () => {
  const page = await open(demo.page(0));
  await enter(page, { "Compare with": "2 of (any@mars)" });
  await says(page, /no voter is in a region or zone of this name/);
  await enter(page, { "Compare with": "majorty" });
  await enter(page, { "Compare with": "counts 2/2" });
  await says(row(page, "counts 2/2"), "This system is unsafe.");
  await inspect(page, "faulty-systems", SYSTEMS);
  assert.ok(
    await page.locator("#systems .wide").evaluate((box) => box.scrollWidth <= box.clientWidth),
    "columns are out of view",
  );
  for (const system of ["2 of (any@mars)", "majorty", "counts 2/2"]) await button(page, `Remove ${system}`).click();
  assert.equal(await page.locator(".systems tbody tr").count(), 1);
});

test("the predicted successor leads after the leader is killed", async () => {
  await demo.run("synod quorum apply --system 'counts 4/2' --accept-risk one-region");
  const page = await open(demo.page(2));
  await says(row(page, "counts 4/2"), "current");
  await button(page, /^us-east-1-1, leader/).click();
  await says(page.locator("#waits"), "us-east-1-2 would lead.");
  await says(page.locator("#outage"), "us-east-1-2");
  await inspect(page, "successor-predicted", ".stage");
  await button(page, "Reset simulation").click();
  demo.kill(0);
  await says(page.locator("#waits"), "us-east-1-2 leads.");
  await button(page, /^us-east-1-1, does not respond/).waitFor();
  await says(page.locator("#waits"), /The last commit waited for eu-west-1/);
  // The leader's region has no second node to which a round trip could be measured.
  await until("all latencies are known", async () =>
    /^([\d.]+ m?s,?){3}$/.test(String(await page.locator(".waits b").allTextContents())),
  );
  await until(
    "the latencies of reads are known",
    async () => !(await page.locator("#reads").textContent()).includes("?"),
  );
  await inspect(page, "successor-leads", "header", ".stage");
});

test("a node that has died gives no answer, and is not listed as up", async () => {
  const page = await open(demo.page(2));
  await clickRegion(page, "ap-northeast-1");
  await says(page, "Writes continue.");
  demo.kill(2);
  await headline(page, "This node does not respond.");
  await clickRegion(page, "us-east-1");
  await says(page.locator("#outage"), "No answer");
  await inspect(page, "serving-node-dead", "body");
  assert.equal(await page.getByText("Writes continue").count(), 0);
  const states = await page.locator('#nodes [data-name="state"]').allTextContents();
  assert.deepEqual(states, ["unknown", "unknown", "does not respond", "unknown", "unknown"]);
  assert.equal(await page.getByRole("link", { name: "eu-west-1-2" }).getAttribute("href"), demo.page(3));
});
