// The map: regions placed at distances that reflect their round-trip times, and the quorum that the last commit used.

import { draw, html, svg } from "./dom.js";
import { describeLink, failedLinks } from "./links.js";
import { places } from "./places.js";
import { absence, count, millis, votes } from "./words.js";

const DOT = 11;
/** With more regions than this, only the leader's links are drawn, and their round trips are shown next to the region names. */
const CROWDED = 3;
/** The space for a label between two regions. */
const GAP = 40;

/** Returns the distance of a region's nodes from its centre. */
const ring = (nodes) => (nodes < 2 ? 0 : Math.max(DOT * 1.7, (nodes * DOT * 2.7) / (2 * Math.PI)));

function layout(view, width) {
  const regions = view.regions.map((name) => ({ name, members: view.members.filter((member) => member.region === name) }));
  const widest = Math.max(...regions.map((region) => ring(region.members.length))) + 2.4 * DOT;
  const side = Math.min(width / 2 - 1, Math.max(widest + 8, 62));
  const spots = places(view.round_trips_ms);
  const flat = spots.every(([, y]) => y === spots[0][1]);
  const tall = Math.max(width * 0.6, 4 * widest + 110, 300, regions.length * (width < 500 ? 84 : 62));
  const height = Math.round(flat ? 2 * widest + 60 : Math.min(tall, 620));
  regions.forEach((region, index) => {
    const [x, y] = spots[index];
    region.x = side + x * (width - 2 * side);
    region.y = widest + 26 + y * (height - 2 * widest - 52);
    region.radius = ring(region.members.length) + 2.1 * DOT;
  });
  part(regions, { left: side, right: width - side, top: widest + 26, bottom: height - widest - 26 });
  for (const region of regions) {
    region.above = region.y < height / 2 && regions.length > 1 && !flat;
    region.members.forEach((member, place) => {
      const angle = (2 * Math.PI * place) / region.members.length + Math.PI;
      const away = ring(region.members.length);
      region.members[place] = { ...member, x: region.x + away * Math.cos(angle), y: region.y + away * Math.sin(angle) };
    });
  }
  return { regions, height };
}

/** Pushes regions apart that would overlap each other or a label. */
function part(regions, { left, right, top, bottom }) {
  const within = (value, from, to) => Math.min(Math.max(value, from), Math.max(from, to));
  for (let round = 0; round < 80; round += 1) {
    for (const [index, one] of regions.entries()) {
      for (const other of regions.slice(index + 1)) {
        const far = Math.hypot(other.x - one.x, other.y - one.y) || 1;
        const push = (one.radius + other.radius + GAP - far) / 2;
        if (push <= 0) continue;
        const [x, y] = [((other.x - one.x) / far) * push, ((other.y - one.y) / far) * push];
        Object.assign(one, { x: within(one.x - x, left, right), y: within(one.y - y, top, bottom) });
        Object.assign(other, { x: within(other.x + x, left, right), y: within(other.y + y, top, bottom) });
      }
    }
  }
}

/** Returns the leader and the voters of the last commit, or the predicted ones if failures are simulated. */
function quorum(view, gone, told) {
  if (gone.size || view.no_writes) return { leader: told?.leader, voters: told?.quorum ?? [] };
  return { leader: view.leader, voters: view.last_commit?.voters ?? told?.quorum ?? [] };
}

/** An SVG button that works with the mouse and the keyboard. */
function button(act, label, pressed, stay, ...children) {
  const key = (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    act();
  };
  return svg("g", { role: "button", tabindex: 0, "aria-label": label, "aria-pressed": String(pressed), "data-stay": stay, click: act, keydown: key }, svg("title", null, label), ...children);
}

function ways(view, regions, { leader, voters }) {
  const home = regions.findIndex((region) => region.members.some((member) => member.node === leader));
  const pairs = regions.flatMap((from, a) => regions.slice(a + 1).map((to, b) => [a, a + 1 + b, from, to]));
  const used = (region) => region.members.some((member) => voters.includes(member.node));
  const drawn = pairs.filter(([a, b]) => regions.length <= CROWDED || a === home || b === home);
  const lines = drawn.map(([a, b, from, to]) => {
    const strong = (a === home && used(to)) || (b === home && used(from));
    return svg("line", { x1: from.x, y1: from.y, x2: to.x, y2: to.y, class: strong ? "way used" : "way" });
  });
  const there = (region) => region.members.some((member) => member.up);
  const named = regions.length > CROWDED ? [] : drawn.filter(([, , from, to]) => there(from) && there(to));
  const labels = named.map(([a, b, from, to]) => {
    const trip = view.round_trips_ms[a][b] ?? view.round_trips_ms[b][a];
    return svg("text", { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 + 4, class: "trip" }, trip === null ? "not measured" : millis(trip));
  });
  return [lines, labels];
}

const linkKind = ({ via }) => (via.length ? "detoured" : "severed");

/** Draws a failed link as a curve between its nodes, so that it does not cover the line between their regions. */
function failedLink(link, regions) {
  const members = regions.flatMap((region) => region.members);
  const [from, to] = link.between.map((name) => members.find((member) => member.name === name));
  if (!from || !to) return null;
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const bend = Math.min(length, 2 * GAP) / length;
  const [x, y] = [(from.x + to.x) / 2 + (to.y - from.y) * bend, (from.y + to.y) / 2 - (to.x - from.x) * bend];
  return svg("path", { class: `link ${linkKind(link)}`, role: "img", d: `M${from.x} ${from.y}Q${x} ${y} ${to.x} ${to.y}` }, svg("title", null, describeLink(link)));
}

function node(member, { leader, voters }, gone, act) {
  const away = gone.has(member.node);
  const kinds = [member.part, !votes(member) && "down", away && "away", voters.includes(member.node) && "voted", member.node === leader && "leads"];
  const state = !votes(member) ? absence(member) : member.node === leader ? "leader" : member.part === "learner" ? "learner" : "follower";
  const label = `${member.name}, ${away ? "simulated failure: restore" : `${state}: simulate failure`}`;
  const cross = (!votes(member) || away) && svg("path", { class: "cross", d: `M${member.x - 4} ${member.y - 4}l8 8m0-8l-8 8` });
  return button(
    () => act([member]), label, away, `node-${member.node}`,
    svg("circle", { class: "touch", cx: member.x, cy: member.y, r: DOT * 1.6 }),
    member.node === leader && svg("circle", { class: "crown", cx: member.x, cy: member.y, r: DOT + 4 }),
    svg("circle", { class: `node ${kinds.filter(Boolean).join(" ")}`, cx: member.x, cy: member.y, r: DOT }),
    cross,
  );
}

/** Returns the round-trip time to the leader's region, for maps that are too crowded to label the links. */
function distance(view, regions, name, leader) {
  const home = view.members.find((member) => member.node === leader)?.region;
  const [a, b] = [home, name].map((region) => view.regions.indexOf(region));
  const trip = regions.length > CROWDED && home && home !== name ? view.round_trips_ms[a][b] ?? view.round_trips_ms[b][a] : null;
  return trip === null ? "" : `  ${millis(trip)}`;
}

/** The region's name, beside it and within the map. */
function title({ name, x, y, radius, above }, far, width) {
  const half = Math.min(width / 2, 4 * (name.length + far.length));
  const middle = Math.min(Math.max(x, half), width - half);
  return svg("text", { x: middle, y: above ? y - radius - 9 : y + radius + 19, class: "name" }, name, far && svg("tspan", null, far));
}

function region({ name, members, x, y, radius }, gone, act) {
  const away = members.every((member) => gone.has(member.node));
  const label = `Region ${name}, ${count(members.length, "node")}${away ? ", simulated failure: restore" : ": simulate failure"}`;
  return button(
    () => act(members), label, away, `region-${name}`,
    svg("circle", { class: away ? "region away" : "region", cx: x, cy: y, r: radius }),
  );
}

const KINDS = [["voted", "voted for the last commit"], ["leads", "leader"], ["", "not waited for"], ["down", "does not respond, or does not vote"], ["away", "simulated failure"]];
const LINK_KINDS = [["detoured", "link down, with a detour"], ["severed", "link down, without a detour"]];

function legend(view, gone) {
  const shown = KINDS.filter(([kind]) => (kind === "down" ? !view.members.every(votes) : kind === "away" ? gone.size > 0 : true));
  const words = shown.map(([kind, text]) => html("span", { class: `key ${kind}` }, gone.size && kind === "voted" ? "would vote first" : text));
  const links = LINK_KINDS.filter(([kind]) => failedLinks(view).some((link) => linkKind(link) === kind));
  return [...words, ...links.map(([kind, text]) => html("span", { class: `key link ${kind}` }, text))];
}

/** Draws the map. `act` is called with the members whose simulated failure is toggled. */
export function showMap(root, below, { view, gone, told }, act) {
  const width = Math.floor(root.clientWidth);
  if (!width) return;
  const voting = quorum(view, gone, told);
  const seen = view.members.map(({ node, name, region, part, up, abstains }) => [node, name, region, part, up, abstains]);
  const trips = view.round_trips_ms.map((row) => row.map(millis));
  const links = failedLinks(view).map(({ between, via }) => ({ between, via }));
  draw(root, [width, seen, trips, links, voting, [...gone]], () => {
    const { regions, height } = layout(view, width);
    const [lines, labels] = ways(view, regions, voting);
    const circles = regions.map((one) => region(one, gone, act));
    const titles = regions.map((one) => title(one, distance(view, regions, one.name, voting.leader), width));
    const nodes = regions.flatMap((one) => one.members.map((member) => node(member, voting, gone, act)));
    return svg("svg", { viewBox: `0 0 ${width} ${height}`, width, height, role: "group", "aria-label": "Regions and their nodes" }, lines, circles, links.map((link) => failedLink(link, regions)), labels, titles, nodes);
  });
  draw(below, [view.members.every(votes), gone.size > 0, links], () => legend(view, gone));
}
