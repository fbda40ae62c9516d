// Loads the history of the domains that are on the screen, and keeps their strips current.

import { ApiError, get } from "./api.js";
import { h, patch } from "./dom.js";
import { domainStrip, stripLegend } from "./domain-strip.js";
import { now } from "./time.js";

/** @import { Domain } from "./domains.js" */
/** @import { DomainHistoryView } from "./schema.js" */

const REFRESH_MS = 30_000;
/** Domains often change together, and share one request. */
const DELAY_MS = 200;
const DAY = 86_400;
/** In seconds. Each quarter of the axis then has another minute. */
const SHORTEST_PERIOD = 240;
const PERIODS = { "24 hours": DAY, "7 days": 7 * DAY, "30 days": 30 * DAY };

/** @type {Map<string, DomainHistoryView>} By the ID of the domain. */
let histories = new Map();
/** @type {Map<string, string>} The state in which each domain was last drawn. */
const drawn = new Map();
let period = DAY;
let error = "";
let timer = 0;
let loading = new AbortController();

document.addEventListener("visibilitychange", () => refreshIn(0));

/** The strip of a domain. It fills itself once the history has loaded. @param {Domain} domain */
export function historyOf({ id, state, cause }) {
  if (drawn.get(id) !== state + cause) refreshIn(DELAY_MS);
  drawn.set(id, state + cause);
  return h("div", { class: "domain-history", "data-domain": id }, strip(id));
}

/** The legend and the choice of the period, which all strips share. */
export function historyControls() {
  return h("div", { key: "history", class: "history-controls" }, controls());
}

/** @param {string} id */
function strip(id) {
  const history = histories.get(id);
  if (!history) return null;
  const isOutdated = error || now() - history.untilSeconds > (2 * REFRESH_MS) / 1000;
  const end = isOutdated ? now() : history.untilSeconds;
  const start = Math.max(end - period, Math.min(oldestRecord(), end - SHORTEST_PERIOD));
  return domainStrip(history, { start, end, isShortened: start > end - period });
}

/** The time at which all strips of a young site begin. Dropped records are older than any period. */
function oldestRecord() {
  const all = [...histories.values()];
  if (all.some(({ isTruncated }) => isTruncated)) return 0;
  const firsts = all.flatMap(({ changes, annotations }) => [...changes.slice(0, 1), ...annotations.slice(0, 1)]);
  return Math.min(...firsts.map(({ atSeconds }) => atSeconds));
}

function controls() {
  const buttons = Object.entries(PERIODS).map(([label, seconds]) => {
    const onclick = () => {
      period = seconds;
      redraw();
    };
    return h("button", { type: "button", class: "plain", "aria-pressed": seconds === period, onclick }, label);
  });
  return [
    h("div", { role: "group", "aria-label": "Period of the history" }, buttons),
    error ? h("p", null, `Cannot load the history: ${error}`) : stripLegend(),
  ];
}

function redraw() {
  for (const element of document.querySelectorAll(".domain-history")) {
    patch(element, strip(element.getAttribute("data-domain") ?? ""));
  }
  for (const element of document.querySelectorAll(".history-controls")) patch(element, controls());
}

/** @param {number} milliseconds */
function refreshIn(milliseconds) {
  clearTimeout(timer);
  timer = setTimeout(refresh, milliseconds);
}

/** Load the histories, and repeat that while a strip is visible. */
async function refresh() {
  loading.abort();
  if (document.hidden || !document.querySelector(".domain-history")) return drawn.clear();
  loading = new AbortController();
  const { signal } = loading;
  refreshIn(REFRESH_MS);
  redraw(); // If no response comes, the time since the last one turns unknown.
  try {
    const views = /** @type {DomainHistoryView[]} */ (await get("/v1/domains", signal));
    histories = new Map(views.map((view) => [`${view.service}/${view.name}`, view]));
    error = "";
  } catch (failure) {
    if (signal.aborted) return;
    if (!(failure instanceof ApiError)) throw failure;
    error = failure.message;
  }
  redraw();
}
