// The causes of slow writes, with a leader that is far from its client.

import { after, before, test } from "node:test";

import { inspect, open, says } from "./browser.mjs";
import { Demo } from "./demo.mjs";
import { put, until } from "./support.mjs";

let demo;
before(async () => (demo = await Demo.start({ "us-east-1": 1, "eu-west-1": 1, "ap-northeast-1": 1 })));
after(() => demo?.stop());

test("it groups the slow writes at another node by cause, and unfolds their stages", async () => {
  await demo.run("keyspace move default --home ap-northeast-1");
  const page = await open(demo.page(1));
  const row = page.locator("#slow-list tr", { hasText: "Distant leader ap-northeast-1-1" });
  await until("the cause is shown", async () => {
    await put(demo.nodes[0].clients, "greeting", "hello").catch(() => null);
    return (await row.count()) > 0;
  });
  await row.locator("summary").click();
  await says(row, /us-east-1-1 → ap-northeast-1-1 network: \d/);
  await inspect(page, "slow-writes", "#slow");
});
