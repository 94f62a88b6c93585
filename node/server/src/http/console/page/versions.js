// Shows the versions of a key side by side, newest first, and highlights the changes.

import { call } from "./ask.js";
import { fromBase64, shown, toBase64 } from "./bytes.js";
import { html } from "./dom.js";
import { size } from "./words.js";

/** The number of versions that are loaded at a time. */
const SHOWN = 6;
/** The maximum number of characters shown of a value. */
const MAX_CHARACTERS = 20_000;

/** Reads a key at a revision, where 0 is the latest. Returns undefined if it did not exist or is compacted. */
async function at(keyspace, key, revision) {
  try {
    const { kvs = [] } = await call(keyspace, "kv/range", { key: toBase64(key), revision: String(revision), serializable: true });
    return kvs[0];
  } catch (error) {
    if (/compacted/.test(error.message)) return undefined;
    throw error;
  }
}

async function versions(keyspace, key, from) {
  const found = [];
  for (let revision = from; found.length <= SHOWN; ) {
    const kv = await at(keyspace, key, revision);
    if (!kv) break;
    found.push(kv);
    if (kv.mod_revision === kv.create_revision) break;
    revision = BigInt(kv.mod_revision) - 1n;
  }
  return found;
}

/** Returns the text with the part highlighted that differs from the previous version. */
function changed(text, before) {
  if (before === undefined) return [text];
  const most = Math.min(text.length, before.length);
  let start = 0;
  while (start < most && text[start] === before[start]) start += 1;
  let end = 0;
  while (end < most - start && text.at(-1 - end) === before.at(-1 - end)) end += 1;
  const middle = text.slice(start, text.length - end);
  return [text.slice(0, start), middle && html("mark", null, middle), text.slice(text.length - end)];
}

function column(kv, older) {
  const bytes = fromBase64(kv.value);
  const text = (one) => shown(fromBase64(one.value)).slice(0, MAX_CHARACTERS);
  const whole = text(kv);
  return html(
    "article", null,
    html("h4", null, `Version ${kv.version}`, html("small", null, `revision ${kv.mod_revision}, ${size(bytes.length)}${kv.lease && kv.lease !== "0" ? ", with a lease" : ""}`)),
    html("pre", null, ...(whole ? changed(whole, older && text(older)) : [html("i", null, "empty")])),
    whole.length === MAX_CHARACTERS ? html("p", { class: "quiet" }, "The rest is not shown.") : null,
  );
}

/** The key that was opened last. */
let opened;

/** Empties the pane. A response that is still in flight is ignored. */
export function hideVersions(root) {
  opened = undefined;
  root.replaceChildren();
}

/** Shows the versions of a key. `guarded` wraps requests, and asks for a login if one is needed. */
export async function showVersions(root, keyspace, key, guarded) {
  opened = key;
  const title = html("h3", null, html("code", null, shown(key)));
  const columns = html("div", { class: "versions", tabindex: 0, role: "region", "aria-label": "Versions" });
  const more = async (from) => {
    const found = await versions(keyspace, key, from);
    columns.append(...found.slice(0, SHOWN).map((kv, index) => column(kv, found[index + 1])));
    const last = found[SHOWN];
    const next = (event) => {
      event.target.remove();
      guarded(() => more(last.mod_revision));
    };
    if (last) columns.append(html("button", { type: "button", click: next }, "Older versions"));
    return found.length;
  };
  const there = await more(0);
  if (opened !== key) return;
  const note = there ? null : html("p", { class: "quiet" }, "The key has been deleted since.");
  root.replaceChildren(...[title, note, columns].filter(Boolean));
}
