// Ranges of keys, as `{ start, end }` in bytes. The end is excluded, and null if the range has none.

import { behind, fromBase64, keyText, toBase64 } from "./bytes.js";

/** Compares two keys. Null is greater than every key. */
function compare(one, other) {
  if (one === null || other === null) return (one === null) - (other === null);
  const index = one.findIndex((byte, at) => byte !== other[at]);
  return index < 0 || index >= other.length ? one.length - other.length : one[index] - other[index];
}

const min = (one, other) => (compare(one, other) < 0 ? one : other);
const max = (one, other) => (compare(one, other) < 0 ? other : one);

/** In etcd's API, a single zero byte is the smallest key, and the end of a range that has none. */
const ZERO = Uint8Array.of(0);
const bounded = (end) => (compare(end, ZERO) === 0 ? null : end);

/** Returns the smallest key that is greater than `key`. */
export const successor = (key) => Uint8Array.from([...key, 0]);

export const prefixRange = (prefix) => ({ start: max(prefix, ZERO), end: bounded(behind(prefix)) });

/** Converts a range from the form of etcd's API, in which a single key has no `range_end`. */
export function fromApi({ key, range_end }) {
  const start = fromBase64(key);
  return { start, end: range_end ? bounded(fromBase64(range_end)) : successor(start) };
}

export const toApi = ({ start, end }) => ({ key: toBase64(start), range_end: toBase64(end ?? ZERO) });

/** Returns the parts of `range` that lie in any of `others`, in order and without overlaps. */
export function intersect(range, others) {
  const parts = others
    .map(({ start, end }) => ({ start: max(start, range.start), end: min(end, range.end) }))
    .filter(({ start, end }) => compare(start, end) < 0)
    .sort((one, other) => compare(one.start, other.start));
  const merged = [];
  for (const part of parts) {
    const last = merged.at(-1);
    if (last && compare(part.start, last.end) <= 0) last.end = max(last.end, part.end);
    else merged.push(part);
  }
  return merged;
}

/** Describes a range, as in "the prefix orders/". */
export function describe({ start, end }) {
  if (compare(end, successor(start)) === 0) return `the key ${keyText(start)}`;
  if (compare(end, prefixRange(start).end) === 0) return `the prefix ${keyText(start)}`;
  return `the keys from ${keyText(start)}${end ? ` to before ${keyText(end)}` : ""}`;
}
