// A cluster from `synod init`, whose nodes can be restarted, and cut off from each other while they run.

import { appendFile, copyFile, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { Relay } from "./relay.mjs";
import { ended, freePorts, spawnSynod, synod, until } from "./support.mjs";

export class Cluster {
  #relays = [];

  /**
   * Starts a node in each of `regions`, which may have a zone after a comma. The nodes are named n1, n2 and so on.
   * With `relayed`, their links can be cut. With `certificates`, both ports require a client certificate.
   */
  static async start(regions, { relayed = false, certificates = false, settings = [] } = {}) {
    const cluster = new Cluster();
    try {
      await cluster.#init(regions, certificates);
      if (relayed) await cluster.#relayLinks();
      for (const index of regions.keys()) cluster.start(index, ...settings);
      await until("the cluster is created", () => cluster.run("bootstrap"));
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  async #init(regions, certificates) {
    const base = await freePorts(regions.length);
    this.folder = await mkdtemp(join(tmpdir(), "synod-console-"));
    this.tls = certificates;
    this.nodes = regions.map((region, index) => {
      const [clients, http, peers, orders] = [0, 1, 2, 3].map((offset) => base + 10 * index + offset);
      return { region, clients, http, peers, orders, settings: this.file(`n${index + 1}/synod.toml`) };
    });
    const members = regions.flatMap((region) => ["--node", `localhost,${region}`]);
    await synod([
      "init",
      "shop",
      "--dir",
      this.folder,
      "--base-port",
      String(base),
      ...members,
      ...(certificates ? ["--tls"] : []),
    ]);
    this.token = (await readFile(this.file("admin.token"), "utf8")).trim();
    if (certificates) await synod(["certs", "client", "--name", "ann", "--dir", this.file("ca")]);
  }

  async #relayLinks() {
    for (const [from, { settings }] of this.nodes.entries()) {
      for (const [to, { peers }] of this.nodes.entries()) {
        if (from === to) continue;
        const relay = await Relay.start(peers);
        this.#relays.push({ from, to, relay });
        await appendFile(settings, `\n[[dial]]\nnode = ${to + 1}\naddress = "127.0.0.1:${relay.port}"\n`);
      }
    }
  }

  file(name) {
    return join(this.folder, name);
  }

  origin(index) {
    return `${this.tls ? "https" : "http"}://127.0.0.1:${this.nodes[index].http}`;
  }

  page(index) {
    return `${this.origin(index)}/console/`;
  }

  /** Runs `synod` with these arguments, as an administrator. */
  run(...line) {
    const tls = { ETCDCTL_CACERT: "ca/ca.pem", ETCDCTL_CERT: "ca/client-ann.pem", ETCDCTL_KEY: "ca/client-ann.key" };
    const files = Object.entries({ SYNOD_CLI_TOKEN_FILE: "admin.token", ...(this.tls && tls) });
    const endpoints = this.nodes.map((_, index) => this.origin(index)).join();
    return synod(line, {
      SYNOD_ENDPOINTS: endpoints,
      ...Object.fromEntries(files.map(([name, file]) => [name, this.file(file)])),
    });
  }

  /** Starts a node, with further settings such as "backup.url=file:///archive". */
  start(index, ...settings) {
    const node = this.nodes[index];
    const tls = this.tls
      ? ["client_tls", "http_tls"].map((port) => `${port}.trusted_ca_file=${this.file("ca/ca.pem")}`)
      : [];
    const options = [`listen.keyspaces=orders=127.0.0.1:${node.orders}`, ...tls, ...settings].flatMap((setting) => [
      "--set",
      setting,
    ]);
    node.process = spawnSynod(this.file(`n${index + 1}.log`), [
      "start",
      "--exit-with-stdin",
      "--settings",
      node.settings,
      ...options,
    ]);
  }

  /** Kills nodes, as machines that fail. */
  async kill(...indexes) {
    await Promise.all(indexes.map((index) => this.nodes[index].process && ended(this.nodes[index].process, "SIGKILL")));
  }

  async restart(index, ...settings) {
    await this.kill(index);
    this.start(index, ...settings);
  }

  /** Gives a node a new certificate that is valid for this number of days, and restarts it. */
  async reissueCertificate(index, days) {
    const [node, { region }] = [String(index + 1), this.nodes[index]];
    const subject = ["--cluster", "shop", "--node", node, "--region", region];
    await synod(["certs", "node", "--dir", this.file("ca"), ...subject, "--days", String(days), "--offline"]);
    await this.kill(index);
    for (const kind of ["pem", "key"])
      await copyFile(this.file(`ca/node-${node}.${kind}`), this.file(`n${node}/certificates/node.${kind}`));
    this.start(index);
  }

  /** Drops all packets between a node and each of `others`. */
  cut(index, ...others) {
    for (const { from, to, relay } of this.#relays) {
      if ((from === index && others.includes(to)) || (to === index && others.includes(from))) relay.isCut = true;
    }
  }

  heal() {
    for (const { relay } of this.#relays) relay.isCut = false;
  }

  async [Symbol.asyncDispose]() {
    await this.kill(...(this.nodes ?? []).keys());
    for (const { relay } of this.#relays) relay.close();
    if (this.folder) await rm(this.folder, { recursive: true, force: true });
  }
}
