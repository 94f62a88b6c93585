// Which keys fill a keyspace, and which clients load it.

import { NoResponseError, report } from "./ask.js";
import { keyText, typed } from "./bytes.js";
import { cell, draw, html, offerKeyspaces, table } from "./dom.js";
import { showFailure } from "./login.js";
import { remote } from "./placement.js";
import { onLoginEnd, onRefusal } from "./session.js";
import { capital, count, list, rate, size } from "./words.js";

const SAMPLE_SECONDS = 5;
const ROWS = 10;

const part = (name) => document.getElementById(`usage-${name}`);

/** The last state of the cluster. */
let cluster = null;
/** Cancels the running scan or sample. */
let running = null;
/** Why the last scan or sample has failed. */
let failure = null;

const note = (text) => html("p", { class: "quiet" }, text);
const warning = (text) => html("p", { class: "warn" }, text);
/** Converts a name that the node has escaped to the form that the key browser shows. */
const keyName = ({ name }) => keyText(typed(name));
const prefixName = (row) => keyName(row) || "(no prefix)";

/** Creates a table. `columns` maps each heading to the function that formats its cell. */
function rowsTable(title, subject, rows, nameOf, columns) {
  const heads = Object.keys(columns);
  const row = (numbers) =>
    html(
      "tr",
      null,
      html("th", { scope: "row", class: "long" }, html("code", { class: "key-name" }, nameOf(numbers))),
      heads.map((head) => cell(head, columns[head](numbers))),
    );
  return (
    rows.length > 0 && [
      html("h3", null, capital(title)),
      table(title, [subject, ...heads], rows.slice(0, ROWS).map(row)),
    ]
  );
}

function storageView({ total, revision, stale, prefix_count, prefixes, largest_keys, most_versions }) {
  const columns = {
    keys: (row) => String(row.keys),
    live: (row) => size(row.live_bytes),
    history: (row) => size(row.history_bytes),
    versions: (row) => String(row.versions),
  };
  return [
    html(
      "p",
      null,
      `${count(total.keys, "key")} with ${size(total.live_bytes)}. `,
      `A compaction at revision ${revision} would free ${size(total.history_bytes)}.`,
    ),
    stale && warning("This replica could not confirm that it is up to date."),
    rowsTable("largest prefixes", "prefix", prefixes, prefixName, columns),
    prefix_count > prefixes.length && note(`These are the largest of ${prefix_count} prefixes.`),
    rowsTable("largest keys", "key", largest_keys, keyName, columns),
    rowsTable("keys with the most versions", "key", most_versions, keyName, columns),
  ];
}

function trafficView({ total, truncated, clients, prefixes }) {
  const columns = {
    requests: (row) => rate(row.requests / SAMPLE_SECONDS),
    errors: (row) => rate(row.errors / SAMPLE_SECONDS),
    in: (row) => `${size(row.received_bytes / SAMPLE_SECONDS)}/s`,
    out: (row) => `${size(row.sent_bytes / SAMPLE_SECONDS)}/s`,
    watches: (row) => String(row.watches),
  };
  const clientName = ({ name, address }) => `${name ?? "anonymous"} at ${address ?? "the console"}`;
  return [
    html(
      "p",
      null,
      `This node served ${count(total.requests, "request")} in ${SAMPLE_SECONDS} seconds. `,
      html("code", null, "synod top"),
      " adds up all nodes.",
    ),
    truncated && warning("There are too many clients or prefixes to count each, so the rows are lower bounds."),
    rowsTable("busiest clients", "client", clients, clientName, columns),
    rowsTable("busiest prefixes", "prefix", prefixes, prefixName, columns),
  ];
}

const MEASUREMENTS = {
  storage: {
    path: "usage",
    query: { limit: ROWS },
    progress: (bytes) => `Scanning: ${size(bytes)} read.`,
    view: storageView,
  },
  traffic: {
    path: "traffic",
    query: { duration_ms: SAMPLE_SECONDS * 1000 },
    progress: (milliseconds) => `Sampling: ${Math.floor(milliseconds / 1000)} of ${SAMPLE_SECONDS} seconds.`,
    view: trafficView,
  },
};

/** Cancels the measurement, and clears its results. */
function clear() {
  running?.abort();
  failure = null;
  part("cancel").hidden = true;
  for (const name of ["status", "login", "result"]) part(name).replaceChildren();
}

async function measure(kind) {
  clear();
  const keyspace = part("keyspace").value;
  const listed = cluster && remote(cluster, keyspace);
  if (listed) {
    part("status").textContent = `${keyspace} is placed on other nodes: use the console of ${list(listed.members)}.`;
    return;
  }
  const { path, query, progress, view } = MEASUREMENTS[kind];
  const parameters = new URLSearchParams({ ...query, prefix: part("prefix").value, depth: part("depth").value });
  const { signal } = (running = new AbortController());
  const showProgress = (done) => (part("status").textContent = progress(done));
  part("cancel").hidden = false;
  showProgress(0);
  try {
    const result = await report(`/keyspaces/${keyspace}/v1/${path}?${parameters}`, signal, showProgress);
    clear();
    draw(part("result"), view(result));
  } catch (error) {
    if (signal.aborted) return;
    onRefusal(keyspace, error);
    clear();
    failure = error;
    showFailure(part("login"), keyspace, error, () => measure(kind));
  }
}

/** Takes note of a new state of the cluster, which also shows that the node responds again. */
export function refreshUsage(view) {
  cluster = view;
  if (offerKeyspaces(part("keyspace"), view.keyspaces) || failure instanceof NoResponseError) clear();
}

// A form that asks for another token stays.
onLoginEnd((keyspace) => keyspace === null && !failure && clear());
part("keyspace").addEventListener("change", clear);
part("cancel").addEventListener("click", clear);
part("form").addEventListener("submit", (event) => {
  event.preventDefault();
  measure(event.submitter?.value ?? "storage");
});
