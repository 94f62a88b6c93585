// The states `{ level, text }` with which the node judges backups, goals and placements.

import { cell } from "./dom.js";

const LEVELS = ["bad", "warn", "good"];

const rank = (state) => LEVELS.indexOf(state?.level);

/** Sorts `items` by the level of the state that `stateOf` returns for each. */
export const worstFirst = (items, stateOf) => items.toSorted((one, other) => rank(stateOf(one)) - rank(stateOf(other)));

export function stateCell(state) {
  const { level, text } = state ?? { level: "warn", text: "unknown" };
  return cell("state", text, level === "good" ? level : `${level} long`);
}
