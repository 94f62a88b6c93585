// Real nodes for the browser: the demo's five in three regions, and one that requires a login.

import { spawn, execFileSync } from "node:child_process";
import { openSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

/** How long anything may take before the test gives up on it. */
export const TIMEOUT = 120_000;

export async function until(what, condition) {
  for (const end = Date.now() + TIMEOUT; Date.now() < end; await pause(200)) {
    const result = await Promise.resolve().then(condition).catch(() => false);
    if (result) return result;
  }
  throw new Error(`${what}: not within ${TIMEOUT / 1000} s`);
}

/** Calls etcd's API as clients do. */
export async function call(port, path, message) {
  const answer = await fetch(`http://127.0.0.1:${port}/v3/${path}`, { method: "POST", body: JSON.stringify(message) });
  if (!answer.ok) throw new Error(`${path}: ${await answer.text()}`);
  return answer.json();
}

const base64 = (bytes) => Buffer.from(bytes).toString("base64");
export const put = (port, key, value) => call(port, "kv/put", { key: base64(key), value: base64(value) });

function synod(folder, name, line) {
  const log = openSync(join(folder, `${name}.log`), "w");
  return spawn(process.env.SYNOD, line, { stdio: ["pipe", log, log] });
}

async function ended(child, signal) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise((resolve) => child.once("exit", resolve));
  child.kill(signal);
  await gone;
}

export class Demo {
  static async start() {
    const demo = new Demo();
    demo.folder = await mkdtemp(join(tmpdir(), "synod-console-"));
    const [base] = await freePorts();
    demo.nodes = ["us-east-1-1", "us-east-1-2", "eu-west-1-1", "eu-west-1-2", "ap-northeast-1"].map((name, index) => ({
      name, clients: base + 10 * index, http: base + 10 * index + 1, settings: `node-${index + 1}.toml`,
    }));
    const line = ["demo", "--system", "majority", "--samples", "1", "--base-port", String(base), "--dir", join(demo.folder, "demo")];
    demo.process = synod(demo.folder, "demo", line);
    await until("the demo cluster is up", async () => (await readFile(join(demo.folder, "demo.log"), "utf8")).includes("stays up until"));
    return demo;
  }

  page(index) {
    return `http://127.0.0.1:${this.nodes[index].http}/console/`;
  }

  /** Creates a keyspace with this home region. */
  create(keyspace, home) {
    this.run(`synod keyspace create ${keyspace} --home ${home}`);
  }

  /** Runs a command line of `synod` against the first node. */
  run(line) {
    execFileSync(process.env.SYNOD, [...line.split(" ").slice(1), "--endpoints", `127.0.0.1:${this.nodes[0].http}`], { timeout: TIMEOUT });
  }

  /** Kills one node, as a machine that fails. */
  kill(index) {
    const children = execFileSync("ps", ["-o", "pid=,args=", "--ppid", String(this.process.pid)], { encoding: "utf8" }).split("\n");
    const line = children.find((child) => child.includes(this.nodes[index].settings));
    process.kill(Number.parseInt(line, 10), "SIGKILL");
  }

  async stop() {
    await ended(this.process, "SIGINT");
    await rm(this.folder, { recursive: true, force: true });
  }
}

/** Below the kernel's range for outgoing connections, so that none takes the port of a node that has not started yet. */
const [FIRST_PORT, PORT_BLOCKS, BLOCK_SIZE] = [20_000, 240, 50];
let nextBlock = process.pid;

const isFree = (port) => new Promise((resolve) => {
  const server = createServer().once("error", () => resolve(false)).listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
});

/** Consecutive free ports that no other caller gets. */
async function freePorts() {
  for (let tries = 0; tries < PORT_BLOCKS; tries++) {
    const first = FIRST_PORT + (nextBlock++ % PORT_BLOCKS) * BLOCK_SIZE;
    const ports = Array.from({ length: BLOCK_SIZE }, (_, index) => first + index);
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return ports;
  }
  throw new Error("no block of ports is free");
}

/** A single node that requires this token from administrators, and has a port for the keyspace `orders`. It borrows a certificate of the demo. */
export async function guarded(demo, token) {
  const [peers, clients, http, orders] = await freePorts();
  const folder = await mkdtemp(join(demo.folder, "guarded-"));
  const certificate = (name) => JSON.stringify(join(demo.folder, "demo", "certs", name));
  await writeFile(join(folder, "token"), token);
  await writeFile(join(folder, "node.toml"), `
cluster = "demo"
node = 1
data_dir = "data"
[listen]
peers = "127.0.0.1:${peers}"
clients = "127.0.0.1:${clients}"
http = "127.0.0.1:${http}"
keyspaces = "orders=127.0.0.1:${orders}"
[certificates]
ca_file = ${certificate("ca.pem")}
cert_file = ${certificate("node-1.pem")}
key_file = ${certificate("node-1.key")}
[admin]
token_file = "token"
[[member]]
node = 1
name = "alone"
region = "us-east-1"
address = "127.0.0.1:${peers}"
`);
  const start = (...more) => synod(demo.folder, "guarded", ["start", "--exit-with-stdin", "--settings", join(folder, "node.toml"), ...more]);
  let child = start("--bootstrap");
  await until("the guarded node leads", async () => (await fetch(`http://127.0.0.1:${http}/health`)).ok);
  const stop = () => ended(child, "SIGTERM");
  return {
    clients, orders, stop,
    page: `http://127.0.0.1:${http}/console/`,
    createOrders() {
      const line = ["keyspace", "create", "orders", "--home", "us-east-1", "--endpoints", `127.0.0.1:${http}`, "--token-file", join(folder, "token")];
      execFileSync(process.env.SYNOD, line, { timeout: TIMEOUT });
    },
    /** Starts it again, with an archive that cannot be written because a file is in its way. */
    async breakBackup() {
      await stop();
      child = start("--set", `backup.url=file://${join(folder, "token", "archive")}`);
    },
    /** Starts it again, with the largest reserve; whether that fills its disk. */
    async fill() {
      const { disk } = await (await fetch(`http://127.0.0.1:${http}/v1/status`)).json();
      await stop();
      child = start("--set", "storage.reserve_bytes=1024GiB");
      return disk.free_bytes < 2 ** 40;
    },
  };
}
