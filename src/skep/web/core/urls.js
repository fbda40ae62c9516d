// The link to a service's URL, with the result of its last probe.

import { h, icon } from "./dom.js";

/** @import { UrlState, UrlView } from "./schema.js" */

/** @type {Record<UrlState, string>} */
const RESULTS = {
  unknown: "is not probed yet",
  answering: "answers",
  failing: "does not answer",
  stopped: "is down while a service is stopped",
  halted: "is down during a backup, restore or move",
  paused: "is not probed until the site is resumed",
};

/** @param {UrlView} view */
export function urlLine({ url, state, detail }) {
  const link = h("a", { href: url, target: "_blank", rel: "noopener noreferrer" }, url);
  const isFailing = state === "failing";
  const result = h("span", { class: isFailing ? null : "dim" }, RESULTS[state], isFailing && `: ${detail}`);
  return h("span", { key: "url", class: "url" }, isFailing && [icon("lost"), " "], link, " ", result);
}
