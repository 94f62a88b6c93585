// The causes of slow writes, with writes that wait for a rate limit.

import { after, before, test } from "node:test";

import { inspect, open, says } from "./browser.mjs";
import { Demo } from "./demo.mjs";
import { put, until } from "./support.mjs";

let demo;
before(async () => (demo = await Demo.start({ "us-east-1": 1, "eu-west-1": 1, "ap-northeast-1": 1 })));
after(() => demo?.stop());

test("it groups the slow writes at another node by cause, and unfolds their stages", async () => {
  await demo.run("synod keyspace limit default --writes 2");
  const page = await open(demo.page(1));
  const row = page.locator("#slow-list tr", { hasText: "Queueing at us-east-1" });
  await until("the cause is shown", async () => {
    await Promise.allSettled(Array.from({ length: 4 }, () => put(demo.nodes[0].clients, "greeting", "hello")));
    return (await row.count()) > 0;
  });
  await row.locator("summary").click();
  await says(row, /us-east-1 queue: \d/);
  await inspect(page, "slow-writes", "#slow");
});
