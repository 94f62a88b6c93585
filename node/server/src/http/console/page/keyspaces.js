// The table of keyspaces: the leader of each, whether writes work, and its fault tolerance.

import { draw, html, table } from "./dom.js";
import { regionsOf, remote } from "./placement.js";
import { capital, rate, size, spare } from "./words.js";

/** Returns how many more nodes and regions can fail without either phase losing its quorum. */
export function least({ phase1, phase2 }) {
  const of = (kind) => Math.max(0, Math.min(phase1[kind] ?? 0, phase2[kind] ?? 0));
  return { nodes: of("node"), regions: of("region") };
}

/** Whether clients can write, in a few words. */
function state({ unserved, no_writes, take_over, abstentions }) {
  if (unserved) return ["warn", unserved];
  const text = [no_writes ? capital(no_writes) : (take_over ?? "writes work"), ...abstentions].join("; ");
  return [no_writes ? "bad" : abstentions.length || take_over ? "warn" : "good", text];
}

/** The state of a keyspace that this node has no replica of, as a replica reports it. */
function remoteState({ unserved, leader, leader_lacks_quorum }) {
  if (unserved) return ["warn", "no replica responds"];
  return leader === null || leader_lacks_quorum ? ["bad", "no leader with a quorum"] : ["good", "writes work"];
}

/** Completes a keyspace's row with what a replica reports. */
function completed(view, keyspace, { home, led_from, leader, quorum_system }) {
  return { ...keyspace, home, led_from, leader: view.members.find((member) => member.node === leader)?.name, system: quorum_system };
}

function survives(left) {
  if (!left) return ["", "–"];
  if (left.phase1.node === -1) return ["bad", "no leader could be elected"];
  const more = spare(least(left));
  return more ? ["", more] : ["warn", "nothing"];
}

function row(view, local) {
  const listed = remote(view, local.name);
  const keyspace = listed ? completed(view, local, listed) : local;
  const { name, home, leader, led_from } = keyspace;
  const page = name === "default" ? "/v1/status" : `/keyspaces/${name}/v1/status`;
  const cell = (label, value, kind) => html("td", { "data-name": label, class: kind || null }, value);
  const away = home && led_from && led_from !== home;
  const [kind, text] = listed ? remoteState(listed) : state(keyspace);
  const [worry, left] = survives(keyspace.may_still_be_lost);
  return html(
    "tr", null,
    html("th", { scope: "row" }, listed ? name : html("a", { href: page }, name), html("small", null, keyspace.system)),
    cell("state", listed ? html("div", null, text, html("small", null, `only in ${regionsOf(listed)}`)) : text, kind),
    cell("home", home || "–"),
    cell("leader region", led_from ?? "–", away ? "warn" : null),
    cell("leader", leader ?? "–"),
    cell("writes", keyspace.unserved ? "–" : rate(keyspace.writes_per_second)),
    cell("data", keyspace.unserved ? "–" : size(keyspace.store_bytes)),
    cell("tolerates losing", left, worry),
  );
}

const HEADS = ["keyspace", "state", "home", "leader region", "leader", "writes", "data", "tolerates losing"];

/** Draws the table of keyspaces. It is hidden while `default` is the only keyspace. */
export function showKeyspaces(section, root, view) {
  section.hidden = !view.keyspaces.length;
  const rows = view.keyspaces.map((keyspace) => row(view, keyspace));
  draw(root, rows.map((line) => line.textContent), () => table("Keyspaces", HEADS, rows));
}
