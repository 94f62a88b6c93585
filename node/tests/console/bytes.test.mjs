// Keys as people type and read them.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";

const source = await readFile(new URL("../../server/src/http/console/page/bytes.js", import.meta.url));
const { behind, fromBase64, shown, toBase64, typed } = await import(`data:text/javascript;base64,${source.toString("base64")}`);

test("what is shown can be typed", () => {
  for (const bytes of [[0x61, 0x2f], [0], [0xff, 0x61], [0x1b, 0x5b, 0x32], [0xe2, 0x80, 0xae, 0x61], [0xc3, 0xa9]]) {
    assert.deepEqual([...typed(shown(Uint8Array.from(bytes)))], bytes);
    assert.deepEqual([...fromBase64(toBase64(bytes))], bytes);
  }
  assert.equal(shown(Uint8Array.of(0xe2, 0x80, 0xae)), "\\xe2\\x80\\xae", "what turns the direction of letters is written out");
});

test("a prefix ends where the next one begins", () => {
  assert.deepEqual([...behind([0x61, 0x62])], [0x61, 0x63]);
  assert.deepEqual([...behind([0x61, 0xff, 0xff])], [0x62]);
  assert.deepEqual([...behind([0xff])], [0], "there is no key behind: to the end of all");
  assert.deepEqual([...behind([])], [0]);
});
