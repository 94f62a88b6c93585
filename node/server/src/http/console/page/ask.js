// Requests to the node that served this page. The page contacts no other node.

/** The timeout for a request, in milliseconds. */
const REQUEST_TIMEOUT = 10_000;

/** The admin token, and a user's token for each keyspace. They are kept until the user signs out or closes the page. */
export const tokens = { admin: null, users: new Map() };

/** An error response. If the node requires a login, `login` is its kind: "admin" or "user". */
export class ResponseError extends Error {
  constructor(code, text, login) {
    super(text);
    this.code = code;
    this.login = login;
  }
}

/** A request that got no response. */
export class NoResponseError extends Error {
  constructor(cause) {
    super(cause.name === "TimeoutError" ? "This node has not responded in time." : "This node does not respond.", {
      cause,
    });
  }
}

const failWithoutResponse = (cause) => Promise.reject(new NoResponseError(cause));
const adminHeaders = () => (tokens.admin ? { Authorization: `Bearer ${tokens.admin}` } : {});

export const get = async (path) => parse(await send(path, {}));

export const post = async (path, body, timeout) => parse(await send(path, posting(body, {}), timeout));

/** Calls the key browser's API for a keyspace. */
export const call = async (keyspace, path, body) => parse(await sendCall(path, { keyspace }, body));

/**
 * Reads a range of keys from this node's replica, which first tries to confirm with a quorum that it is up to date.
 * The field `freshness` of the result says whether it could, and when.
 */
export async function readLatest(keyspace, range) {
  const response = await sendCall("kv/range", { keyspace, confirm: true }, { ...range, serializable: true });
  const confirmed = response.headers.get("Synod-Read") === "confirmed";
  const seconds = response.headers.get("Synod-Read-Time") / 1000;
  return { ...(await parse(response)), freshness: { confirmed, seconds } };
}

/** Runs a scan or a sample until `signal` cancels it, and returns its report. Each line of the response is JSON. */
export async function report(path, signal, onProgress) {
  const response = await fetch(path, { signal, headers: adminHeaders() }).catch(failWithoutResponse);
  if (!response.ok) return parse(response);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  const read = () => reader.read().catch(failWithoutResponse);
  let unfinished = "";
  for (let chunk = await read(); !chunk.done; chunk = await read()) {
    const lines = (unfinished + chunk.value).split("\n");
    unfinished = lines.pop();
    for (const line of lines.map((text) => JSON.parse(text))) {
      if (line.report) return line.report;
      if (line.failed) throw new Error(line.failed);
      onProgress(line.progress);
    }
  }
  throw new Error("The response has ended without a report.");
}

function sendCall(path, query, body) {
  const headers = adminHeaders();
  if (tokens.users.has(query.keyspace)) headers["Grpc-Metadata-Token"] = tokens.users.get(query.keyspace);
  return send(`/console/v3/${path}?${new URLSearchParams(query)}`, posting(body, headers));
}

function posting(body, headers) {
  return { method: "POST", headers: { ...headers, "Content-Type": "application/json" }, body: JSON.stringify(body) };
}

function send(path, options, timeout = REQUEST_TIMEOUT) {
  return fetch(path, { ...options, signal: AbortSignal.timeout(timeout) }).catch(failWithoutResponse);
}

async function parse(response) {
  const text = await response.text().catch(failWithoutResponse);
  const json = response.headers.get("Content-Type")?.startsWith("application/json");
  if (response.ok && json) return JSON.parse(text);
  if (!json)
    throw new ResponseError(response.status, text.trim(), response.headers.has("WWW-Authenticate") ? "admin" : null);
  const { reason = text, message = reason } = JSON.parse(text);
  const needsLogin = response.status === 401 || /user name is empty|invalid auth token/.test(message);
  throw new ResponseError(response.status, message, needsLogin ? "user" : null);
}
