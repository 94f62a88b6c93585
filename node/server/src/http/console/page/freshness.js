// Says when keys were read, and whether they were current at that time.

import { html } from "./dom.js";
import { moment } from "./words.js";

/** Creates the note for the `freshness` of a result of `readLatest`. */
export function freshnessNote({ confirmed, seconds }) {
  if (confirmed) return html("p", { class: "freshness quiet" }, `Current at ${moment(seconds)}.`);
  const text = `This may be old: at ${moment(seconds)}, this node could not confirm that it is up to date.`;
  return html("p", { class: "freshness warn" }, `${text} The page reads again when it can.`);
}
