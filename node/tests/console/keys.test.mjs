// The key browser, and the scans of storage and traffic.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { NARROW, button, enter, headline, inspect, open, picture, says } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { put, until } from "./support.mjs";

const KEYS = "section:has(#keys)";

let cluster;
let clients;
before(async () => {
  cluster = await Cluster.start(["us"]);
  ({ clients } = cluster.nodes[0]);
});
after(() => cluster?.[Symbol.asyncDispose]());

async function openAsAdmin(options) {
  const page = await open(cluster.page(0), options);
  await enter(page, { "Key prefix": "none" });
  await enter(page, { "Admin token": cluster.token });
  await says(page, "No key has this prefix.");
  return page;
}

const keys = (page) => page.locator(".keys code").allInnerTexts();

test("keys stay text whatever is in them, and their versions are shown side by side", async () => {
  const hostile = "shop/<img src=x onerror=alert(1)>";
  await put(clients, hostile, "<script>alert(2)</script>");
  for (const seconds of [2, 5, 10])
    await put(clients, "shop/checkout", `{\n  "retries": 3,\n  "timeout": "${seconds}s"\n}`);
  await put(clients, "shop/currency", "EUR");
  await put(clients, Buffer.from([0x73, 0x68, 0x6f, 0x70, 0x2f, 0xff, 0x00]), "");
  const page = await openAsAdmin();
  await enter(page, { "Key prefix": "shop/" });
  await says(page, "4 keys");
  await button(page, hostile).click();
  await says(page, "<script>alert(2)</script>");
  await says(page, "shop/\\xff\\x00");
  assert.equal(await page.locator("main img, main script").count(), 0);
  await button(page, "shop/checkout").click();
  await says(page, "Version 3");
  assert.deepEqual(await page.locator(".versions mark").allTextContents(), ["10", "5"]);
  await page.locator(".versions").scrollIntoViewIfNeeded();
  await picture(page, "keys");
});

test("keys that differ look different, and each is found as it is shown", async () => {
  const legible = ["t/a b", "t/A", "t/می\u200cخواهم", "t/👩\u200d💻"];
  const stored = [...legible, "t/a  b", "t/a\tb", "t/a\nb", "t/a b ", "t/a \tb", "t/a\u00a0b", "t/\\x41"];
  for (const [index, key] of stored.entries()) await put(clients, key, `value ${index}.`);
  const page = await openAsAdmin();
  await enter(page, { "Key prefix": "t/" });
  await says(page, `${stored.length} keys`);
  const shown = await keys(page);
  assert.equal(new Set(shown.map((text) => text.trim().replace(/\s+/g, " "))).size, stored.length);
  for (const key of legible) assert.ok(shown.includes(key), key);
  await inspect(page, "similar-keys", KEYS);

  const values = new Set();
  for (const text of shown) {
    await enter(page, { "Key prefix": text });
    await page.locator(".keys button").first().click();
    values.add(await page.locator(".versions pre").textContent());
    assert.equal(await page.locator("#versions h3").textContent(), text);
  }
  assert.equal(values.size, stored.length);
});

test("long lists of keys and of versions are read in parts", async () => {
  await Promise.all(Array.from({ length: 60 }, (_, index) => put(clients, `many/${index}`, "x")));
  for (let version = 2; version <= 8; version += 1) await put(clients, "many/0", `x${version}`);
  const page = await openAsAdmin();
  await enter(page, { "Key prefix": "many/" });
  await button(page, "10 more").click();
  await button(page, /^many\/9/).waitFor();
  assert.equal(new Set(await keys(page)).size, 60);
  await button(page, /^many\/0/).click();
  await button(page, "Older versions").click();
  await says(page, "Version 1");
  assert.equal(await page.locator(".versions article").count(), 8);
  await inspect(page, "many-keys", KEYS);
});

test("storage and traffic are shown by prefix and by client, as text, and a sample can be cancelled", async () => {
  const hostile = Buffer.concat([Buffer.from("logs/<img src=x onerror=alert(1)>"), Buffer.from([0xff, 0x2f, 0x31])]);
  const write = () => put(clients, hostile, "x".repeat(50_000));
  await write();
  await write();
  const page = await openAsAdmin({ viewport: NARROW });
  const names = () => page.locator("#usage-result tbody th").allTextContents();
  const prefix = "logs/<img src=x onerror=alert(1)>\\xff/";
  await page.getByLabel("Prefix", { exact: true }).fill("logs/");
  await page.keyboard.press("Enter");
  await says(page, /^1 key with 50.0 kB. A compaction at revision \d+ would free 50.0 kB.$/);
  assert.deepEqual(await names(), [prefix, `${prefix}1`, `${prefix}1`]);
  for (const title of ["Largest prefixes", "Largest keys", "Keys with the most versions"]) await says(page, title);
  await inspect(page, "scan", "#usage");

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
});

test("the errors of a node that was down disappear when it is back", async () => {
  const page = await openAsAdmin();
  await cluster.kill(0);
  await headline(page, "This node does not respond.");
  await enter(page, { "Key prefix": "shop/" });
  await button(page, "Scan storage").click();
  for (const part of ["#login", "#usage-login"]) await says(page.locator(part), "This node does not respond.");
  cluster.start(0);
  await says(page, "4 keys");
  assert.equal(await page.getByText(/does not respond|Failed to fetch/).count(), 0);
  await inspect(page, "node-is-back", "#usage", KEYS);
});

test("many keyspaces are folded, and no table scrolls within a phone's page", async () => {
  for (let index = 1; index <= 9; index += 1)
    await cluster.run("keyspace", "create", `tenant-${index}`, "--home", "us");
  const page = await open(cluster.page(0), { viewport: NARROW });
  await says(page, "10 keyspaces, failures first.");
  const rows = page.locator("#keyspaces tbody tr:visible");
  assert.equal(await rows.count(), 8);
  await inspect(page, "many-keyspaces", "#keyspaces");
  await page.locator("#keyspaces").getByText("All 10 rows").click();
  assert.equal(await rows.count(), 10);
  const scrolling = (boxes) =>
    boxes
      .filter((box) => box.scrollHeight > box.clientHeight || box.scrollWidth > box.clientWidth)
      .map((box) => box.ariaLabel);
  assert.deepEqual(await page.locator(".wide").evaluateAll(scrolling), []);
});
