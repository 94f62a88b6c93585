// The map: regions at distances that reflect their round-trip times, and the quorum that the last commit used.

import { draw, html, svg } from "./dom.js";
import { LINE, MAX_LINKED_REGIONS, PADDING, ROW, SYMBOL, layout } from "./layout.js";
import { absence, count, list, millis, votes } from "./words.js";

/** The radius of a node's symbol. */
const DOT = 8;
/** The maximum distance of a failed link's control point from the straight line. */
const MAX_BEND = 80;
/** With more regions, lines would pass behind other regions, and seem to end there. */
const MAX_REGIONS_WITH_LINES = 5;

const KINDS = {
  voted: "voted for the last commit",
  leads: "leader",
  idle: "not waited for",
  down: "does not respond, or does not vote",
  unknown: "state unknown",
  away: "simulated failure",
};
const LINK_KINDS = { detoured: "link down, with a detour", severed: "link down, without a detour" };

const failedLinks = (view) => view.verdict?.failed_links ?? [];
const linkKind = ({ via }) => (via.length ? "detoured" : "severed");

/** Returns the leader and the voters of the last commit, or else the predicted ones. */
function quorum({ view, gone, told }) {
  if (view.outdated) return { leader: null, voters: [] };
  if (!gone.size && view.now.writes && view.last_commit)
    return { leader: view.leader, voters: view.last_commit.voters };
  return { leader: gone.size ? told?.leader : view.leader, voters: told?.quorum ?? [], isPredicted: true };
}

/** An SVG button that works with the mouse and the keyboard. */
function button(key, label, pressed, act, ...children) {
  const keydown = (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    act();
  };
  const aria = { role: "button", "aria-label": label, "aria-pressed": String(pressed) };
  return svg("g", { ...aria, tabindex: 0, "data-key": key, click: act, keydown }, svg("title", null, label), children);
}

/** Returns the round-trip time between two regions as text, or null if it is unknown. */
function roundTrip(view, from, to) {
  const [a, b] = [from, to].map(({ name }) => view.regions.indexOf(name));
  const trip = view.round_trips_ms[a][b] ?? view.round_trips_ms[b][a];
  const respond = [from, to].every(({ members }) => members.some(({ up }) => up));
  return trip !== null && respond ? millis(trip) : null;
}

function lines(regions, origin, voters) {
  if (regions.length > MAX_REGIONS_WITH_LINES) return [];
  const pairs = regions.flatMap((from, index) => regions.slice(index + 1).map((to) => [from, to]));
  const hasVoter = ({ members }) => members.some(({ node }) => voters.includes(node));
  return pairs
    .filter((pair) => regions.length <= MAX_LINKED_REGIONS || pair.includes(origin))
    .map((pair) => {
      const [from, to] = pair.map(({ centre }) => centre);
      const used = pair.includes(origin) && hasVoter(pair.find((end) => end !== origin));
      return svg("line", { x1: from.x, y1: from.y, x2: to.x, y2: to.y, class: used ? "way used" : "way" });
    });
}

/** Draws a failed link as a curve between its nodes, so that it does not cover the line between their regions. */
function failedLink(link, members) {
  const [from, to] = link.between.map((name) => members.find((member) => member.name === name));
  if (!from || !to) return null;
  const bend = Math.min(1, MAX_BEND / Math.hypot(to.x - from.x, to.y - from.y));
  const [x, y] = [(from.x + to.x) / 2 + (to.y - from.y) * bend, (from.y + to.y) / 2 - (to.x - from.x) * bend];
  const detour = link.via.length ? `with a detour through ${list(link.via)}` : "without a detour";
  const path = `M${from.x} ${from.y}Q${Math.max(x, 0)} ${Math.max(y, 0)} ${to.x} ${to.y}`;
  const title = svg("title", null, `The link between ${list(link.between)} is down, ${detour}`);
  return svg("path", { class: `link ${linkKind(link)}`, role: "img", d: path }, title);
}

/** Returns the key of `KINDS` that describes a member. */
function kindOf(member, { view, gone, voters }) {
  if (gone.has(member.node)) return "away";
  if (view.outdated) return "unknown";
  if (!votes(member)) return "down";
  return voters.includes(member.node) ? "voted" : "idle";
}

function node(member, box, scene, toggle) {
  const { x, y } = member;
  const kind = kindOf(member, scene);
  const leads = member.node === scene.leader;
  const role = leads ? "leader" : member.part === "learner" ? "learner" : "follower";
  const state = { down: absence(member), unknown: KINDS.unknown }[kind] ?? role;
  const label = `${member.name}, ${kind === "away" ? "simulated failure: restore" : `${state}: simulate failure`}`;
  return button(
    `node-${member.node}`,
    label,
    kind === "away",
    () => toggle([member]),
    svg("rect", { class: "touch", x: box.x + 4, y: y - ROW / 2, width: box.width - 8, height: ROW, rx: 6 }),
    leads && svg("circle", { class: "crown", cx: x, cy: y, r: DOT + 3.5, "data-key": "crown" }),
    svg("circle", { class: `node ${member.part} ${kind}`, cx: x, cy: y, r: DOT }),
    ["down", "away"].includes(kind) && svg("path", { class: "cross", d: `M${x - 3} ${y - 3}l6 6m0-6l-6 6` }),
    svg("text", { class: "member", x: box.x + PADDING + SYMBOL, y }, member.label.text),
  );
}

function region({ name, title, members, x, y, width, height }, subtitle, gone, toggle) {
  const away = members.every((member) => gone.has(member.node));
  const action = away ? ", simulated failure: restore" : ": simulate failure";
  const label = `Region ${name}, ${count(members.length, "node")}${action}`;
  const line = (index, kind, text) =>
    svg("text", { class: kind, x: x + PADDING, y: y + PADDING + (index + 0.5) * LINE }, text);
  return button(
    `region-${name}`,
    label,
    away,
    () => toggle(members),
    svg("rect", { class: away ? "region away" : "region", x, y, width, height, rx: 12 }),
    line(0, "name", title.text),
    subtitle && line(1, "distance", subtitle),
  );
}

function legend(scene, hasLabels) {
  const { view } = scene;
  const shown = new Set([scene.leader && "leads", ...view.members.map((member) => kindOf(member, scene))]);
  const links = new Set(failedLinks(view).map(linkKind));
  const names = scene.isPredicted ? { ...KINDS, voted: "would vote first" } : KINDS;
  return [
    Object.entries(names).map(([kind, text]) => shown.has(kind) && html("span", { class: `key ${kind}` }, text)),
    [...links].map((kind) => html("span", { class: `key link ${kind}` }, LINK_KINDS[kind])),
    !hasLabels && scene.leader && html("small", null, "Times are round trips to the leader's region."),
  ];
}

/** Draws the map. `toggle` is called with the members whose simulated failure is switched on or off. */
export function showMap(root, below, state, toggle) {
  const width = Math.floor(root.clientWidth);
  if (!width) return;
  const scene = { ...state, ...quorum(state) };
  const { view, gone, leader, voters } = scene;
  const { fontSize, fontFamily } = getComputedStyle(root);
  const { regions, labels, height } = layout(view, { width, font: `${fontSize} ${fontFamily}` });
  const members = regions.flatMap((box) => box.members);
  const origin = regions.find((box) => box.members.some((member) => member.node === leader));
  const subtitle = (box) => (labels || !origin ? null : box === origin ? "leader" : roundTrip(view, origin, box));

  const picture = svg(
    "svg",
    { viewBox: `0 0 ${width} ${height}`, height, role: "group", "aria-label": "Regions and their nodes" },
    lines(regions, origin, voters),
    regions.map((box) => region(box, subtitle(box), gone, toggle)),
    failedLinks(view).map((link) => failedLink(link, members)),
    labels?.map(({ from, to, centre }) => svg("text", { ...centre, class: "trip" }, roundTrip(view, from, to))),
    regions.map((box) => box.members.map((member) => node(member, box, scene, toggle))),
  );
  draw(root, picture);
  draw(below, legend(scene, labels !== null));
}
