// What the clusters of the tests share: waiting, ports, processes, and etcd's API.

import { execFile, spawn } from "node:child_process";
import { openSync } from "node:fs";
import { createServer } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

/** How long anything may take before the test gives up on it. */
export const TIMEOUT = 1000 * (process.env.WAIT_SECONDS ?? 120);

export async function until(what, condition) {
  let cause;
  for (const end = Date.now() + TIMEOUT; Date.now() < end; await pause(200)) {
    const result = await Promise.try(condition).catch((error) => void (cause = error));
    if (result) return result;
  }
  throw new Error(`${what}: not within ${TIMEOUT / 1000} s`, { cause });
}

/** Calls etcd's API as clients do, with a user's token if one is given. */
export async function call(port, path, message, token) {
  const headers = token ? { Authorization: token } : {};
  const answer = await fetch(`http://127.0.0.1:${port}/v3/${path}`, {
    method: "POST",
    headers,
    body: JSON.stringify(message),
  });
  if (!answer.ok) throw new Error(`${path}: ${await answer.text()}`);
  return answer.json();
}

export const base64 = (bytes) => Buffer.from(bytes).toString("base64");

/** Writes a key, and repeats that if an election interrupts it. */
export const put = (port, key, value) =>
  until("a write succeeds", () => call(port, "kv/put", { key: base64(key), value: base64(value) }));

/** Runs `synod` to its end, and returns its output. */
export async function synod(line, env = {}) {
  const options = { timeout: TIMEOUT, env: { ...process.env, ...env } };
  return (await promisify(execFile)(process.env.SYNOD, line, options)).stdout;
}

/** Starts `synod`, with its output in a file. */
export function spawnSynod(logFile, line) {
  const log = openSync(logFile, "a");
  return spawn(process.env.SYNOD, line, { stdio: ["pipe", log, log] });
}

export async function ended(child, signal) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise((resolve) => child.once("exit", resolve));
  child.kill(signal);
  await gone;
}

/** Below the kernel's range for outgoing connections, so that none takes a node's port before it starts. */
const [FIRST_PORT, END_PORT] = (process.env.PORTS ?? "20000-32000").split("-").map(Number);
const PORTS_PER_NODE = 10;
const BLOCK_SIZE = 50;
let nextBlock = process.pid;

const isFree = (port) =>
  new Promise((resolve) => {
    const server = createServer()
      .once("error", () => resolve(false))
      .listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });

/** Returns the first of enough consecutive free ports for this many nodes. */
export async function freePorts(nodes) {
  const blocks = Math.floor((END_PORT - FIRST_PORT) / BLOCK_SIZE);
  for (let tries = 0; tries < blocks; tries++) {
    const first = FIRST_PORT + (nextBlock++ % blocks) * BLOCK_SIZE;
    const ports = Array.from({ length: nodes * PORTS_PER_NODE }, (_, index) => first + index);
    if (ports.at(-1) < END_PORT && (await Promise.all(ports.map(isFree))).every(Boolean)) return first;
  }
  throw new Error("no block of ports is free");
}
