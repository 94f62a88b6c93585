// The key browser: lists the keys of a keyspace by prefix.

import { call } from "./ask.js";
import { behind, fromBase64, shown, toBase64, typed } from "./bytes.js";
import { draw, html } from "./dom.js";
import { showLogin } from "./login.js";
import { regionsOf, remote } from "./placement.js";
import { hideVersions, showVersions } from "./versions.js";
import { count, list as listOf } from "./words.js";

const PAGE = 50;

const parts = Object.fromEntries(["browse", "keyspace", "prefix", "login", "keys", "versions"].map((id) => [id, document.getElementById(id)]));

/** The last state of the cluster. */
let cluster = null;

/** Reads a page of keys starting at `from`, with a serializable read. */
function page(keyspace, from, end) {
  return call(keyspace, "kv/range", { key: toBase64(from), range_end: toBase64(end), limit: String(PAGE), keys_only: true, serializable: true });
}

function entry(keyspace, kv) {
  const key = fromBase64(kv.key);
  const open = (event) => {
    for (const other of parts.keys.querySelectorAll("[aria-current]")) other.removeAttribute("aria-current");
    event.currentTarget.setAttribute("aria-current", "true");
    guarded(keyspace, () => showVersions(parts.versions, keyspace, key, (act) => guarded(keyspace, act)));
  };
  return html("li", null, html("button", { type: "button", click: open }, html("code", null, shown(key)), html("small", null, count(Number(kv.version), "version"))));
}

/** Runs `act`, and asks for a login if the node requires one. */
async function guarded(keyspace, act) {
  try {
    await act();
  } catch (error) {
    if (keyspace === parts.keyspace.value) showLogin(parts.login, keyspace, error, () => guarded(keyspace, act));
  }
}

async function browse(keyspace) {
  const prefix = typed(parts.prefix.value);
  const end = behind(prefix);
  const list = html("ul", { class: "keys" });
  const more = async (from) => {
    const { kvs = [], count: left = "0" } = await page(keyspace, from, end);
    list.append(...kvs.map((kv) => entry(keyspace, kv)));
    const last = kvs.length && fromBase64(kvs.at(-1).key);
    const rest = Number(left) - kvs.length;
    const next = (event) => {
      event.target.remove();
      guarded(keyspace, () => more(Uint8Array.of(...last, 0)));
    };
    if (rest > 0) list.after(html("button", { type: "button", click: next }, `${rest} more`));
    return Number(left);
  };
  hideVersions(parts.versions);
  parts.keys.replaceChildren(list);
  // A key cannot be empty, so an empty prefix starts at the smallest possible key.
  const all = await more(prefix.length ? prefix : Uint8Array.of(0));
  // Another search may have begun meanwhile.
  if (!list.isConnected) return;
  parts.login.replaceChildren();
  list.before(html("p", { class: "quiet", role: "status" }, all ? count(all, "key") : "No key has this prefix."));
}

/** Says where the keys of a keyspace are that this node has no replica of. */
function showElsewhere(listed) {
  clear();
  const text = `This node has no replica of ${listed.name}, which is placed in ${regionsOf(listed)}. Its keys are in the consoles of ${listOf(listed.members)}.`;
  parts.keys.append(html("p", { role: "status" }, text));
}

function search() {
  const keyspace = parts.keyspace.value;
  const listed = cluster && remote(cluster, keyspace);
  if (listed) showElsewhere(listed);
  else guarded(keyspace, () => browse(keyspace));
}

/** Clears everything that belongs to the previously selected keyspace. */
function clear() {
  hideVersions(parts.versions);
  parts.keys.replaceChildren();
  parts.login.replaceChildren();
}

/** Shows the keyspace selector once there are keyspaces other than `default`. */
export function offerKeyspaces(view) {
  cluster = view;
  const { keyspaces } = view;
  const names = keyspaces.length ? keyspaces.map((keyspace) => keyspace.name) : ["default"];
  const chosen = parts.keyspace.value;
  draw(parts.keyspace, names, () => names.map((name) => html("option", { selected: name === chosen }, name)));
  for (const element of [parts.keyspace, ...parts.keyspace.labels]) element.hidden = !keyspaces.length;
  if (parts.keyspace.value !== chosen) clear();
}

parts.keyspace.addEventListener("change", () => {
  clear();
  search();
});

parts.browse.addEventListener("submit", (event) => {
  event.preventDefault();
  search();
});
