// Formats numbers and names for display.

/** Formats milliseconds, as in "7.1 ms" or "1.2 s". An unknown value is shown as "?". */
export function millis(value) {
  if (value === null || value === undefined) return "?";
  if (value >= 1000) return `${(value / 1000).toFixed(1)} s`;
  return `${value >= 99.95 ? value.toFixed(0) : value.toFixed(1)} ms`;
}

export const micros = (value) => millis(value === null || value === undefined ? null : value / 1000);

/** Formats the least and the greatest of several times in microseconds, as in "13.0–87.1 ms". */
export function microsRange(values) {
  if (values.includes(null) || values.includes(undefined)) return "?";
  return [...new Set([Math.min(...values), Math.max(...values)].map(micros))]
    .join("–")
    .replace(/ (m?s)(?=–.* \1$)/, "");
}

/** Formats a count, as in "1 node" or "2 nodes". */
export const count = (number, thing) => `${number} ${thing}${number === 1 ? "" : "s"}`;

/** Formats a list, as in "a, b and c". A list of more than `most` names ends as in "a, b and 7 more". */
export function list(names, most = Infinity) {
  if (names.length > most) return `${names.slice(0, most - 1).join(", ")} and ${names.length - most + 1} more`;
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

/** Formats a duration, as in "3 minutes". */
export function span(seconds) {
  for (const [unit, size] of [
    ["day", 86400],
    ["hour", 3600],
    ["minute", 60],
  ]) {
    if (seconds >= size) return count(Math.floor(seconds / size), unit);
  }
  return count(Math.floor(seconds), "second");
}

/** Formats a Unix time in UTC, as in "2026-12-26 10:15:00Z", which `synod backup restore --at` accepts. */
export const moment = (seconds) => new Date(seconds * 1000).toISOString().replace("T", " ").replace(/\.\d+/, "");

/** Formats a size, as in "12.0 GB". */
export function size(bytes) {
  const units = ["bytes", "kB", "MB", "GB", "TB"];
  let unit = 0;
  while (bytes >= 1000 && unit < units.length - 1) {
    bytes /= 1000;
    unit += 1;
  }
  return `${unit === 0 || bytes >= 100 ? Math.round(bytes) : bytes.toFixed(1)} ${units[unit]}`;
}

/** Formats a rate, as in "7.5/s". */
export function rate(times) {
  if (times < 0.05) return "none";
  return `${times.toFixed(times < 10 ? 1 : 0)}/s`;
}

/** Formats tolerated failures, as in "any 2 nodes, or any 1 region". The result is empty if none are tolerated. */
export function spare({ nodes, regions }) {
  const parts = [nodes > 0 && `any ${count(nodes, "node")}`, regions > 0 && `any ${count(regions, "region")}`].filter(
    Boolean,
  );
  return parts.join(", or ");
}

export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** Returns whether a member is currently able to vote, regardless of its role. */
export const votes = (member) => member.up && !member.abstains;

/** Returns why a member does not count in quorums. */
export function absence(member) {
  return member.up ? `does not vote: ${member.abstains}` : "does not respond";
}

/** Quotes a word for a shell. */
export const quoted = (text) => (/^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);
