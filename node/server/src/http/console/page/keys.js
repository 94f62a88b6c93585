// The key browser: lists the keys of a keyspace by prefix, and shows the versions of one of them.

import { NoResponseError, readLatest } from "./ask.js";
import { fromBase64, keyText, typed } from "./bytes.js";
import { draw, html, offerKeyspaces } from "./dom.js";
import { freshnessNote } from "./freshness.js";
import { showFailure } from "./login.js";
import { regionsOf, remote } from "./placement.js";
import { describe, fromApi, intersect, prefixRange, successor, toApi } from "./ranges.js";
import { onLoginEnd, onRefusal, requireUser } from "./session.js";
import { readOlderVersions, readVersions, versionsPane } from "./versions.js";
import { count, list } from "./words.js";

const PAGE = 50;

const parts = Object.fromEntries(
  ["browse", "keyspace", "prefix", "login", "keys", "versions"].map((id) => [id, document.getElementById(id)]),
);

/** The last state of the cluster. */
let cluster = null;
/** The `keyspace` and `prefix` to search, with a `listing` and the `opened` key's `history`, or a `failure`. */
let search = null;
/** Identifies the read in progress. The results of all others are ignored. */
let reading = null;

/** Reads the next page of keys, from the first of the listing's `unread` ranges. */
async function readPage(keyspace, listing) {
  const [kvs, unread] = [[...listing.kvs], [...listing.unread]];
  let { freshness } = listing;
  let remaining = 0;
  while (unread.length && !remaining && kvs.length < listing.kvs.length + PAGE) {
    const range = unread.shift();
    const page = await readLatest(keyspace, { ...toApi(range), limit: String(PAGE), keys_only: true });
    kvs.push(...(page.kvs ?? []));
    if (!freshness || !page.freshness.confirmed) freshness = page.freshness;
    remaining = Number(page.count ?? 0) - (page.kvs?.length ?? 0);
    if (remaining) unread.unshift({ ...range, start: successor(fromBase64(kvs.at(-1).key)) });
  }
  const isCounted = unread.length <= (remaining ? 1 : 0);
  return { ...listing, kvs, unread, freshness, total: isCounted ? kvs.length + remaining : null };
}

/** Reads the first keys with this prefix that the user may read. */
async function readListing({ keyspace, prefix }) {
  const { user, readable } = await requireUser(keyspace);
  const permitted = readable?.map(fromApi);
  const unread = permitted ? intersect(prefixRange(prefix), permitted) : [prefixRange(prefix)];
  return readPage(keyspace, { user, permitted, unread, kvs: [] });
}

/** Runs `read`, which returns new fields of the search, and shows them. A failure empties the browser. */
async function update(read) {
  const current = (reading = Symbol());
  const { keyspace, prefix } = search;
  const fields = await read(search).catch((failure) => ({ failure }));
  if (reading !== current) return;

  const { failure } = fields;
  if (failure) onRefusal(keyspace, failure);
  reading = null;
  search = failure ? { keyspace, prefix, failure } : { ...search, failure: null, ...fields };
  // This read may have replaced that of the opened key.
  search.opened = search.history?.key;
  if (failure) showFailure(parts.login, keyspace, failure, start);
  else parts.login.replaceChildren();
  show();
}

function open(key) {
  search = { ...search, opened: key, history: null };
  show();
  update(async ({ keyspace }) => ({ history: await readVersions(keyspace, key) }));
}

function entry(kv) {
  const key = fromBase64(kv.key);
  const attributes = { type: "button", click: () => open(kv.key), "aria-current": search.opened === kv.key && "true" };
  const label = [
    html("code", { class: "key-name" }, keyText(key)),
    html("small", null, count(Number(kv.version), "version")),
  ];
  return html("li", { "data-key": kv.key }, html("button", attributes, label));
}

function listingPane({ user, permitted, kvs, unread, total, freshness }) {
  const more = () => update(async ({ keyspace, listing }) => ({ listing: await readPage(keyspace, listing) }));
  const none = permitted ? "No key that this user may read has this prefix." : "No key has this prefix.";
  const number = total === null ? `At least ${count(kvs.length, "key")}` : count(total, "key");
  const permissions = permitted?.length ? `only ${list(permitted.map(describe), 6)}` : "no keys";
  return [
    html("p", { role: "status" }, total === 0 ? none : number),
    permitted && html("p", { class: "quiet" }, `${user} may read ${permissions}.`),
    freshness && freshnessNote(freshness),
    html("ul", { class: "keys" }, kvs.map(entry)),
    unread.length > 0 &&
      html("button", { type: "button", click: more }, total === null ? "More" : `${total - kvs.length} more`),
  ];
}

function show() {
  const { listing, opened, history, failure } = search ?? {};
  const older = () => update(async ({ keyspace }) => ({ history: await readOlderVersions(keyspace, history) }));
  const progress = search && !failure && html("p", { class: "quiet", role: "status" }, "Reading …");
  draw(parts.keys, listing ? listingPane(listing) : progress);
  draw(parts.versions, history ? versionsPane(history, older) : opened && progress);
}

function clear() {
  search = reading = null;
  parts.login.replaceChildren();
  show();
}

/** Starts the search that the form describes. */
function start() {
  clear();
  const keyspace = parts.keyspace.value;
  const listed = cluster && remote(cluster, keyspace);
  if (listed) {
    const text = `This node has no replica of ${keyspace}, which is placed in ${regionsOf(listed)}.`;
    draw(parts.keys, html("p", { role: "status" }, `${text} Its keys are in the consoles of ${list(listed.members)}.`));
    return;
  }
  search = { keyspace, prefix: typed(parts.prefix.value) };
  show();
  update(async () => ({ listing: await readListing(search) }));
}

/** Repeats a read that has got no response, or that a quorum has not confirmed, once that can succeed. */
function repeatFailedRead(view) {
  const { keyspace, listing, history, failure } = search;
  const works = view.verdict?.keyspaces.some(({ name, state }) => name === keyspace && state === "working");
  const mayBeOld = [listing, history].some((part) => part?.freshness?.confirmed === false);
  if (!(failure instanceof NoResponseError) && !(mayBeOld && works)) return;
  update(async () => ({
    listing: await readListing(search),
    history: history && (await readVersions(keyspace, history.key)),
  }));
}

/** Takes note of a new state of the cluster. */
export function refreshKeys(view) {
  cluster = view;
  if (offerKeyspaces(parts.keyspace, view.keyspaces)) clear();
  if (search && !reading) repeatFailedRead(view);
}

// The search starts again without the login, which empties the browser and shows the form.
onLoginEnd((keyspace) => search && !search.failure && [null, search.keyspace].includes(keyspace) && start());
parts.keyspace.addEventListener("change", start);
parts.browse.addEventListener("submit", (event) => {
  event.preventDefault();
  start();
});
