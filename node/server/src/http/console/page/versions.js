// Shows the versions of a key side by side, newest first, and highlights the changes.

import { call, readLatest } from "./ask.js";
import { fromBase64, keyText, valueText } from "./bytes.js";
import { html } from "./dom.js";
import { freshnessNote } from "./freshness.js";
import { size } from "./words.js";

/** The number of versions that are loaded at a time. */
const SHOWN = 6;
/** The maximum number of characters shown of a value. */
const MAX_CHARACTERS = 20_000;

/** Reads the version before `kv`. Returns undefined if there is none, or if it is compacted. */
async function readPrevious(keyspace, kv) {
  if (kv.mod_revision === kv.create_revision) return undefined;
  try {
    const revision = String(BigInt(kv.mod_revision) - 1n);
    const { kvs = [] } = await call(keyspace, "kv/range", { key: kv.key, revision, serializable: true });
    return kvs[0];
  } catch (error) {
    if (/compacted/.test(error.message)) return undefined;
    throw error;
  }
}

/** Extends a history. It has one more version than it shows, with which the last one is compared. */
export async function readOlderVersions(keyspace, history) {
  const [versions, shown] = [[...history.versions], history.shown + SHOWN];
  while (versions.length > 0 && versions.length <= shown) {
    const previous = await readPrevious(keyspace, versions.at(-1));
    if (!previous) break;
    versions.push(previous);
  }
  return { ...history, versions, shown };
}

/** Reads the history of a key, which is given in base64. */
export async function readVersions(keyspace, key) {
  const { kvs = [], freshness } = await readLatest(keyspace, { key });
  return readOlderVersions(keyspace, { key, freshness, versions: kvs, shown: 0 });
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
  const text = (one) => valueText(fromBase64(one.value)).slice(0, MAX_CHARACTERS);
  const whole = text(kv);
  return html(
    "article",
    null,
    html(
      "h4",
      null,
      `Version ${kv.version}`,
      html(
        "small",
        null,
        `revision ${kv.mod_revision}, ${size(bytes.length)}${kv.lease && kv.lease !== "0" ? ", with a lease" : ""}`,
      ),
    ),
    html("pre", null, ...(whole ? changed(whole, older && text(older)) : [html("i", null, "empty")])),
    whole.length === MAX_CHARACTERS ? html("p", { class: "quiet" }, "The rest is not shown.") : null,
  );
}

/** Creates the pane for a history. `older` is called to extend it. */
export function versionsPane({ key, freshness, versions, shown }, older) {
  const columns = versions.slice(0, shown).map((kv, index) => column(kv, versions[index + 1]));
  const more = versions.length > shown && html("button", { type: "button", click: older }, "Older versions");
  return [
    html("h3", null, html("code", { class: "key-name" }, keyText(fromBase64(key)))),
    freshnessNote(freshness),
    versions.length === 0 && html("p", { class: "quiet" }, "The key has been deleted since."),
    html("div", { class: "versions" }, columns),
    more,
  ];
}
