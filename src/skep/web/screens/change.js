// The change screen of a stack: the image tag and count of each service on the left, and the plan on the right.

import { TYPING_DELAY_MS } from "../actions/latest-only.js";
import { objectPlan } from "../actions/plan.js";
import { caution, planView } from "../actions/plan-view.js";
import { Review } from "../actions/review.js";
import { pathOf } from "../actions/target.js";
import { ApiError, get, send } from "../core/api.js";
import { h, loadStyles, VERBATIM } from "../core/dom.js";
import { imageParts, readableImages } from "../core/format.js";
import { emptyState } from "../core/parts.js";
import { go, href, query, setBreadcrumbs } from "../core/router.js";
import { store } from "../core/store.js";

/** @import { Proposal } from "../actions/review.js" */
/** @import { PlanView, ServiceChangeBody, ServiceFieldsView } from "../core/schema.js" */

await loadStyles("apply");

/**
 * @param {string} stack
 * @param {AbortSignal} signal
 */
export function render(stack, signal) {
  const title = `Change ${stack}`;
  setBreadcrumbs([{ label: stack, href: href("stack", stack) }, { label: title }]);
  if (store.session?.role !== "admin") return emptyState(title, h("p", null, "Viewers cannot make changes."));
  const screen = h("div", null);
  const path = `${pathOf({ kind: "stack", name: stack })}/change`;

  async function start() {
    try {
      const rows = /** @type {ServiceFieldsView[]} */ (await get(path, signal)).map(serviceRow);
      const file = h("a", { class: "button", href: href("apply", `stack/${stack}`) }, "Deploy a stack file…");
      const header = h("div", { class: "screen-header" }, h("h1", null, title), file);
      screen.replaceChildren(header, workspace(stack, path, rows, signal));
      (rows.find(({ name }) => name === query().get("service")) ?? rows[0])?.tag.focus();
    } catch (error) {
      if (error instanceof ApiError) screen.replaceChildren(emptyState(title, h("p", null, error.message)));
      else if (!signal.aborted) throw error;
    }
  }

  start();
  return screen;
}

/** @param {ServiceFieldsView} service */
function serviceRow({ name, image, count: before }) {
  const { repository, tag: value } = imageParts(image);
  const tag = h("input", { ...VERBATIM, "aria-label": `Image tag of ${name}`, value, placeholder: value });
  const count = h("input", { type: "number", min: "0", required: true, "aria-label": `Replicas of ${name}` });
  count.value = `${before ?? 0}`;
  const element = h(
    "tr",
    null,
    h("th", { scope: "row" }, name),
    h(
      "td",
      null,
      h("div", { class: "change-image" }, h("code", { class: "dim" }, `${readableImages(repository)}:`), tag),
    ),
    h("td", null, before === null ? h("span", { class: "dim" }, "no count") : count),
  );
  /** @returns {ServiceChangeBody} An empty tag keeps the image. */
  const change = () => ({
    name,
    ...([value, ""].includes(tag.value.trim()) ? {} : { tag: tag.value.trim() }),
    ...(count.valueAsNumber === (before ?? 0) ? {} : { count: count.valueAsNumber }),
  });
  return { name, element, tag, count, change };
}

/**
 * @param {string} stack
 * @param {string} path
 * @param {ReturnType<typeof serviceRow>[]} rows
 * @param {AbortSignal} signal
 */
function workspace(stack, path, rows, signal) {
  const isValid = () => rows.every(({ count }) => count.validity.valid);
  const review = new Review(
    {
      label: `Change ${stack}`,
      async propose(isConfirming) {
        const services = rows.map((row) => row.change()).filter((one) => "tag" in one || "count" in one);
        return isValid() && services.length ? propose(stack, path, services, !isConfirming) : null;
      },
      view(result) {
        if (result instanceof ApiError) return [h("h2", null, "No plan"), caution(result.message)];
        const hint = isValid() ? "Change a tag or a count to see the plan." : "Enter a whole number, 0 or more.";
        return [h("h2", null, "Plan"), result ? planView(result.plan) : h("p", { class: "dim" }, hint)];
      },
      onDone: () => go(href("stack", stack)),
    },
    signal,
  );
  const titles = ["Service", "Image", "Replicas"].map((text) => h("th", { scope: "col" }, text));
  const body = rows.map((row) => row.element);
  const source = h(
    "div",
    { oninput: () => review.update(TYPING_DELAY_MS) },
    h("p", null, "The next deploy of the stack file restores the file's values. To keep a change, edit the file too."),
    h("table", { class: "change-fields" }, h("thead", null, h("tr", null, titles)), h("tbody", null, body)),
  );
  return h("div", { class: "apply-columns" }, source, review.form);
}

/**
 * @param {string} stack
 * @param {string} path
 * @param {ServiceChangeBody[]} services
 * @param {boolean} cachedImages
 * @returns {Promise<Proposal>}
 */
async function propose(stack, path, services, cachedImages) {
  const view = /** @type {PlanView} */ (await send("POST", `${path}/plan`, { services, cachedImages }));
  return {
    plan: objectPlan([view]),
    label: `Change ${stack}`,
    hasChanges: view.change !== "unchanged",
    dependsOnCluster: true,
    run: (why, acceptLoss) => send("POST", path, { services, why, acceptLoss, ifGeneration: view.generation }),
  };
}
