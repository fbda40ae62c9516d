// The dialog that shows the plan of a command and asks for confirmation.

import { ApiError } from "../core/api.js";
import { h, VERBATIM } from "../core/dom.js";
import { go } from "../core/router.js";
import { store } from "../core/store.js";
import { TYPING_DELAY_MS } from "./latest-only.js";
import { caution, planView } from "./plan-view.js";
import { propose, proposeForNode } from "./proposals.js";
import { Review } from "./review.js";
import { commandWords, showRun } from "./runs.js";

/** @import { Proposal } from "./review.js" */
/** @import { Target } from "./target.js" */
/** @typedef {{input: HTMLInputElement | HTMLSelectElement, label: string, class?: string}} Field */
/**
 * @typedef {object} DialogOptions
 * @property {() => Promise<Proposal | null>} propose Resolves to null if the input is incomplete.
 * @property {Field[]} [fields] The inputs of the plan. The first one gets the focus, unless it is hidden.
 * @property {Field[]} [options] Further inputs, which are folded away at first.
 * @property {() => string | undefined} [hint] Stands in for the plan while the input is incomplete.
 * @property {string} [label] The button's text while there is no plan. By default the title.
 * @property {string} [back] The text of the button that closes the dialog.
 * @property {(response: unknown) => void} [onDone]
 */

const COMMAND_HINT = "It runs once, in a new container with the service's image, variables, secrets and networks.";

/**
 * @param {string} action
 * @param {Target} target
 * @param {string} title
 * @param {{to?: number, run?: string}} options The generation to roll back to, or the run to cancel.
 */
export function openDialog(action, target, title, options) {
  if (action === "drain") return openDrain(target.name, title);
  const desired = (target.kind === "group" ? store.groups : store.services).get(target.name)?.desired ?? 0;
  const count = h("input", { type: "number", min: "0", required: true, value: `${desired}` });
  const line = h("input", { ...VERBATIM, placeholder: "app migrate" });
  const countLabel = target.kind === "group" ? "Machines" : "Replicas";
  const field = {
    scale: { input: count, label: countLabel, class: "plan-option", hint: "Enter a whole number, 0 or more." },
    command: { input: line, label: "Command", hint: COMMAND_HINT },
  }[action];
  showDialog(title, {
    label: action === "command" ? "Run the command" : title,
    back: action === "cancel" ? "Back" : "Cancel",
    fields: field ? [field] : [],
    hint: () => (commandWords(line.value) ? field?.hint : "Close the quote."),
    async propose() {
      const command = commandWords(line.value) ?? [];
      const isComplete = count.validity.valid && (action !== "command" || command.length > 0);
      return isComplete ? propose(action, target, { ...options, count: count.valueAsNumber, command }) : null;
    },
    onDone(response) {
      if (action === "remove") go("#/");
      if (action === "run" || action === "command") showRun(response);
    },
  });
}

/**
 * The choice to move data appears once a plan has shown that a volume keeps a service on the node.
 * @param {string} node
 * @param {string} title
 */
function openDrain(node, title) {
  const moves = h("input", { type: "checkbox", hidden: true });
  const repository = repositoryField();
  repository.input.hidden = true;
  moves.addEventListener("input", () => repository.input.toggleAttribute("hidden", !moves.checked));
  showDialog(title, {
    fields: [
      { input: moves, label: "Move its data to other nodes first (--move-data)", class: "plan-option" },
      repository,
    ],
    async propose() {
      const data = moves.checked ? { moveData: true, repository: repository.input.value.trim() } : {};
      const proposal = await proposeForNode("drain", node, data);
      if (proposal.holdsData) moves.hidden = false;
      return proposal;
    },
  });
}

/** The field for a volume whose policy names no repository. */
export function repositoryField() {
  return {
    input: h("input", { ...VERBATIM, placeholder: "Needed only if there are several" }),
    label: "Repository (--from)",
  };
}

/**
 * @param {string} title
 * @param {DialogOptions} options
 */
export function showDialog(
  title,
  { propose, fields = [], options = [], hint, label = title, back = "Cancel", onDone },
) {
  if (document.querySelector(".plan-dialog[open]")) return;
  const closed = new AbortController();
  const dialog = h("dialog", { class: "plan-dialog", "aria-labelledby": "plan-title" });
  const review = new Review(
    {
      label,
      propose,
      view(result) {
        if (result instanceof ApiError) return caution(result.message);
        return result ? planView(result.plan) : h("p", { class: "dim" }, hint?.());
      },
      onDone(_, response) {
        dialog.close();
        onDone?.(response);
      },
      cancel: h("button", { type: "button", onclick: () => dialog.close() }, back),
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
  if (options.length) review.form.prepend(foldedFields(options));
  review.form.prepend(...fields.map(fieldRow));
  for (const { input } of [...fields, ...options])
    input.addEventListener("input", () => review.update(TYPING_DELAY_MS));
  const first = fields[0]?.input;
  first?.focus();
  if (first instanceof HTMLInputElement && !first.hidden) first.select();
}

/** @param {Field[]} fields */
function foldedFields(fields) {
  return h("details", { class: "plan-more" }, h("summary", null, "More options"), fields.map(fieldRow));
}

/** @param {Field} field */
function fieldRow({ input, label, class: style = "plan-name" }) {
  return h("label", { class: style }, input.type === "checkbox" ? [input, label] : [label, input]);
}
