// The stacks that run without skep, each with the command that adopts it.

import { mayChange } from "../../actions/target.js";
import { h } from "../../core/dom.js";
import { counted, filterWords, sortedBy } from "../../core/format.js";
import { href } from "../../core/router.js";
import { store } from "../../core/store.js";

/** @import { UnmanagedStackView } from '../../core/schema.js' */

/** @param {string} search The text of the find field. */
export function unmanagedStacks(search) {
  const words = filterWords(search);
  const found = [...store.unmanaged.values()].filter(({ id }) => words.every((one) => id.toLowerCase().includes(one)));
  if (!found.length) return null;
  return h(
    "section",
    { class: "unmanaged", "aria-label": "Not managed by skep" },
    h("h2", null, "Not managed by skep"),
    h("p", { class: "dim" }, "Adopt a stack with its file. If the file matches what runs, nothing restarts."),
    h("ul", null, sortedBy(found, ({ id }) => id).map(stackRow)),
  );
}

/** @param {UnmanagedStackView} stack */
function stackRow({ id, name, cluster, services, command }) {
  const address = href("apply", `stack/${name}`, { adopt: cluster });
  return h(
    "li",
    { key: id },
    h("p", null, h("strong", null, name), " ", h("span", { class: "dim" }, counted(services, "service"))),
    h("code", null, command),
    mayChange() && h("a", { class: "button", href: address, "aria-label": `Adopt ${name}…` }, "Adopt…"),
  );
}
