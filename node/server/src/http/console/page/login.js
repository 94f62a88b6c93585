// Access to keys: the page asks for a token or a password, and forgets it when it is closed.

import { call, setAdminToken, setUserToken } from "./ask.js";
import { html } from "./dom.js";

/** The form of each kind of login, and what to do with its values. */
const LOGINS = {
  admin: {
    title: "This node shows keys only to administrators. Enter a token from synod token create, or from the file in admin.token_file.",
    fields: [["token", "Admin token", "password"]],
    refused: "Invalid admin token.",
    enter: async ({ token }) => setAdminToken(token.trim()),
  },
  user: {
    title: "Authentication is enabled in this keyspace. Log in to see the keys that your user may read.",
    fields: [["name", "User", "text"], ["password", "Password", "password"]],
    refused: "Please log in again.",
    enter: async (given, keyspace) => setUserToken(keyspace, (await call(keyspace, "auth/authenticate", given)).token),
  },
};

/** Logins with an attempt that has not succeeded yet. */
const tried = new Set();

/** Shows the login form that the node requires for a keyspace in `root`, and runs `again` after the login. */
export function showLogin(root, keyspace, refusal, again) {
  const login = LOGINS[refusal.login];
  if (!login) {
    root.replaceChildren(html("p", { class: "bad", role: "alert" }, refusal.message));
    return;
  }
  const repeated = tried.has(refusal.login) ? login.refused : "";
  const fault = html("p", { class: "bad", role: "alert" }, refusal.code === 401 || refusal.login === "user" ? repeated : refusal.message);
  tried.delete(refusal.login);
  const submit = async (event) => {
    event.preventDefault();
    try {
      await login.enter(Object.fromEntries(new FormData(event.target)), keyspace);
    } catch (error) {
      fault.textContent = error.message;
      return;
    }
    tried.add(refusal.login);
    root.replaceChildren();
    await again();
    if (!root.hasChildNodes()) tried.clear();
  };
  const inputs = login.fields.map(([name, label, type]) => html("label", null, label, html("input", { name, type, required: true, autocomplete: "off" })));
  root.replaceChildren(html("form", { class: "card login", submit }, html("p", null, login.title), ...inputs, html("button", null, "Show keys"), fault));
  root.querySelector("input").focus();
}
