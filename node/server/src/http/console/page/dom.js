// Helpers that build DOM elements. Strings always become text nodes, and are never parsed as HTML.

const SVG = "http://www.w3.org/2000/svg";

/** Creates an HTML element. A function attribute is an event listener, `--name` is a CSS variable, and false or null is omitted. */
export const html = (name, attributes, ...children) => furnish(document.createElement(name), attributes, children);

/** Creates an SVG element. */
export const svg = (name, attributes, ...children) => furnish(document.createElementNS(SVG, name), attributes, children);

function furnish(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (typeof value === "function") element.addEventListener(name, value);
    else if (name.startsWith("--")) element.style.setProperty(name, value);
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

const drawn = new WeakMap();

/**
 * Replaces the contents of `root` if `from` has changed, so that reading, selecting and typing are not disturbed. An element with
 * `data-stay` keeps the focus, unfolded elements stay unfolded, and a table keeps its scroll position.
 */
export function draw(root, from, make) {
  const signature = JSON.stringify(from);
  if (drawn.get(root) === signature) return;
  drawn.set(root, signature);
  const stay = root.contains(document.activeElement) ? document.activeElement.dataset.stay : undefined;
  const open = [...root.querySelectorAll("details[open] > summary")].map((summary) => summary.textContent);
  const { scrollLeft = 0, scrollTop = 0 } = root.querySelector(".wide") ?? {};
  root.replaceChildren(...[make()].flat().filter(Boolean));
  root.querySelector(".wide")?.scrollTo(scrollLeft, scrollTop);
  for (const summary of root.querySelectorAll("summary")) summary.parentNode.open = open.includes(summary.textContent);
  if (stay) [...root.querySelectorAll("[data-stay]")].find((element) => element.dataset.stay === stay)?.focus({ preventScroll: true });
}

/** Creates a table with one row of column headings. It scrolls by itself if it is wider than the window. */
export function table(label, heads, rows) {
  const head = html("thead", null, html("tr", null, ...heads.map((text) => html("th", { scope: "col" }, text))));
  return html("div", { class: "wide", tabindex: 0, "data-stay": label, role: "region", "aria-label": label }, html("table", null, head, html("tbody", null, rows)));
}

/** Shows a shell command. A click copies it to the clipboard, if the browser allows that. */
export function command(line) {
  const copy = async (event) => {
    await navigator.clipboard.writeText(line);
    event.target.textContent = "Copied";
    setTimeout(() => (event.target.textContent = "Copy"), 2000);
  };
  return html("p", { class: "command" }, html("code", null, line), navigator.clipboard ? html("button", { type: "button", click: copy }, "Copy") : null);
}
