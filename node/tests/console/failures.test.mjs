// What the console says about partitions, lost regions, failing backups and misconfigured nodes.

import assert from "node:assert/strict";
import { mkdir, rm, statfs, writeFile } from "node:fs/promises";
import { test } from "node:test";

import { button, enter, headline, inspect, open, says } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { put, until } from "./support.mjs";

const HEALTHY = "The cluster is healthy.";
const KEYS = "section:has(#keys)";

const summary = (page) => page.locator("#verdict");

test("an isolated node neither advises a recovery nor shows old values as current", async () => {
  await using cluster = await Cluster.start(["us", "eu", "ap"], { relayed: true });
  await put(cluster.nodes[0].clients, "price", "old");
  const page = await open(cluster.page(2));
  await headline(page, HEALTHY);
  await button(page, /^Show$/).click();
  await enter(page, { "Admin token": cluster.token });
  await button(page, "price").click();
  await says(page.locator("#versions"), /^Current at /);

  cluster.cut(2, 0);
  await page
    .locator("path.detoured", { hasText: "n1 and n3 is down, with a detour through n2" })
    .waitFor({ state: "attached" });
  await says(summary(page), /n1.*n3.*n2/);
  await inspect(page, "link-down", "header", ".stage");

  cluster.cut(2, 1);
  await put(cluster.nodes[0].clients, "price", "new");
  await headline(page, "This node is isolated.");
  await says(summary(page), /console of another node/);
  for (const name of ["n1", "n2"]) {
    await summary(page).getByRole("link", { name }).waitFor();
    await button(page, `${name}, does not respond`).waitFor();
  }
  await button(page, "price").click();
  await says(page.locator("#versions"), "This may be old");
  assert.deepEqual(await page.locator(".versions pre").allTextContents(), ["old"]);
  await inspect(page, "old-value", KEYS);
  await inspect(page, "isolated", "header", ".stage");
  assert.doesNotMatch(await summary(page).textContent(), /--lost|is safe/);

  // A node that starts during the partition has never heard of the new value either.
  await cluster.restart(2);
  await until("the node shows keys again", async () => (await fetch(`${cluster.origin(2)}/v1/cluster`)).ok);
  await button(page, /^Show$/).click();
  await button(page, "price").click();
  await says(page.locator("#versions"), "This may be old");

  cluster.heal();
  await says(page.locator("#versions"), /^Current at /);
  assert.deepEqual(await page.locator(".versions pre").allTextContents(), ["new", "old"]);
  await inspect(page, "old-value-healed", KEYS);
  await headline(page, HEALTHY);
  assert.equal(await page.locator(".link").count(), 0);
});

test("the loss of a region that commits alone names the risk for acknowledged data", async () => {
  await using cluster = await Cluster.start(["us-east-1", "us-east-1", "eu-west-1", "eu-west-1", "ap-northeast-1"]);
  const page = await open(cluster.page(2));
  await headline(page, HEALTHY);
  const risks = ["--accept-risk", "one-region", "--accept-risk", "one-zone"];
  await cluster.run("quorum", "apply", "--system", "weighted 4/4 of (1=2, 2=2, 3, 4, 5)", ...risks);
  await says(summary(page), /losing us-east-1 can lose acknowledged data/);
  await inspect(page, "accepted-risk", "header", "#verdict");

  await cluster.kill(0, 1);
  await headline(page, "Writes have stopped.");
  await says(summary(page), "Acknowledged writes are at risk.");
  await says(summary(page), /synod recover/);
  await inspect(page, "region-lost", "header", ".stage");
  assert.doesNotMatch(await page.locator("main").textContent(), /data is (safe|kept)/);
  assert.ok(
    (await summary(page)
      .getByText(/firewall/)
      .filter({ visible: true })
      .count()) <= 1,
  );
});

test("a failing backup is named on a node without a replica of its keyspace", async () => {
  await using cluster = await Cluster.start(["us,a", "us,b", "eu", "ap"]);
  const page = await open(cluster.page(3));
  await headline(page, HEALTHY);
  await says(page, "Continuous backup is off.");
  const archive = cluster.file("archive");
  await mkdir(archive);
  const placement = ["--regions", "us,eu", "--home", "us", "--backup-url", `file://${archive}`];
  await cluster.run(
    "keyspace",
    "create",
    "orders",
    ...placement,
    "--accept-risk",
    "one-region",
    "--accept-risk",
    "one-region-stops",
  );
  await put(cluster.nodes[0].orders, "order", "1");
  const row = page.locator("#backup tbody tr", { hasText: "orders" });
  await row.locator("td.good").waitFor();
  await headline(page, HEALTHY);

  // A file in the place of the directory stops even root from writing.
  await until("the archive is replaced", async () => {
    await rm(archive, { recursive: true });
    await writeFile(archive, "");
    return true;
  });
  await put(cluster.nodes[0].orders, "order", "2");
  await row.locator("td.bad").waitFor();
  await says(summary(page), /backup.*orders|orders.*backup/);
  await headline(page, "The backup fails.");
  await inspect(page, "backup-fails", "header", "#keyspaces");
  await inspect(page, "backup-fails-table", "#backup");
});

test("different settings, an expiring certificate and a full disk are named", async () => {
  await using cluster = await Cluster.start(["us", "eu", "ap"]);
  const page = await open(cluster.page(0));
  await headline(page, HEALTHY);
  await cluster.restart(2, "admin.client_port_operations=true");
  await says(summary(page), /admin.client_port_operations.*n3/);
  await headline(page, /settings/);
  await inspect(page, "settings-differ", "header", "#verdict");
  await cluster.restart(2);
  await headline(page, HEALTHY);

  await cluster.reissueCertificate(2, 5);
  await says(summary(page), /certificate expires in [45] days/);

  // The largest reserve fills any disk that has less free space.
  const { bavail, bsize } = await statfs(cluster.folder);
  if (bavail * bsize >= 2 ** 40) return;
  await cluster.restart(1, "storage.reserve_bytes=1024GiB");
  await says(page.locator("#nodes"), "does not vote: its disk is full");
  await says(summary(page), "DISK FULL on n2");
  await inspect(page, "disk-full", "header", "#verdict");
});
