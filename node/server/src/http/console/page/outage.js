// The effect of the simulated failures, as the node describes it.

import { draw, html } from "./dom.js";
import { list } from "./words.js";

/** Lists the failed nodes, naming a whole region instead of its nodes. */
function names(view, gone) {
  const whole = view.regions.filter((region) =>
    view.members.filter((member) => member.region === region).every((member) => gone.has(member.node)),
  );
  const single = view.members.filter((member) => gone.has(member.node) && !whole.includes(member.region));
  return list([...whole, ...single.map((member) => member.name)]);
}

export function showOutage(root, { view, gone, answer, noAnswer }, reset) {
  const card =
    gone.size > 0 &&
    html(
      "div",
      { class: "card outage" },
      html("h2", null, `Without ${names(view, gone)}`),
      (answer?.effects ?? [noAnswer]).map(({ level, text }) => html("p", { class: level }, text)),
      html("button", { type: "button", click: reset }, "Reset simulation"),
    );
  draw(root, card);
}
