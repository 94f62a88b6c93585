// The links that are down although both of their nodes run.

import { count, list, span } from "./words.js";

/** The summary describes at most this many links. */
const MAX_DESCRIBED = 4;

export const failedLinks = (view) => view.verdict?.failed_links ?? [];

export const describeLink = ({ between, via }) => `The link between ${list(between)} is down, ${via.length ? `with a detour through ${list(via)}` : "without a detour"}`;

export function linkWarnings(view) {
  const links = failedLinks(view).toSorted((one, other) => one.via.length - other.via.length);
  const title = `${count(links.length, "link")} between nodes ${links.length === 1 ? "is" : "are"} down.`;
  const texts = links.slice(0, MAX_DESCRIBED).map((link) => `${describeLink(link)} (${span(link.seconds - (link.seconds % 5))}).`);
  if (links.length > MAX_DESCRIBED) texts.push(`The map shows ${links.length - MAX_DESCRIBED} more.`);
  return texts.map((text) => ({ title, text }));
}

/** Returns a warning for each address that nodes cannot connect to. */
export function connectionWarnings(view) {
  const errors = view.connection_errors ?? [];
  const texts = errors.slice(0, MAX_DESCRIBED).map((error) => `${error}.`);
  if (errors.length > MAX_DESCRIBED) texts.push(`synod status shows ${errors.length - MAX_DESCRIBED} more.`);
  return texts.map((text) => ({ title: "A peer address does not work.", text }));
}
