// Who is signed in: an administrator, and a user in each keyspace that has authentication enabled.

import { ResponseError, call, tokens } from "./ask.js";
import { draw, html } from "./dom.js";
import { list } from "./words.js";

/** The node's description of the caller, by keyspace. */
const sessions = new Map();
const listeners = [];
/** Counts the changes of the tokens, so that a response to earlier tokens is ignored. */
let generation = 0;

/** Calls `listener` when a login ends, with the keyspace of a user's login, or with null if all have ended. */
export const onLoginEnd = (listener) => listeners.push(listener);

/** Returns who the caller is in a keyspace, and which keys they may read. */
export async function openSession(keyspace) {
  const asked = generation;
  const session = await call(keyspace, "session", {});
  if (asked === generation) sessions.set(keyspace, session);
  show();
  return session;
}

/** Like `openSession`, but fails if the keyspace requires a user's login and there is none. */
export async function requireUser(keyspace) {
  const session = await openSession(keyspace);
  if (session.auth_enabled && session.user === null) throw new ResponseError(401, "", "user");
  return session;
}

/** Signs in with an admin token. That ends the logins under the previous token. */
export async function signInAdmin(keyspace, token) {
  if (!/^[ -~]+$/.test(token)) throw new Error("Invalid admin token: a token has only ASCII characters.");
  await signOut();
  tokens.admin = token;
  generation += 1;
  try {
    await openSession(keyspace);
  } catch (error) {
    tokens.admin = null;
    throw error.code === 401 ? new Error("Invalid admin token.") : error;
  }
}

export async function signInUser(keyspace, name, password) {
  const { token } = await call(keyspace, "auth/authenticate", { name, password });
  tokens.users.set(keyspace, token);
  generation += 1;
}

/** Forgets all tokens at once, and ends the users' logins on the node. */
async function signOut() {
  const logouts = [...tokens.users.keys()].map((keyspace) => call(keyspace, "auth/logout", {}));
  if (tokens.admin || tokens.users.size) end(null);
  // If the node does not respond, the logins are of no use without their tokens.
  await Promise.allSettled(logouts);
}

function end(keyspace) {
  if (keyspace === null) tokens.admin = null;
  for (const map of [tokens.users, sessions]) {
    if (keyspace === null) map.clear();
    else map.delete(keyspace);
  }
  generation += 1;
  show();
  for (const listener of listeners) listener(keyspace);
}

/** Ends the login that the node has refused with `error`, if any. */
export function onRefusal(keyspace, error) {
  if (error.login === "admin" && error.code === 401 && tokens.admin) end(null);
  if (error.login === "user" && tokens.users.has(keyspace)) end(keyspace);
}

/** Asks the node whether the logins are still valid, so that no data stays on the page after they have ended. */
export async function checkSessions() {
  const asked = generation;
  const check = (keyspace) =>
    openSession(keyspace).catch((error) => asked === generation && onRefusal(keyspace, error));
  if (tokens.admin || tokens.users.size) await Promise.all([...sessions.keys()].map(check));
}

function show() {
  const [any] = sessions.values();
  const admin = tokens.admin && any && `${any.admin} (${any.role})`;
  const users = [...sessions]
    .filter(([, { user }]) => user !== null)
    .map(([keyspace, { user }]) => `${user} in ${keyspace}`);
  const names = list([...users, admin].filter(Boolean));
  draw(
    document.getElementById("session"),
    names ? html("span", null, "Signed in as ", html("b", null, names)) : null,
    (tokens.admin !== null || tokens.users.size > 0) && html("button", { type: "button", click: signOut }, "Sign out"),
  );
}
