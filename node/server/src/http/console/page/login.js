// Access to keys: the page asks for a token or a password, and forgets it when it is closed.

import { call, sayOperator, sayUser } from "./ask.js";
import { html } from "./dom.js";

/** The questions of each login, and the use of the answers. */
const DOORS = {
  operator: {
    title: "This node shows keys to operators. Their token is in the file that its settings name (operators.token_file).",
    fields: [["token", "Operators' token", "password"]],
    refused: "The node does not know that token.",
    enter: async ({ token }) => sayOperator(token.trim()),
  },
  user: {
    title: "Users are switched on in this keyspace: you see the keys that your user may read.",
    fields: [["name", "User", "text"], ["password", "Password", "password"]],
    refused: "Please log in again.",
    enter: async (given, keyspace) => sayUser(keyspace, (await call(keyspace, "auth/authenticate", given)).token),
  },
};

/** Logins with an attempt that has not succeeded yet. */
const tried = new Set();

/** Shows the login form that the node requires for a keyspace in `root`, and runs `again` after the login. */
export function askAt(root, keyspace, refusal, again) {
  const door = DOORS[refusal.door];
  if (!door) {
    root.replaceChildren(html("p", { class: "bad", role: "alert" }, refusal.message));
    return;
  }
  const fault = html("p", { class: "bad", role: "alert" }, tried.has(refusal.door) ? door.refused : "");
  tried.delete(refusal.door);
  const submit = async (event) => {
    event.preventDefault();
    try {
      await door.enter(Object.fromEntries(new FormData(event.target)), keyspace);
    } catch (error) {
      fault.textContent = error.message;
      return;
    }
    tried.add(refusal.door);
    root.replaceChildren();
    await again();
    if (!root.hasChildNodes()) tried.clear();
  };
  const inputs = door.fields.map(([name, label, type]) => html("label", null, label, html("input", { name, type, required: true, autocomplete: "off" })));
  root.replaceChildren(html("form", { class: "card login", submit }, html("p", null, door.title), ...inputs, html("button", null, "Show keys"), fault));
  root.querySelector("input").focus();
}
