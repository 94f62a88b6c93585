// Helpers that build DOM elements. Strings always become text nodes, and are never parsed as HTML.

const SVG = "http://www.w3.org/2000/svg";
const HANDLERS = ["onclick", "onkeydown", "onsubmit"];
/** A long table shows this many rows until it is unfolded. */
const MAX_ROWS = 8;

/**
 * Creates an HTML element. An attribute that is a function handles the event of its name, `--name` is a CSS variable,
 * and attributes and children that are false or null are omitted.
 */
export const html = (name, attributes, ...children) => fill(document.createElement(name), attributes, children);

/** Creates an SVG element. */
export const svg = (name, attributes, ...children) => fill(document.createElementNS(SVG, name), attributes, children);

const isPresent = (value) => value !== null && value !== undefined && value !== false;

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (!isPresent(value)) continue;
    if (typeof value === "function") element[`on${name}`] = value;
    else if (name.startsWith("--")) element.style.setProperty(name, value);
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat(Infinity).filter(isPresent));
  return element;
}

/**
 * Makes `children` the contents of `root`. Existing elements are updated in place, so that a refresh keeps the focus,
 * the text selection, scroll positions, unfolded details, and a click that has begun. `data-key` identifies an element
 * among its siblings.
 */
export function draw(root, ...children) {
  const focused = document.activeElement;
  updateChildren(root, html("div", null, children));
  // An element that moves loses the focus.
  if (document.activeElement !== focused) focused?.focus({ preventScroll: true });
}

const identity = (node) => `${node.nodeName} ${node.dataset?.key}`;

function updateChildren(parent, wanted) {
  const existing = Map.groupBy(parent.childNodes, identity);
  const pairs = [...wanted.childNodes].map((child) => [existing.get(identity(child))?.shift(), child]);
  for (const unused of [...existing.values()].flat()) unused.remove();

  let next = parent.firstChild;
  for (const [old, child] of pairs) {
    if (old) update(old, child);
    if (old && old === next) next = next.nextSibling;
    else parent.insertBefore(old ?? child, next);
  }
}

function update(node, wanted) {
  if (node instanceof Text) {
    if (node.data !== wanted.data) node.data = wanted.data;
    return;
  }
  for (const name of new Set([...node.getAttributeNames(), ...wanted.getAttributeNames()])) {
    const value = wanted.getAttribute(name);
    if (name === "open" || value === node.getAttribute(name)) continue;
    if (value === null) node.removeAttribute(name);
    // The content security policy forbids setting this attribute directly.
    else if (name === "style") node.style.cssText = value;
    else node.setAttribute(name, value);
  }
  for (const handler of HANDLERS) node[handler] = wanted[handler];
  updateChildren(node, wanted);
}

/** Creates the box in which a table scrolls if it is wider than the window. */
export const scrollBox = (label, content) =>
  html("div", { class: "wide", tabindex: 0, role: "region", "aria-label": label, "data-key": label }, content);

/** Creates a table with one row of column headings. */
export function table(label, heads, rows) {
  const head = html(
    "tr",
    null,
    heads.map((text) => html("th", { scope: "col" }, text)),
  );
  return scrollBox(label, html("table", null, html("thead", null, head), html("tbody", null, rows)));
}

/** Creates a table that folds all but its first rows, or nothing if there are no rows. */
export function foldedTable(label, heads, rows) {
  for (const row of rows.slice(MAX_ROWS)) row.classList.add("folded");
  const toggle = rows.length > MAX_ROWS && html("details", null, html("summary", null, `All ${rows.length} rows`));
  return rows.length > 0 && html("div", { class: "rows", "data-key": label }, table(label, heads, rows), toggle);
}

/** Creates a table cell. A narrow window shows `label` in place of the column's heading. */
export const cell = (label, value, kind) => html("td", { "data-name": label, class: kind }, value);

/** Shows a shell command. A click copies it to the clipboard, if the browser allows that. */
export function command(line) {
  const copy = async ({ target }) => {
    await navigator.clipboard.writeText(line);
    target.textContent = "Copied";
    setTimeout(() => (target.textContent = "Copy"), 2000);
  };
  const button = navigator.clipboard && html("button", { type: "button", click: copy }, "Copy");
  return html("p", { class: "command" }, html("code", null, line), button);
}

/** Creates a folded list of commands, from pairs of a purpose and a command line. */
export function commands(title, lines, ...remarks) {
  const described = lines.map(([purpose, line]) => [html("p", { class: "quiet" }, purpose), command(line)]);
  return html("details", { "data-key": title }, html("summary", null, title), described, remarks);
}

/** Offers the keyspaces in `select`, once there are others than `default`. Returns whether the choice has changed. */
export function offerKeyspaces(select, keyspaces) {
  const chosen = select.value;
  const names = keyspaces.length ? keyspaces.map(({ name }) => name) : ["default"];
  draw(
    select,
    names.map((name) => html("option", { "data-key": name }, name)),
  );
  select.value = names.includes(chosen) ? chosen : names[0];
  for (const element of [select, ...select.labels]) element.hidden = !keyspaces.length;
  return select.value !== chosen;
}
