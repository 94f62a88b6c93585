// The health summary. The node judges the cluster with the code of `synod status`, and the page only displays that.

import { draw, html } from "./dom.js";
import { capital } from "./words.js";

/** A finding shows this many lines, and folds the others. */
const MAX_LINES = 3;

/** Creates a paragraph. Text between backticks is code, and so is a command that ends the line after a colon. */
function paragraph(line) {
  const parts = line.replace(/: (synod [^`]+)$/, ": `$1`").split(/`([^`]+)`/);
  return html(
    "p",
    null,
    parts.map((part, index) => (index % 2 ? html("code", null, part) : part)),
  );
}

function finding({ level, title, lines }, hasTitle = true) {
  const [first, rest] = [lines.slice(0, MAX_LINES), lines.slice(MAX_LINES)];
  const more =
    rest.length > 0 && html("details", null, html("summary", null, `${rest.length} more`), rest.map(paragraph));
  return html(
    "div",
    { class: `finding ${level}`, "data-key": title },
    hasTitle && html("h2", null, title),
    first.map(paragraph),
    more,
  );
}

function findings({ health, risks: all }) {
  const notes = health.findings.filter(({ level }) => level === "note");
  const urgent = health.findings.filter(({ level }) => level !== "note");
  const risks = all.filter((risk) => !urgent.some(({ lines }) => lines.some((line) => line.includes(risk))));
  return html(
    "div",
    { class: "findings", "data-key": "findings" },
    urgent.map((one) => finding(one, one.title !== health.title)),
    risks.length > 0 &&
      finding({
        level: "warn",
        title: "The quorum system has a risk.",
        lines: risks.map((risk) => `${capital(risk)}.`),
      }),
    notes.length > 0 &&
      html(
        "details",
        null,
        html("summary", null, "More from synod status"),
        notes.map((one) => finding(one)),
      ),
  );
}

/** The failures that every keyspace tolerates, as a small table. */
function toleranceTable({ tolerance, keyspaces }) {
  const kinds = ["nodes", "zones", "regions"];
  return html(
    "table",
    { class: "spare" },
    html(
      "caption",
      null,
      keyspaces.length > 1 ? `All ${keyspaces.length} keyspaces tolerate losing` : "Further failures tolerated",
    ),
    html(
      "thead",
      null,
      html(
        "tr",
        null,
        kinds.map((kind) => html("th", { scope: "col" }, kind)),
      ),
    ),
    html(
      "tbody",
      null,
      html(
        "tr",
        null,
        kinds.map((kind) => html("td", { class: tolerance[kind] ? null : "warn" }, String(tolerance[kind]))),
      ),
    ),
  );
}

/** The addresses of the other nodes' consoles, by name. They are kept while this node cannot reach those nodes. */
const consoles = new Map();

function otherConsoles(view) {
  const others = (view?.members ?? []).filter(({ node, name }) => node !== view.node && consoles.has(name));
  // An isolated node cannot tell which of the others run.
  const responding = others.filter(({ page }) => page);
  const links = (responding.length ? responding : others).map(({ name }, index) => [
    index > 0 && ", ",
    html("a", { href: consoles.get(name) }, name),
  ]);
  return links.length > 0 && html("p", null, "Try another node: ", links);
}

export function showVerdict(root, view) {
  for (const { name, console_url } of view.members) if (/^https?:/.test(console_url)) consoles.set(name, console_url);
  const { level, title, text } = view.health;
  const change =
    view.next_system && html("p", { class: "note" }, `The quorum system is being changed to ${view.next_system}.`);
  document.title = `${level === "good" ? "" : "● "}${view.cluster} – Synod`;
  draw(
    root,
    html(
      "div",
      { class: `say ${level}` },
      html("h1", null, title),
      paragraph(`${capital(text)}.`),
      change,
      level === "bad" && otherConsoles(view),
    ),
    view.verdict?.tolerance && toleranceTable(view.verdict),
    findings(view),
  );
}

/** Shows that the node gives no state. `view` is its last response, if any. */
export function showSilence(root, view, { state, reason }) {
  const text = reason ? `${capital(reason)}.` : "Check that it runs, and that the network reaches it.";
  document.title = "● Synod";
  draw(
    root,
    html(
      "div",
      { class: "say bad" },
      html("h1", null, `This node ${state}.`),
      html("p", null, `${text} This page keeps retrying.`),
      otherConsoles(view),
    ),
  );
}
