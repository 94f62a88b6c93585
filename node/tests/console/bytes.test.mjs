// Keys as people type and read them.

import assert from "node:assert/strict";
import { test } from "node:test";

import { behind, fromBase64, keyText, toBase64, typed, valueText } from "../../server/src/http/console/page/bytes.js";
import { describe, fromApi, intersect, prefixRange } from "../../server/src/http/console/page/ranges.js";

const bytes = (text) => new TextEncoder().encode(text);

test("every key that is shown can be typed", () => {
  const letters = [..."\\x41 \t\n\0\u00a0\u0301\u200c\u200d\u202e\ufeffé👩💻ی"];
  const pieces = [...letters.map(bytes), [0xff], [0xc3]];
  let seed = 1;
  const piece = () => [...pieces[(seed = (seed * 48271) % 2147483647) % pieces.length]];
  for (let round = 0; round < 20_000; round += 1) {
    const key = Uint8Array.from(Array.from({ length: round % 7 }, piece).flat());
    const text = keyText(key);
    assert.deepEqual(typed(text), key, text);
    assert.doesNotMatch(
      text,
      /^ | $| {2}|[\t\n\0\u00a0\u202e\ufeff]/,
      "white space and invisible characters are escaped",
    );
    assert.deepEqual(fromBase64(toBase64(key)), key);
  }
});

test("only what would be misread is escaped", () => {
  for (const text of ["a b", "C:\\dir\\x", "größe/日本", "می\u200cخواهم", "👩\u200d💻", "❤\ufe0f"])
    assert.equal(keyText(bytes(text)), text);
  assert.equal(keyText(bytes("\\x41")), "\\x5cx41");
  assert.equal(keyText(bytes("a\u200cb")), "a\\xe2\\x80\\x8cb");
  assert.equal(keyText(bytes("e\u0301")), "e\\xcc\\x81");
  assert.equal(valueText(bytes("{\n\t a  b\u202e}")), "{\n\t a  b\\xe2\\x80\\xae}");
});

test("a search is limited to the ranges that a user may read", () => {
  const range = (key, end) => fromApi({ key: btoa(key), range_end: btoa(end) });
  const permitted = [range("orders/", "orders0"), range("orders/1", "orders/5"), range("a", ""), range("x", "\0")];
  const found = (prefix) => intersect(prefixRange(bytes(prefix)), permitted).map(describe);
  assert.deepEqual(found(""), ["the key a", "the prefix orders/", "the keys from x"]);
  assert.deepEqual(found("o"), ["the prefix orders/"]);
  assert.deepEqual(found("orders/2"), ["the prefix orders/2"]);
  assert.deepEqual(found("b"), []);
});

test("a prefix ends where the next one begins", () => {
  assert.deepEqual([...behind([0x61, 0x62])], [0x61, 0x63]);
  assert.deepEqual([...behind([0x61, 0xff, 0xff])], [0x62]);
  assert.deepEqual([...behind([0xff])], [0], "there is no key behind: to the end of all");
  assert.deepEqual([...behind([])], [0]);
});
