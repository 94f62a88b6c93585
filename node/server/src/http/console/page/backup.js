// The continuous backup of each keyspace: what can be restored, the lag, and why archiving fails.

import { cell, commands, draw, foldedTable, html } from "./dom.js";
import { stateCell, worstFirst } from "./levels.js";
import { list, moment, span } from "./words.js";

const HEADS = ["keyspace", "state", "lag", "restorable from", "restorable to"];
const COMMANDS = [
  ["To list everything that can be restored, and the gaps", "synod backup list"],
  [
    "To restore an earlier state into a new keyspace",
    "synod backup restore default --at '10 minutes ago' --keyspace default-before",
  ],
  ["To check the archive", "synod backup verify"],
];

/** Returns the URL of the archive, preferably this node's. */
function destination(view) {
  const reached = view.members.filter((member) => member.page);
  // Other keyspaces may have a URL of their own.
  return view.protection[0].backup?.url ?? reached.find((member) => member.page.backup_url)?.page.backup_url ?? null;
}

function row({ keyspace, backup, backup_state }, url) {
  const { lag_seconds: lag = null, window_start: start = null, window_end: end = null } = backup ?? {};
  const last =
    end !== null && html("div", null, moment(end), html("small", null, `revision ${backup.archived_revision}`));
  return html(
    "tr",
    { "data-key": keyspace },
    html(
      "th",
      { scope: "row", class: "long" },
      keyspace,
      backup && backup.url !== url && html("small", null, backup.url),
    ),
    stateCell(backup_state),
    cell("lag", lag === null ? "–" : lag < 1 ? "none" : span(lag)),
    cell("restorable from", start === null ? "–" : moment(start)),
    cell("restorable to", last || "–"),
  );
}

/** Returns remarks about the placed keyspaces that the cluster's archive omits, and about those that it has. */
function placementRemarks(view) {
  const restricted = view.listed.filter(({ placement, deleted }) => placement && deleted === null);
  const named = (matches) =>
    list(
      restricted.filter(({ placement }) => matches(placement)).map(({ name }) => name),
      5,
    );
  const [excluded, included] = [
    named(({ backup }) => backup === "none"),
    named(({ backup, regions }) => backup === "cluster" && regions.length),
  ];
  return [
    excluded && `Without continuous backup: ${excluded}.`,
    included && `Placed in regions, but archived to the cluster's URL: ${included}.`,
  ].filter(Boolean);
}

function summary(url, remarks, exceptions) {
  if (!url)
    return html(
      "p",
      { class: "quiet" },
      `Continuous backup is off${exceptions ? ", except for keyspaces with a URL of their own" : ""}. `,
      "To be able to restore any second, set ",
      html("code", null, "backup.url"),
      " on every node.",
    );
  return [
    html(
      "p",
      { class: "quiet" },
      "The nodes archive to ",
      html("code", null, url),
      ". The window of a keyspace without writes does not advance.",
    ),
    ...remarks.map((text) => html("p", { class: "remark" }, text)),
  ];
}

export function showBackup(root, view) {
  const url = destination(view);
  const archived = view.protection.filter(({ backup_state }) => backup_state);
  const rows = worstFirst(archived, ({ backup_state }) => backup_state).map((keyspace) => row(keyspace, url));
  draw(
    root,
    summary(url, placementRemarks(view), rows.length > 0),
    foldedTable("Backups", HEADS, rows),
    (url !== null || rows.length > 0) && commands("Commands for backups", COMMANDS),
  );
}
