// Questions to the node that served this page; the page asks no other one.

/** How long the node may take. */
const PATIENCE = 10_000;

/** The operators' token, and a user's token for each keyspace; kept until the page is closed. */
const said = { operator: null, users: new Map() };

/** The node refused. `door` is the login that it requires, "operator" or "user", if that is the reason. */
export class Refused extends Error {
  constructor(code, text, door) {
    super(text);
    this.code = code;
    this.door = door;
  }
}

export function sayOperator(token) {
  said.operator = token;
}

export function sayUser(keyspace, token) {
  said.users.set(keyspace, token);
}

export const get = (path) => ask(path, {});

export const post = (path, question) =>
  ask(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(question) });

/** One of the calls that clients make too. */
export function call(keyspace, path, question) {
  const headers = { "Content-Type": "application/json" };
  if (said.operator) headers.Authorization = `Bearer ${said.operator}`;
  if (said.users.has(keyspace)) headers["Grpc-Metadata-Token"] = said.users.get(keyspace);
  return ask(`/console/v3/${path}?${new URLSearchParams({ keyspace })}`, { method: "POST", headers, body: JSON.stringify(question) });
}

async function ask(path, options) {
  const answer = await fetch(path, { ...options, signal: AbortSignal.timeout(PATIENCE) });
  const text = await answer.text();
  const json = answer.headers.get("Content-Type")?.startsWith("application/json");
  if (answer.ok && json) return JSON.parse(text);
  if (!json) throw new Refused(answer.status, text.trim(), answer.status === 401 ? "operator" : null);
  const { message = text } = JSON.parse(text);
  const nameless = answer.status === 401 || /user name is empty|invalid auth token/.test(message);
  throw new Refused(answer.status, message, nameless ? "user" : null);
}
