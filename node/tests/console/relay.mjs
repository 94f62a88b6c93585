// Forwards the datagrams of one node to another, and their responses, unless the link is cut.

import { createSocket } from "node:dgram";
import { once } from "node:events";

const HOST = "127.0.0.1";

export class Relay {
  isCut = false;
  #socket = createSocket("udp4");
  /** The port of the node that connects through this relay. */
  #source = null;

  /** Starts a relay to the peer port `target`. */
  static async start(target) {
    const relay = new Relay();
    relay.#socket.on("message", (datagram, { port }) => {
      if (port !== target) relay.#source = port;
      if (!relay.isCut && relay.#source) relay.#socket.send(datagram, port === target ? relay.#source : target, HOST);
    });
    await once(relay.#socket.bind(0, HOST), "listening");
    return relay;
  }

  get port() {
    return this.#socket.address().port;
  }

  close() {
    this.#socket.close();
  }
}
