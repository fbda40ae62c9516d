// The dialog that shows the plan of a command and asks for confirmation.

import { ApiError } from "../core/api.js";
import { h, VERBATIM } from "../core/dom.js";
import { go } from "../core/router.js";
import { store } from "../core/store.js";
import { TYPING_DELAY_MS } from "./latest-only.js";
import { caution, planView } from "./plan-view.js";
import { propose } from "./proposals.js";
import { Review } from "./review.js";
import { commandWords, showRun } from "./runs.js";

/** @import { Target } from "./target.js" */

const COMMAND_HINT = "It runs once, in a new container with the service's image, variables, secrets and networks.";

/**
 * @param {string} action
 * @param {Target} target
 * @param {string} title
 * @param {{to?: number, run?: string}} options The generation to roll back to, or the run to cancel.
 */
export function openDialog(action, target, title, options) {
  if (document.querySelector(".plan-dialog[open]")) return;
  const closed = new AbortController();
  const dialog = h("dialog", { class: "plan-dialog", "aria-labelledby": "plan-title" });
  const desired = (target.kind === "group" ? store.groups : store.services).get(target.name)?.desired ?? 0;
  const count = h("input", { type: "number", min: "0", required: true, value: `${desired}` });
  const line = h("input", { ...VERBATIM, placeholder: "app migrate" });
  const countLabel = target.kind === "group" ? "Machines" : "Replicas";
  const field = {
    scale: { input: count, label: countLabel, class: "plan-option", hint: "Enter a whole number, 0 or more." },
    command: { input: line, label: "Command", class: "plan-name", hint: COMMAND_HINT },
  }[action];
  const review = new Review(
    {
      label: action === "command" ? "Run the command" : title,
      async propose() {
        const command = commandWords(line.value) ?? [];
        const isComplete = count.validity.valid && (action !== "command" || command.length > 0);
        return isComplete ? propose(action, target, { ...options, count: count.valueAsNumber, command }) : null;
      },
      view(result) {
        if (result instanceof ApiError) return caution(result.message);
        return result
          ? planView(result.plan)
          : h("p", { class: "dim" }, commandWords(line.value) ? field?.hint : "Close the quote.");
      },
      onDone(_, response) {
        dialog.close();
        if (action === "remove") go("#/");
        if (action === "run" || action === "command") showRun(response);
      },
      cancel: h("button", { type: "button", onclick: () => dialog.close() }, action === "cancel" ? "Back" : "Cancel"),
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
  if (field) {
    review.form.prepend(h("label", { class: field.class }, field.label, field.input));
    field.input.addEventListener("input", () => review.update(TYPING_DELAY_MS));
    field.input.focus();
    field.input.select();
  }
}
