// The page: its state, and the parts that show it.

import { get, post } from "./ask.js";
import { draw, html } from "./dom.js";
import { offerKeyspaces } from "./keys.js";
import { showKeyspaces } from "./keyspaces.js";
import { showMap } from "./map.js";
import { showNodes } from "./nodes.js";
import { showOutage } from "./outage.js";
import { showReads } from "./reads.js";
import { showSystems } from "./systems.js";
import { showSilence, showVerdict } from "./verdict.js";
import { showWaits } from "./waits.js";
import { votes } from "./words.js";

/** Between two questions how the cluster is. */
const PAUSE = 2000;

const element = (id) => document.getElementById(id);

/** How the cluster is, and when the node said so. */
let view = null;
let heard = 0;
/** The numbers of the nodes that the user has left out. */
const gone = new Set();
/** Systems to compare with, and whether the planner's are wanted. */
const wanted = { systems: [], best: false };
/** The node's answer to that, the question that it belongs to, and the time of a commit with all nodes up. */
let answer = null;
let asked = "";
let before = null;

function show() {
  const told = answer?.systems[0]?.told;
  const scene = { view, gone, told, before, answer };
  const name = view.members.find((member) => member.node === view.node)?.name;
  draw(element("asked"), [view.cluster, name], () => [html("b", null, view.cluster), ` as ${name ?? "this node"} sees it`]);
  showMap(element("chart"), element("legend"), scene, leaveOut);
  showOutage(element("outage"), scene, () => leaveOut([]));
  showWaits(element("waits"), scene);
  showSystems(element("systems"), scene);
  showKeyspaces(element("keyspaces"), element("keyspace-list"), view);
  showReads(element("reads"), element("read-list"), view);
  showNodes(element("nodes"), view);
  offerKeyspaces(view);
}

/** Leaves members out, or takes them back in; none: takes all back in. */
function leaveOut(members) {
  const back = members.every((member) => gone.has(member.node));
  if (!members.length) gone.clear();
  for (const { node } of members) {
    if (back) gone.delete(node);
    else gone.add(node);
  }
  askWhatIf();
}

/** Distances as they matter: a tenth more or less is the same. */
const about = (trip) => trip && Math.round(Math.log(trip) * 10);

/** Asks for the effects of losing nodes, if they may have changed. */
async function askWhatIf() {
  const down = view.members.filter((member) => !votes(member)).map((member) => member.node);
  const question = { gone: [...new Set([...gone, ...down])], ...wanted };
  const ground = [question, view.epoch, view.leader, view.next_system, view.round_trips_ms.map((row) => row.map(about))];
  const signature = JSON.stringify(ground);
  if (signature === asked) return;
  asked = signature;
  try {
    const said = await post("/v1/what-if", question);
    // There may have been another click meanwhile.
    if (signature !== asked) return;
    answer = said;
    if (!gone.size) before = said.systems[0].told;
    show();
  } catch {
    // The next turn asks again.
    asked = "";
  }
}

async function look() {
  try {
    view = await get("/v1/cluster");
  } catch (error) {
    showSilence(element("verdict"), view, (Date.now() - heard) / 1000, error.code === 503 ? error.message : null);
    return;
  }
  heard = Date.now();
  for (const node of gone) if (!view.members.some((member) => member.node === node)) gone.delete(node);
  showVerdict(element("verdict"), view);
  show();
  await askWhatIf();
}

element("compare").addEventListener("submit", (event) => {
  event.preventDefault();
  const system = element("system").value.trim();
  if (system) wanted.systems = [...wanted.systems.filter((known) => known !== system), system].slice(-8);
  if (view) askWhatIf();
});
element("best").addEventListener("click", () => {
  wanted.best = true;
  if (view) askWhatIf();
});
new ResizeObserver(() => view && show()).observe(element("chart"));

for (;;) {
  if (!document.hidden) await look().catch(reportError);
  await new Promise((resolve) => setTimeout(resolve, PAUSE));
}
