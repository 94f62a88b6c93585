// Shows why a request has failed: as the form for the login that the node requires, or as a message.

import { html } from "./dom.js";
import { signInAdmin, signInUser } from "./session.js";

/** The form of each kind of login, and what to do with its values. */
const LOGINS = {
  admin: {
    title:
      "This node shows keys only to administrators. " +
      "Enter a token from synod token create, or from the file in admin.token_file.",
    fields: [["token", "Admin token", "password"]],
    signIn: (keyspace, { token }) => signInAdmin(keyspace, token.trim()),
  },
  user: {
    title: "Authentication is enabled in this keyspace. Sign in to see the keys that your user may read.",
    fields: [
      ["name", "User", "text"],
      ["password", "Password", "password"],
    ],
    signIn: (keyspace, { name, password }) => signInUser(keyspace, name, password),
  },
};

/** Shows `failure` in `root`. If it asks for a login, shows the form, and runs `again` after the login. */
export function showFailure(root, keyspace, failure, again) {
  const login = LOGINS[failure.login];
  // A missing or expired login needs no explanation besides the form. An insufficient role does.
  const needsReason = !login || (failure.login === "admin" && failure.code !== 401);
  const reason = html("p", { class: "bad", role: "alert" }, needsReason && failure.message);
  if (!login) {
    root.replaceChildren(reason);
    return;
  }

  const submit = async (event) => {
    event.preventDefault();
    try {
      await login.signIn(keyspace, Object.fromEntries(new FormData(event.target)));
    } catch (error) {
      reason.textContent = error.message;
      return;
    }
    again();
  };
  const inputs = login.fields.map(([name, label, type]) =>
    html("label", null, label, html("input", { name, type, required: true, autocomplete: "off" })),
  );
  root.replaceChildren(
    html(
      "form",
      { class: "card login", submit },
      html("p", null, login.title),
      inputs,
      html("button", null, "Sign in"),
      reason,
    ),
  );
  // The form also appears when a login expires, while the user may be typing elsewhere.
  const { activeElement, body } = document;
  if (activeElement === body || root.closest("section").contains(activeElement))
    root.querySelector("input").focus({ preventScroll: activeElement === body });
}
