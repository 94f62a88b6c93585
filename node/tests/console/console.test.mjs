// The console in a real browser, from a healthy cluster to an isolated node.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { Demo, TIMEOUT, call, guarded, put, until } from "./cluster.mjs";

const { chromium } = createRequire(process.env.BROWSER_MODULES)("playwright-core");
const WINDOW = { width: 1240, height: 860 };

let demo;
let browser;
/** Violations by pages: requests to other servers, errors, and execution of user-supplied text. */
const violations = [];

/** Opens a page in its own window, and records its violations. */
async function open(address, options = {}) {
  const context = await browser.newContext({ viewport: WINDOW, colorScheme: "light", ...options });
  context.setDefaultTimeout(TIMEOUT);
  // To try changes of the page without a build, serve its files from the source directory.
  if (process.env.PAGE) await context.route(/\/console\/[a-z]+\.(js|css|svg)$/, (route) => route.fulfill({ path: join(process.env.PAGE, new URL(route.request().url()).pathname.split("/").at(-1)) }));
  const page = await context.newPage();
  const origin = new URL(address).origin;
  page.on("request", (request) => request.url().startsWith(`${origin}/`) || violations.push(`asks ${request.url()}`));
  page.on("pageerror", (error) => violations.push(`fails: ${error.stack}`));
  page.on("dialog", (dialog) => violations.push(`opens a dialog: ${dialog.message()}`));
  page.on("console", (message) => /Content Security Policy/.test(message.text()) && violations.push(message.text()));
  await page.goto(address);
  return page;
}

const says = (page, text) => page.getByText(text).first().waitFor();
const region = (page, name) => page.getByRole("button", { name: new RegExp(`^Region ${name},`) });

/** Saves a screenshot for the documentation, if PICTURES is set. */
async function picture(page, name, options = {}) {
  if (!process.env.PICTURES) return;
  // Wait until the animations have finished.
  await page.waitForTimeout(1000);
  await page.screenshot({ path: join(process.env.PICTURES, `${name}.png`), animations: "disabled", caret: "hide", ...options });
}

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

before(async () => {
  const program = ["/usr/bin/chromium", "/usr/bin/google-chrome"].find(existsSync);
  assert.ok(program, "please install chromium");
  browser = await chromium.launch({ executablePath: program, args: ["--no-sandbox"] });
  demo = await Demo.start();
});

after(async () => {
  await browser?.close();
  await demo?.stop();
});

test("it shows the state of the cluster, its leader, and the parts of a write's latency", async () => {
  const page = await open(demo.page(0));
  await says(page, "The cluster is healthy.");
  await says(page, "Any 2 nodes, or any 1 region, can still fail.");
  await says(page, /us-east-1-1 leads. The last commit waited for eu-west-1-[12]/);
  // The round-trip times between the other nodes come from their own status.
  await page.locator(".trip").nth(2).waitFor();
  await page.waitForFunction(() => [...document.querySelectorAll(".trip")].every((trip) => /^\d+(\.\d)? ms$/.test(trip.textContent)));
  assert.equal(await page.locator(".node").count(), 5);
  assert.equal(await page.locator(".node.voted").count(), 3);
  assert.equal(await page.locator(".nodes tbody tr").count(), 5);
  assert.match(await page.locator('.nodes td[data-name="memory budget"]').first().textContent(), /^[\d.]+ [MG]B of [\d.]+ [MG]B$/);
  if (process.env.PICTURES) await waitForUndisturbedLatencies(page);
  await picture(page, "light");
  await page.context().close();
});

test("failed links are named and drawn until they work again", async () => {
  const page = await open(demo.page(0));
  let links = [
    { between: ["us-east-1-1", "ap-northeast-1"], seconds: 42, via: ["eu-west-1-1"] },
    { between: ["eu-west-1-1", "eu-west-1-2"], seconds: 7, via: [] },
  ];
  // The demo cannot cut its links, so they are added to a real response.
  const view = await until("the node has a verdict", async () => {
    const response = await (await fetch(new URL("/v1/cluster", demo.page(0)))).json();
    const isSettled = response.members.every(({ up, abstains }) => up && !abstains) && !response.connection_errors.length;
    return response.verdict?.tolerance?.nodes === 2 && isSettled && response;
  });
  await page.route("**/v1/cluster", (route) => route.fulfill({ json: { ...view, verdict: { ...view.verdict, failed_links: links } } }));
  await says(page, "2 links between nodes are down.");
  assert.match(await page.locator("path.detoured").textContent(), /us-east-1-1 and ap-northeast-1 is down, with a detour through eu-west-1-1/);
  assert.match(await page.locator("path.severed").textContent(), /without a detour/);
  links = [];
  await says(page, "The cluster is healthy.");
  assert.equal(await page.locator(".link").count(), 0);
  await page.context().close();
});

test("an expiring certificate is named until it is renewed", async () => {
  const page = await open(demo.page(0));
  let expiring = [{ level: "warning", nodes: ["eu-west-1-1"], summary: "the peer certificate expires in 9 days" }];
  const view = await until("the node has a verdict", async () => {
    const response = await (await fetch(new URL("/v1/cluster", demo.page(0)))).json();
    const isSettled = response.members.every(({ up, abstains }) => up && !abstains) && !response.connection_errors.length;
    return response.verdict?.tolerance?.nodes === 2 && isSettled && response;
  });
  await page.route("**/v1/cluster", (route) => route.fulfill({ json: { ...view, verdict: { ...view.verdict, expiring_certificates: expiring } } }));
  await says(page, "A certificate expires soon.");
  await says(page, "On eu-west-1-1, the peer certificate expires in 9 days.");
  expiring = [];
  await says(page, "The cluster is healthy.");
  await page.context().close();
});

test("a region that is clicked away shows what stops, and the keyboard brings it back", async () => {
  const page = await open(demo.page(2));
  await region(page, "eu-west-1").click({ position: { x: 40, y: 8 } });
  await says(page, "Without eu-west-1");
  await says(page, "Writes continue.");
  await page.getByRole("button", { name: /^us-east-1-2, / }).click();
  await says(page, "Without eu-west-1 and us-east-1-2");
  await says(page, "Writes stop.");
  await region(page, "eu-west-1").focus();
  await page.keyboard.press("Enter");
  await says(page, /^Without us-east-1-2$/);
  await page.getByRole("button", { name: "Reset simulation" }).click();
  await page.locator(".outage").waitFor({ state: "detached" });
  await page.context().close();
});

test("other quorum systems are compared with the current one, with the command that would change it", async () => {
  const page = await open(demo.page(0), { colorScheme: "dark" });
  await page.getByLabel("Compare with").fill("counts 4/2");
  await page.keyboard.press("Enter");
  const row = page.locator(".systems tbody tr", { hasText: "counts 4/2" });
  await row.waitFor();
  assert.match(await row.locator("td").first().textContent(), /^[0-9.]+ ms$/);
  await page.getByText("How to use counts 4/2").click();
  await says(page, "synod quorum apply --system 'counts 4/2' --dry-run");
  await says(page, /can lose acknowledged data/);
  await page.getByLabel("Compare with").fill("2 of (any@mars)");
  await page.keyboard.press("Enter");
  await says(page, /no voter is in a region or zone of this name/);
  await page.getByRole("button", { name: "Find the best" }).click();
  await page.locator(".systems tbody tr", { hasText: "any@ap-northeast-1" }).waitFor();
  const paper = await page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  assert.ok(paper.match(/\d+/g).every((part) => Number(part) < 60), `the dark page is ${paper}`);
  await page.context().close();
});

test("keys stay text whatever is in them, and their versions are shown side by side", async () => {
  const { clients } = demo.nodes[0];
  const hostile = "shop/<img src=x onerror=alert(1)>";
  await put(clients, hostile, "<script>alert(2)</script>");
  for (const seconds of [2, 5, 10]) await put(clients, "shop/checkout", `{\n  "retries": 3,\n  "timeout": "${seconds}s"\n}`);
  await put(clients, "shop/currency", "EUR");
  await put(clients, Buffer.from([0x73, 0x68, 0x6f, 0x70, 0x2f, 0xff, 0x00]), "");
  const page = await open(demo.page(0), { colorScheme: "dark" });
  await page.getByLabel("Key prefix").fill("shop/");
  await page.keyboard.press("Enter");
  await says(page, "4 keys");
  await page.getByRole("button", { name: hostile }).click();
  await says(page, "<script>alert(2)</script>");
  await says(page, "shop/\\xff\\x00");
  assert.equal(await page.locator("main img, main script").count(), 0);
  await page.getByRole("button", { name: "shop/checkout" }).click();
  await says(page, "Version 3");
  assert.deepEqual(await page.locator(".versions mark").allTextContents(), ["10", "5"]);
  await region(page, "eu-west-1").click({ position: { x: 40, y: 8 } });
  await says(page, "Writes continue.");
  await page.getByRole("button", { name: "Find the best" }).click();
  await page.getByLabel("Compare with").fill("counts 4/2");
  await page.keyboard.press("Enter");
  await page.locator(".systems tbody tr", { hasText: "counts 4/2" }).getByText("impossible").waitFor();
  await page.locator(".systems tbody tr", { hasText: "weighted" }).first().waitFor();
  await picture(page, "dark", { fullPage: true });
  await page.context().close();
});

test("storage and traffic are shown by prefix and by client, as text, and a sample can be cancelled", async () => {
  const { clients } = demo.nodes[0];
  const hostile = Buffer.concat([Buffer.from("logs/<img src=x onerror=alert(1)>"), Buffer.from([0xff, 0x2f, 0x31])]);
  const write = () => put(clients, hostile, "x".repeat(50_000));
  await write();
  await write();
  const page = await open(demo.page(0), { viewport: { width: 360, height: 740 } });
  const names = () => page.locator("#usage-result tbody th").allTextContents();
  const prefix = "logs/<img src=x onerror=alert(1)>\\xff/";
  await page.getByLabel("Prefix", { exact: true }).fill("logs/");
  await page.keyboard.press("Enter");
  await says(page, /^1 key with 50.0 kB. A compaction at revision \d+ would free 50.0 kB.$/);
  assert.deepEqual(await names(), [prefix, `${prefix}1`, `${prefix}1`]);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page is too wide");

  const sample = page.getByRole("button", { name: "Sample traffic" });
  await until("a sample has a write", async () => {
    await sample.click();
    while (!(await page.getByText("This node served").isVisible())) await write();
    return (await names()).length > 0;
  });
  assert.deepEqual(await names(), ["anonymous at 127.0.0.1", prefix]);
  assert.equal(await page.locator("main img").count(), 0);

  // This request never gets a response, so only the button can end it.
  await page.route("**/v1/traffic?*", () => {});
  await sample.click();
  await Promise.all([page.waitForEvent("requestfailed"), page.getByRole("button", { name: "Cancel" }).click()]);
  assert.equal(await page.locator("#usage-status").textContent(), "");
  await page.context().close();
});

test("a phone shows all of it without horizontal scrolling", async () => {
  const page = await open(demo.page(0), { viewport: { width: 360, height: 740 } });
  await says(page, "The cluster is healthy.");
  await page.locator(".waits").waitFor();
  await page.getByRole("button", { name: "Find the best" }).click();
  await page.locator(".systems tbody tr", { hasText: "any@ap-northeast-1" }).waitFor();
  const [content, width] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth]);
  assert.ok(content <= width, `${content} pixels in a window of ${width}`);
  await page.evaluate(() => scrollTo(0, 0));
  await picture(page, "phone");
  await page.context().close();
});

test("a node that requires a token or a login shows no key before it has them", async () => {
  const token = "the-word-of-the-day";
  const node = await guarded(demo, token);
  try {
    await put(node.clients, "secret", "x");
    const page = await open(node.page);
    await page.getByRole("button", { name: "Show", exact: true }).click();
    await page.getByLabel("Admin token").fill("another-word-than-that");
    await page.keyboard.press("Enter");
    await says(page, "Invalid admin token.");
    assert.equal(await page.locator(".keys li").count(), 0);
    const create = async (role) => {
      const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" };
      const response = await fetch(new URL("/v1/tokens", node.page), { method: "POST", headers, body: JSON.stringify({ name: role, role }) });
      return (await response.json()).secret;
    };
    await page.getByLabel("Admin token").fill(await create("viewer"));
    await page.keyboard.press("Enter");
    await says(page, /needs the role backup/);
    assert.equal(await page.locator(".keys li").count(), 0);
    await page.getByLabel("Admin token").fill(await create("backup"));
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "secret" }).waitFor();

    await call(node.clients, "auth/user/add", { name: "root", password: "pass" });
    await call(node.clients, "auth/role/add", { name: "root" });
    await call(node.clients, "auth/user/grant", { user: "root", role: "root" });
    await call(node.clients, "auth/enable", {});
    await page.getByRole("button", { name: "Show", exact: true }).click();
    await page.getByLabel("User").fill("root");
    await page.getByLabel("Password").fill("wrong");
    await page.keyboard.press("Enter");
    await says(page, /invalid user ID or password/);
    await page.getByLabel("Password").fill("pass");
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "secret" }).waitFor();
    await page.context().close();
  } finally {
    await node.stop();
  }
});

test("each keyspace shows its own keys to its own users, and a full disk is named", async () => {
  const token = "the-word-of-the-day";
  const node = await guarded(demo, token);
  try {
    await put(node.clients, "of-default", "x");
    const page = await open(node.page);
    await says(page, "Writes work.");
    const choice = page.getByLabel("Keyspace", { exact: true });
    assert.equal(await choice.isVisible(), false);
    node.createOrders();
    await until("orders takes writes", () => put(node.orders, "order/17", "two lamps"));
    await put(node.orders, "order/17", "three lamps");
    await call(node.orders, "auth/user/add", { name: "root", password: "pass" });
    await call(node.orders, "auth/role/add", { name: "root" });
    await call(node.orders, "auth/user/grant", { user: "root", role: "root" });
    await call(node.orders, "auth/enable", {});

    const keys = () => page.locator(".keys code").allTextContents();
    await choice.selectOption("orders");
    await page.getByLabel("Admin token").fill(token);
    await page.keyboard.press("Enter");
    await page.getByLabel("User").fill("root");
    await page.getByLabel("Password").fill("pass");
    assert.deepEqual(await keys(), []);
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "order/17" }).click();
    await says(page, "two lamps");
    assert.deepEqual(await keys(), ["order/17"]);
    await page.locator(".versions").scrollIntoViewIfNeeded();
    await picture(page, "keys");
    await choice.selectOption("default");
    await page.getByRole("button", { name: "of-default" }).waitFor();
    assert.deepEqual(await keys(), ["of-default"]);
    assert.equal(await page.locator(".versions").count(), 0);

    if (await node.fill()) {
      await says(page, "2 of 2 keyspaces have stopped: alone does not vote");
      await says(page, "alone does not vote: its disk is full.");
      await page.locator("#keyspaces tbody tr", { hasText: "orders" }).getByText("its disk is full").waitFor();
    }
    await page.context().close();
  } finally {
    await node.stop();
  }
});

test("a backup shows what can be restored, and a failing one is named at the top", async () => {
  const { header } = await put(demo.nodes[0].clients, "archived", "x");
  const working = await open(demo.page(2));
  const row = working.locator("#backup tbody tr", { hasText: "default" });
  await row.getByText("archiving works").waitFor();
  await row.getByText(`revision ${header.revision}`, { exact: true }).waitFor();
  await working.context().close();

  const node = await guarded(demo, "the-word-of-the-day");
  try {
    const page = await open(node.page);
    await says(page, "Continuous backup is off.");
    await node.breakBackup();
    await page.locator("#verdict").getByText("Archiving of default fails: ").waitFor();
    await page.locator("#backup td.bad").getByText("archiving fails: ").waitFor();
    await page.context().close();
  } finally {
    await node.stop();
  }
});

test("keyspaces are listed with their leaders, once there are others than default", async () => {
  const page = await open(demo.page(0));
  await says(page, "The cluster is healthy.");
  assert.equal(await page.locator("#keyspaces").isVisible(), false);
  demo.create("orders", "eu-west-1");
  const row = page.locator("#keyspaces tbody tr", { hasText: "orders" });
  await row.getByText("writes work").waitFor();
  await row.getByText(/^eu-west-1-[12]$/).waitFor();
  assert.equal(await row.getByRole("link").getAttribute("href"), "/keyspaces/orders/v1/status");
  // Without writes, a read far from home would not wait at all.
  const far = page.locator("#reads tbody tr", { hasText: "orders" }).locator('td[data-name="ap-northeast-1"]');
  await far.getByText(/^read 0\.0 ms, write \d+ ms$/).waitFor();
  await page.context().close();
});

test("the suggested command sets a goal, which is then shown", async () => {
  const page = await open(demo.page(0), { viewport: { width: 360, height: 740 } });
  await says(page, "No keyspace has a goal.");
  await page.getByText("Commands for goals").click();
  const line = await page.locator("#goals .command code", { hasText: "--adapt" }).textContent();
  demo.run(line.replace(" --dry-run", ""));
  const row = page.locator("#goals tbody tr", { hasText: "default" });
  await row.getByText("in force", { exact: true }).waitFor();
  assert.deepEqual((await row.locator("td").allTextContents()).slice(0, 2), ["any region", "yes"]);
  await says(page, "Without a goal: orders.");
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page scrolls horizontally");
  await page.context().close();
});

test("a keyspace in other regions says where it is, and shows its keys only there", async () => {
  demo.run("synod keyspace place orders --regions eu-west-1,ap-northeast-1 --backup none --accept-risk one-region");
  const page = await open(demo.page(0));
  const placement = page.locator("#placement tbody tr", { hasText: "orders" });
  await placement.getByText("met", { exact: true }).waitFor();
  const cells = (await placement.locator("td").allTextContents()).slice(1);
  assert.deepEqual(cells, ["ap-northeast-1 and eu-west-1", "eu-west-1-1, eu-west-1-2 and ap-northeast-1", "none"]);
  const row = page.locator("#keyspaces tbody tr", { hasText: "orders" });
  await row.locator("td.good", { hasText: "writes work" }).waitFor();
  await row.getByText("only in ap-northeast-1 and eu-west-1").waitFor();
  await says(page, "The cluster is healthy.");
  await says(page, "Without continuous backup: orders.");
  await page.locator("#keyspace").selectOption("orders");
  await says(page, "This node has no replica of orders, which is placed in ap-northeast-1 and eu-west-1.");
  await page.context().close();
  const replica = await open(demo.page(2));
  await replica.locator("#placement tbody tr", { hasText: "orders" }).waitFor();
  await replica.locator("#keyspace").selectOption("orders");
  await says(replica, "No key has this prefix.");
  await replica.context().close();
});

test("the summary and the simulation cover a keyspace without a local replica, and the table has a filter", async () => {
  const page = await open(demo.page(0));
  await says(page, "Any 1 node can still fail. This is limited by orders.");
  await region(page, "eu-west-1").click({ position: { x: 40, y: 8 } });
  await says(page, "Writes stop in 1 of 2 keyspaces.");
  const rows = page.locator("#keyspaces tbody tr");
  assert.match(await rows.first().textContent(), /^orders.*would stop/);
  await picture(page, "keyspaces", { fullPage: true, clip: { x: 0, y: 0, width: WINDOW.width, height: 1200 } });
  await page.getByLabel("Filter").fill("DEF work");
  await says(page, "The filter matches 1 of 2 keyspaces.");
  assert.match(await rows.textContent(), /^default/);
  await page.context().close();
});

test("dead nodes are named, and a node that is alone says so", async () => {
  const page = await open(demo.page(0));
  await says(page, "The cluster is healthy.");
  demo.kill(4);
  await says(page, "Writes work without ap-northeast-1.");
  await page.getByRole("button", { name: /^ap-northeast-1, does not respond/ }).waitFor();
  await says(page, "Survival goal of default: ap-northeast-1 counts as lost.");
  await picture(page, "down");
  demo.run("synod keyspace place orders --regions eu-west-1,us-east-1 --backup none --accept-risk one-region");
  await says(page, "Copies of orders remain on ap-northeast-1.");
  await page.locator("#placement").getByText("ap-northeast-1 has not erased its copy").waitFor();
  demo.kill(2);
  demo.kill(3);
  await says(page, /^[12] of 2 keyspaces ha(s|ve) stopped: eu-west-1 .* down\.$/);
  demo.kill(1);
  await says(page, "This node is isolated.");
  demo.kill(0);
  await says(page, "This node does not respond.");
  await page.context().close();
});

test("no page has called another server, failed, or run a user's text as a program", () => {
  assert.deepEqual(violations, []);
});
