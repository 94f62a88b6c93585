// The cluster of `synod demo`, whose network has the delays between real regions.

import { execFileSync } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { ended, freePorts, spawnSynod, synod, until } from "./support.mjs";

export class Demo {
  /** Starts a demo with this number of nodes in each region. */
  static async start(regions = { "us-east-1": 2, "eu-west-1": 2, "ap-northeast-1": 1 }) {
    const demo = new Demo();
    const [names, counts] = [Object.keys(regions), Object.values(regions)];
    const size = counts.reduce((sum, count) => sum + count);
    const base = await freePorts(size);
    demo.folder = await mkdtemp(join(tmpdir(), "synod-console-"));
    demo.nodes = Array.from({ length: size }, (_, index) => ({
      clients: base + 10 * index,
      http: base + 10 * index + 1,
    }));

    const log = join(demo.folder, "demo.log");
    const layout = ["--regions", names.join(), "--nodes", counts.join(), "--base-port", String(base)];
    demo.process = spawnSynod(log, [
      "demo",
      "--system",
      "majority",
      "--samples",
      "1",
      "--dir",
      join(demo.folder, "demo"),
      ...layout,
    ]);
    try {
      await until("the demo cluster is up", async () => (await readFile(log, "utf8")).includes("stays up until"));
    } catch (cause) {
      const output = await readFile(log, "utf8");
      await demo.stop();
      throw new Error(output, { cause });
    }
    return demo;
  }

  page(index) {
    return `http://127.0.0.1:${this.nodes[index].http}/console/`;
  }

  /** Runs a command line of `synod`, in which single quotes enclose a word. */
  run(line) {
    const words = line.match(/'[^']*'|\S+/g).map((word) => word.replaceAll("'", ""));
    return synod(words.slice(1), { SYNOD_ENDPOINTS: this.nodes.map(({ http }) => `127.0.0.1:${http}`).join() });
  }

  /** Kills one node, as a machine that fails. */
  kill(index) {
    const children = execFileSync("ps", ["-o", "pid=,args=", "--ppid", String(this.process.pid)], {
      encoding: "utf8",
    }).split("\n");
    const line = children.find((child) => child.includes(`node-${index + 1}.toml`));
    process.kill(Number.parseInt(line, 10), "SIGKILL");
  }

  async stop() {
    await ended(this.process, "SIGINT");
    await rm(this.folder, { recursive: true, force: true });
  }
}
