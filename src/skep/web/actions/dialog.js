// The dialog that shows the plan of a command and asks for confirmation.

import { ApiError } from "../core/api.js";
import { h } from "../core/dom.js";
import { go } from "../core/router.js";
import { store } from "../core/store.js";
import { TYPING_DELAY_MS } from "./latest-only.js";
import { caution, planView } from "./plan-view.js";
import { propose } from "./proposals.js";
import { Review } from "./review.js";

/** @import { Target } from "./target.js" */

/**
 * @param {string} action
 * @param {Target} target
 * @param {string} title
 * @param {number} [to] The generation to roll back to.
 */
export function openDialog(action, target, title, to) {
  if (document.querySelector(".plan-dialog[open]")) return;
  const closed = new AbortController();
  const dialog = h("dialog", { class: "plan-dialog", "aria-labelledby": "plan-title" });
  const desired = (target.kind === "group" ? store.groups : store.services).get(target.name)?.desired ?? 0;
  const count = h("input", { type: "number", min: "0", required: true, value: `${desired}` });
  const review = new Review(
    {
      label: title,
      propose: async () => (count.validity.valid ? propose(action, target, { count: count.valueAsNumber, to }) : null),
      view(result) {
        if (result instanceof ApiError) return caution(result.message);
        return result ? planView(result.plan) : h("p", { class: "dim" }, "Enter a whole number, 0 or more.");
      },
      onDone() {
        dialog.close();
        if (action === "remove") go("#/");
      },
      cancel: h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
    },
    closed.signal,
  );
  dialog.append(h("h2", { id: "plan-title" }, title), review.form);
  dialog.addEventListener("close", () => {
    closed.abort();
    dialog.remove();
  });
  addEventListener("hashchange", () => dialog.close(), { signal: closed.signal });
  document.body.append(dialog);
  dialog.showModal();
  review.focus();
  if (action === "scale") {
    review.form.prepend(h("label", { class: "plan-option" }, target.kind === "group" ? "Machines" : "Replicas", count));
    count.addEventListener("input", () => review.update(TYPING_DELAY_MS));
    count.focus();
    count.select();
  }
}
