// The recent slow writes of the whole cluster, by cause.

import { get } from "./ask.js";
import { cell, draw, foldedTable, html } from "./dom.js";
import { capital, list, micros, span } from "./words.js";

/** How often the writes are fetched, in milliseconds. The node has to ask all others for them. */
const POLL_INTERVAL = 6000;
/** A cell lists at most this many names. */
const MAX_NAMES = 3;
/** Shorter stages are not listed. */
const MIN_STAGE_MICROS = 500;

const HEADS = ["cause", "writes", "median", "expected", "last", "at", "keyspaces"];

function describeCause({ kind, node, between }) {
  const texts = {
    disk: () => `Slow disk at ${node}`,
    link_delay: () => `Slow link between ${list(between)}`,
    packet_loss: () => `Packet loss between ${list(between)}`,
    paused: () => `Paused process at ${node}`,
    distant_leader: () => `Distant leader ${node}`,
    queueing: () => `Queueing at ${node}`,
    apply: () => `Slow apply at ${node}`,
  };
  return texts[kind]?.() ?? capital(kind.replaceAll("_", " "));
}

function describeVoter(voter) {
  const sum = (stages) => stages.reduce((total, stage) => total + stage.duration_us, 0);
  const sums = [...Map.groupBy(voter.stages, (stage) => stage.kind)].map(([kind, stages]) => [kind, sum(stages)]);
  const times = sums
    .filter(([kind, time]) => kind === "fsync" || time >= MIN_STAGE_MICROS)
    .map(([kind, time]) => `${kind} ${micros(time)}`);
  const roles = [voter.is_expected && "expected", voter.completed_quorum && "completed the quorum"].filter(Boolean);
  return `${voter.node} (${roles.join(", ")}): ${voter.duration_us === null ? "no vote" : times.join(", ")}`;
}

/** Lists the stages of a write. Below the quorum are the voters that should have formed it, and the one that has. */
function stageList(write) {
  const voters = write.voters.filter((voter) => voter.is_expected || voter.completed_quorum);
  const item = ({ kind, node, to, duration_us }) =>
    html(
      "li",
      null,
      `${to ? `${node} → ${to}` : node} ${kind}: ${micros(duration_us)}`,
      kind === "quorum" &&
        html(
          "ul",
          null,
          voters.map((voter) => html("li", null, describeVoter(voter))),
        ),
    );
  return html(
    "ul",
    null,
    write.stages.filter((stage) => stage.kind === "quorum" || stage.duration_us >= MIN_STAGE_MICROS).map(item),
  );
}

function row({ cause, count, last_age_ms, keyspaces, origins, median }) {
  const values = [
    html(
      "details",
      null,
      html("summary", null, describeCause(cause)),
      `${median.method} at ${median.origin}:`,
      stageList(median),
    ),
    String(count),
    micros(median.took_us),
    micros(median.expected_us),
    `${span(Math.floor(last_age_ms / 1000))} ago`,
    list(origins, MAX_NAMES),
    list(keyspaces, MAX_NAMES),
  ];
  return html(
    "tr",
    { "data-key": JSON.stringify(cause) },
    values.map((value, index) => cell(HEADS[index], value, index === 0 && "long")),
  );
}

function showReport(root, { causes, missing, max_age_seconds }) {
  draw(
    root,
    !causes.length && html("p", null, `No slow writes in the last ${span(max_age_seconds)}.`),
    foldedTable("Slow writes by cause", HEADS, causes.map(row)),
    missing.length > 0 &&
      html(
        "p",
        { class: "quiet" },
        `The writes at ${list(missing, MAX_NAMES)} are not included: no response.`,
      ),
  );
}

/** Keeps `root` up to date while the page is open. */
export async function followSlowWrites(root) {
  for (;;) {
    if (!document.hidden) {
      const report = await get("/v1/slow-writes").catch(() => null);
      if (report) showReport(root, report);
      else draw(root, html("p", { class: "quiet" }, "The node does not report slow writes now."));
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL));
  }
}
