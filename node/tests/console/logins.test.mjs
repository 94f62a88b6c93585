// Admin tokens, the logins of users, and client certificates.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { button, enter, headline, inspect, open, says } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { base64, call, put, until } from "./support.mjs";

const KEYS = "section:has(#keys)";

let cluster;
/** The port of `orders`, which has the users root and bob. Bob may read only the prefix orders/. */
let orders;

before(async () => {
  cluster = await Cluster.start(["us"]);
  ({ orders } = cluster.nodes[0]);
  await put(cluster.nodes[0].clients, "of-default", "x");
  await cluster.run("keyspace", "create", "orders", "--home", "us");
  for (const key of ["orders/17", "orders/18", "salaries/ann"]) await put(orders, key, `value of ${key}`);
  for (const name of ["root", "bob"]) {
    await call(orders, "auth/user/add", { name, password: "pass" });
    await call(orders, "auth/role/add", { name });
    await call(orders, "auth/user/grant", { user: name, role: name });
  }
  await call(orders, "auth/role/grant", {
    name: "bob",
    perm: { permType: "READ", key: base64("orders/"), range_end: base64("orders0") },
  });
  await call(orders, "auth/enable", {});
});
after(() => cluster?.[Symbol.asyncDispose]());

const createToken = async (name, role) =>
  JSON.parse(await cluster.run("token", "create", name, "--role", role, "-o", "json")).secret;
const keys = (page) => page.locator(".keys code").allTextContents();

/** Opens the key orders/17 as a user. */
async function openAs(user, token = cluster.token) {
  const page = await open(cluster.page(0));
  await page.locator("#keyspace").selectOption("orders");
  await enter(page, { "Admin token": token });
  await enter(page, { User: user, Password: "pass" });
  await button(page, "orders/17").click();
  await says(page, "value of orders/17");
  return page;
}

async function showsOnlyForm(page, label) {
  await page.getByLabel(label, { exact: true }).waitFor();
  assert.doesNotMatch(await page.locator(KEYS).innerText(), /orders\/|salaries/);
}

test("a token that is invalid or has too weak a role is an error in the form", async () => {
  const page = await open(cluster.page(0));
  const form = page.locator("form.login");
  await button(page, /^Show$/).click();
  await enter(page, { "Admin token": "пароль-of-the-day" });
  await says(form, "a token has only ASCII characters");
  await inspect(page, "non-latin-token", KEYS);
  await enter(page, { "Admin token": "another-word-than-that" });
  await says(form, "Invalid admin token.");
  await enter(page, { "Admin token": await createToken("viewer", "viewer") });
  await says(form, /needs the role backup/);
  assert.deepEqual(await keys(page), []);
  await enter(page, { "Admin token": await createToken("backup", "backup") });
  await button(page, "of-default").waitFor();
});

test("a user sees their name and the keys of their keyspace, until they sign out", async () => {
  const page = await openAs("root");
  await says(page.locator("#session"), "root in orders");
  assert.deepEqual(await keys(page), ["orders/17", "orders/18", "salaries/ann"]);
  await inspect(page, "signed-in", "header", "#verdict");
  await page.locator("#keyspace").selectOption("default");
  await button(page, "of-default").waitFor();
  assert.equal(await page.locator(".versions").count(), 0);
  await page.locator("#keyspace").selectOption("orders");
  await button(page, "orders/17").waitFor();

  await button(page, "Sign out").click();
  await showsOnlyForm(page, "Admin token");
  assert.equal(await page.locator("#session").textContent(), "");
  await enter(page, { "Admin token": cluster.token });
  await enter(page, { User: "root", Password: "wrong" });
  await says(page, /invalid user ID or password/);
});

test("the revocation of a token also ends the user's login", async () => {
  const page = await openAs("root", await createToken("ann", "viewer"));
  await cluster.run("token", "revoke", "ann");
  await showsOnlyForm(page, "Admin token");
  await enter(page, { "Admin token": cluster.token });
  await showsOnlyForm(page, "User");
  await inspect(page, "token-revoked", KEYS);
});

test("a user who may read one prefix sees its keys", async () => {
  const page = await openAs("bob");
  assert.deepEqual(await keys(page), ["orders/17", "orders/18"]);
  await says(page, "bob may read only the prefix orders/.");
  await inspect(page, "restricted-user", KEYS);
  await enter(page, { "Key prefix": "salaries/" });
  await says(page, "No key that this user may read has this prefix.");
});

test("a new password empties the page", async () => {
  const page = await openAs("bob");
  // Without the periodic check of the login, it is the click that finds out.
  const { promise: clicked, resolve } = Promise.withResolvers();
  await page.route("**/v3/session?*", (route) => clicked.then(() => route.continue()));
  await page.waitForRequest("**/v3/session?*");
  const { token } = await call(orders, "auth/authenticate", { name: "root", password: "pass" });
  await call(orders, "auth/user/changepw", { name: "bob", password: "another" }, token);
  await button(page, "orders/18").click();
  resolve();
  await showsOnlyForm(page, "User");
  assert.doesNotMatch(await page.locator("#session").textContent(), /bob/);
  await inspect(page, "password-changed", KEYS);
});

test("a cluster that requires client certificates shows all its nodes, and keys", async () => {
  await using closed = await Cluster.start(["us", "eu", "ap"], { certificates: true });

  const certificate = {
    origin: closed.origin(1),
    certPath: closed.file("ca/client-ann.pem"),
    keyPath: closed.file("ca/client-ann.key"),
  };
  const page = await open(closed.page(1), { ignoreHTTPSErrors: true, clientCertificates: [certificate] });
  await headline(page, "The cluster is healthy.");
  // The browser presents its certificate only to this node.
  await assert.rejects(page.request.get(closed.page(0)), /certificate required|ECONNRESET|EPIPE|socket hang up/);
  const all = (selector, pattern) => async () =>
    (await page.locator(selector).allTextContents()).filter((text) => pattern.test(text)).length === 3;
  await until("each node reports its version", all('#nodes [data-name="version"]', /^\d/));
  await until("each round trip is known", all(".trip", /\d m?s$/));
  await button(page, /^Show$/).click();
  await enter(page, { "Admin token": closed.token });
  await says(page, "No key has this prefix.");
  await inspect(page, "client-certificates", "body");
});
