// The page: its state, and the parts that show it.

import { NoResponseError, get } from "./ask.js";
import { showBackup } from "./backup.js";
import { draw, html } from "./dom.js";
import { showGoals } from "./goals.js";
import { refreshKeys } from "./keys.js";
import { showKeyspaces } from "./keyspaces.js";
import { showMap } from "./map.js";
import { showNodes } from "./nodes.js";
import { showOutage } from "./outage.js";
import { showPlacement } from "./placement.js";
import { showReads } from "./reads.js";
import { checkSessions } from "./session.js";
import { Simulation } from "./simulation.js";
import { followSlowWrites } from "./slow-writes.js";
import { showSystems } from "./systems.js";
import { refreshUsage } from "./usage.js";
import { showSilence, showVerdict } from "./verdict.js";
import { showWaits } from "./waits.js";
import { capital, moment } from "./words.js";

/** How often the cluster's state is fetched, in milliseconds. */
const POLL_INTERVAL = 2000;

const element = (id) => document.getElementById(id);

/**
 * The last response of `/v1/cluster`, with the time when it was `received`, and the last response of `/v1/keyspaces`
 * as `listed`. If a later request has failed, `outdated` says why.
 */
let view = null;
const simulation = new Simulation(show);

/** Returns what to show in place of an answer of the simulation. */
function noAnswer() {
  if (view.outdated) return { level: "bad", text: `No answer: this node ${view.outdated.state}.` };
  if (simulation.failure) return { level: "bad", text: `No answer. ${capital(simulation.failure.message)}` };
  return { level: "quiet", text: "Computing …" };
}

function show() {
  if (!view) return;
  const { gone } = simulation;
  const answer = view.outdated ? null : simulation.answer;
  const simulated = gone.size ? answer?.verdict : null;
  const scene = { view, simulation, gone, answer, told: answer?.systems[0].told, simulated, noAnswer: noAnswer() };
  const name = view.members.find((member) => member.node === view.node)?.name;

  draw(element("asked"), html("b", null, view.cluster), ` as seen from ${name ?? "this node"}`);
  draw(element("outdated"), view.outdated && `Outdated: the state on this page is from ${moment(view.received)}.`);
  showMap(element("chart"), element("legend"), scene, (members) => simulation.toggle(members));
  showOutage(element("outage"), scene, () => simulation.reset());
  showWaits(element("waits"), scene);
  showSystems(element("systems"), element("search"), scene);
  showKeyspaces(element("keyspaces"), element("keyspace-list"), scene, element("filter").value);
  showPlacement(element("placement"), element("placement-list"), view);
  showGoals(element("goal-list"), view);
  showBackup(element("backup-list"), view);
  showReads(element("reads"), element("read-list"), view);
  showNodes(element("nodes"), view);
}

async function pollCluster() {
  try {
    view = { ...(await get("/v1/cluster")), received: Date.now() / 1000, listed: view?.listed ?? [] };
  } catch (error) {
    const outdated =
      error instanceof NoResponseError
        ? { state: "does not respond" }
        : { state: "is not ready", reason: error.message };
    view &&= { ...view, outdated };
    showSilence(element("verdict"), view, outdated);
    show();
    return;
  }
  simulation.refresh(view);
  showVerdict(element("verdict"), view);
  show();
  refreshKeys(view);
  refreshUsage(view);
  if (view.keyspaces.length) listKeyspaces();
  else view.listed = [];
}

/** Whether a response of `/v1/keyspaces` is awaited. */
let listing = false;

/** Fetches the keyspace list. The page does not wait for it, because the node may have to ask other regions. */
async function listKeyspaces() {
  if (listing) return;
  listing = true;
  const listed = await get("/v1/keyspaces").catch(() => view.listed);
  listing = false;
  view.listed = listed;
  show();
}

/** Runs `poll` again and again while the page is visible. */
async function repeat(poll) {
  for (;;) {
    if (!document.hidden) await poll().catch(reportError);
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL));
  }
}

element("compare").addEventListener("submit", (event) => {
  event.preventDefault();
  const system = element("system").value.trim();
  if (system) simulation.add([{ system }]);
});
element("best").addEventListener("click", () => simulation.findBest());
element("filter").addEventListener("input", show);
new ResizeObserver(show).observe(element("chart"));

followSlowWrites(element("slow-list"));
repeat(pollCluster);
repeat(checkSessions);
