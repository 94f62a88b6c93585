// What the user asks about: failed nodes and other quorum systems. An answer is valid only for its own selection.

import { NoResponseError, post } from "./ask.js";
import { votes } from "./words.js";

/** The number of systems that the node compares at once. */
const MAX_SYSTEMS = 32;
/** Timeouts in milliseconds. */
const [ANSWER_TIMEOUT, SEARCH_TIMEOUT] = [30_000, 120_000];
/** An answer is fetched again after this many milliseconds, even if nothing seems to have changed. */
const MAX_AGE = 15_000;

/** Rounds a round-trip time, so that changes of about a tenth cause no new request. */
const about = (trip) => trip && Math.round(Math.log(trip) * 10);

/** Returns a text that changes when the state of the cluster may change an answer. */
function fingerprint(view) {
  const { epoch, leader, next_system, members, verdict, round_trips_ms } = view;
  const trips = round_trips_ms.map((row) => row.map(about));
  const facts = [epoch, leader, next_system, members.map(votes), verdict?.keyspaces, trips];
  return JSON.stringify([facts, Math.floor(Date.now() / MAX_AGE)]);
}

/** Finds the row of a compared system. A system has another row for each leader that needs a command to move it. */
function rowOf({ system, leader }, rows) {
  const candidates = rows.filter(({ asked }) => asked.includes(system));
  return (
    candidates.find((row) => row.best_leader === leader) ??
    candidates.find((row) => row.commands.length < 2) ??
    candidates[0]
  );
}

export class Simulation {
  /** The numbers of the nodes that are assumed to have failed. */
  gone = new Set();
  /** The quorum systems to compare, as `{ system }`, or as `{ system, leader }` if the planner recommends them. */
  systems = [];
  /** The last search for the best systems: `{ running }`, `{ failure }`, `{ found }`, or null. */
  search = null;
  /** The last response of `/v1/what-if`. */
  last = null;
  /** Why the last request has failed. */
  failure = null;

  /** The question that `last` answers. */
  #answered = { gone: new Set(), systems: [] };
  #fingerprint = "";
  /** The request in progress. The responses to all others are ignored. */
  #request = null;
  #onChange;

  constructor(onChange) {
    this.#onChange = onChange;
  }

  /** The answer for the selected nodes, or null while there is none. */
  get answer() {
    return !this.failure && this.#answered.gone.symmetricDifference(this.gone).size === 0 ? this.last : null;
  }

  /** The rows of the last response, each with the `entries` of `systems` that it stands for. */
  get rows() {
    const rows = this.last?.systems ?? [];
    const answered = this.systems.filter((entry) => this.#answered.systems.includes(entry));
    const entries = Map.groupBy(answered, (entry) => rowOf(entry, rows));
    return rows.map((row) => ({ ...row, entries: entries.get(row) ?? [] }));
  }

  /** Fails these members, or restores them if they all have failed. */
  toggle(members) {
    const nodes = new Set(members.map(({ node }) => node));
    this.gone = nodes.isSubsetOf(this.gone) ? this.gone.difference(nodes) : this.gone.union(nodes);
    this.#askNow();
  }

  reset() {
    this.gone = new Set();
    this.#askNow();
  }

  add(entries) {
    const isNew = ({ system, leader }) =>
      !this.systems.some((known) => known.system === system && known.leader === leader);
    this.systems = [...this.systems, ...entries.filter(isNew)].slice(-MAX_SYSTEMS);
    this.#askNow();
  }

  remove(entries) {
    this.systems = this.systems.filter((entry) => !entries.includes(entry));
    this.#askNow();
  }

  /** Asks the planner for the best systems, and adds them to the comparison. */
  async findBest() {
    if (this.search?.running) return;
    this.search = { running: true };
    this.#onChange();
    try {
      const { systems, no_plan } = await post("/v1/what-if", { best: true }, SEARCH_TIMEOUT);
      const rows = systems.filter((row) => row.best_leader !== null);
      this.search = no_plan
        ? { failure: new Error(`The planner has no recommendation: ${no_plan}`) }
        : { found: rows.length };
      this.add(rows.map((row) => ({ system: row.system, leader: row.best_leader })));
    } catch (failure) {
      this.search = { failure };
      this.#onChange();
    }
  }

  /** Fetches the answer again if the new state of the cluster may have changed it. */
  refresh(view) {
    this.gone = this.gone.intersection(new Set(view.members.map(({ node }) => node)));
    if (this.search?.failure instanceof NoResponseError) this.search = null;
    const current = fingerprint(view);
    if (this.#request || (this.answer && current === this.#fingerprint)) return;
    this.#fingerprint = current;
    this.#ask();
  }

  #askNow() {
    this.failure = null;
    this.#ask();
    this.#onChange();
  }

  async #ask() {
    const { gone, systems } = this;
    const question = { gone: [...gone], systems: systems.map((entry) => (entry.leader ? entry : entry.system)) };
    const request = (this.#request = post("/v1/what-if", question, ANSWER_TIMEOUT));
    const { value, reason = null } = (await Promise.allSettled([request]))[0];
    if (request !== this.#request) return;

    this.#request = null;
    this.failure = reason;
    if (value) [this.last, this.#answered] = [value, { gone, systems }];
    this.#onChange();
  }
}
