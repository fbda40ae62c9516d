// Shows the screen that the address names: `#/SCREEN/ARGUMENT?QUERY`.

import { byId } from "./dom.js";

/** @typedef {{render(argument: string, signal: AbortSignal): HTMLElement}} Screen */
/** @typedef {{label: string, href?: string}} Breadcrumb */
/** @typedef {{scrollY: number, link: string, index: number}} Position The focus is on the `index`th such link. */

/** @type {Record<string, string>} */
const SCREEN_OF_KIND = { workload: "service", node: "machine" };

/** Dispatches `breadcrumbs` when they change, and `stay` when the user has declined to leave a screen. */
export const routerEvents = new EventTarget();
/** @type {Breadcrumb[]} */
export let breadcrumbs = [];

/** @type {Set<() => void>} */
const queryListeners = new Set();
/** @type {Set<string>} The questions that the user must confirm to leave the screen. */
const leavingQuestions = new Set();
/** @type {{path: string, position: Position}[]} The screens that led to the current one. */
const trail = [];
/** @type {string | null} */
let shownPath = null;
let visit = new AbortController();

/** The address of an item's screen. @param {string} kind @param {string} id @param {Record<string, string>} [params] */
export function href(kind, id, params) {
  const argument = encodeURIComponent(id).replaceAll("%2F", "/");
  return `#/${SCREEN_OF_KIND[kind] ?? kind}${id && "/"}${argument}${params ? `?${new URLSearchParams(params)}` : ""}`;
}

/** @param {string} hash */
export function go(hash) {
  if (hash === location.hash) for (const listener of queryListeners) listener();
  else location.hash = hash;
}

/** Return to the screen from which the current one was opened. */
export function goBack() {
  go(trail.at(-1)?.path ?? "#/");
}

/** The address without its query. */
export function currentPath() {
  return /^#\/[^?]*/.exec(location.hash)?.[0] ?? "#/";
}

export function query() {
  return new URLSearchParams(/\?.*/.exec(location.hash)?.[0]);
}

/**
 * Handle changes of the query. A screen without such a listener is rendered again.
 * @param {() => void} listener
 * @param {AbortSignal} signal
 */
export function onQueryChange(listener, signal) {
  queryListeners.add(listener);
  signal.addEventListener("abort", () => queryListeners.delete(listener));
}

/** Ask before another screen is shown, until the signal aborts. @param {string} question @param {AbortSignal} signal */
export function askBeforeLeaving(question, signal) {
  leavingQuestions.add(question);
  signal.addEventListener("abort", () => leavingQuestions.delete(question));
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
}

/** @param {Breadcrumb[]} items The last one is also the title of the tab. */
export function setBreadcrumbs(items) {
  breadcrumbs = items;
  routerEvents.dispatchEvent(new Event("breadcrumbs"));
}

/** @param {(name: string) => Promise<Screen>} loadScreen @param {AbortSignal} signal Stops the router. */
export function startRouter(loadScreen, signal) {
  history.scrollRestoration = "manual";
  signal.addEventListener("abort", () => visit.abort());
  addEventListener("hashchange", ({ oldURL }) => (mayLeave() ? navigate(loadScreen, signal) : stay(oldURL)), {
    signal,
  });
  return navigate(loadScreen, signal);
}

function mayLeave() {
  return currentPath() === shownPath || [...leavingQuestions].every((question) => confirm(question));
}

/** @param {string} address That of the screen that is still shown. */
function stay(address) {
  history.replaceState(null, "", address);
  routerEvents.dispatchEvent(new Event("stay"));
}

/** @param {(name: string) => Promise<Screen>} loadScreen @param {AbortSignal} signal */
async function navigate(loadScreen, signal) {
  const { hash } = location;
  const path = currentPath();
  if (path === shownPath && queryListeners.size) return go(hash);
  const [, first, ...rest] = path.split("/");
  const name = first || "overview";
  const screen = await loadScreen(name);
  if (hash !== location.hash || signal.aborted) return;
  const isFirst = shownPath === null;
  const position = updateTrail(path);
  visit.abort();
  visit = new AbortController();
  setBreadcrumbs([]);
  const main = byId("main");
  main.className = `screen-${name}`;
  main.replaceChildren(screen.render(decode(rest.join("/")), visit.signal));
  if (!isFirst) restorePosition(position);
  /** @type {HTMLElement | null} */ (main.querySelector("[data-autofocus]"))?.focus();
}

/** @param {string} text */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Record a move. Returns the earlier position on that screen if the move leads back. @param {string} path */
function updateTrail(path) {
  if (shownPath !== null) {
    const focused = document.activeElement;
    const link = focused?.closest("main a")?.getAttribute("href") ?? path;
    const index = linksTo(link).indexOf(/** @type {HTMLAnchorElement} */ (focused));
    trail.push({ path: shownPath, position: { scrollY, link, index } });
  }
  shownPath = path;
  const earlier = trail.findIndex((step) => step.path === path);
  return earlier < 0 ? undefined : trail.splice(earlier)[0]?.position;
}

/** @param {string} address */
function linksTo(address) {
  return [...byId("main").querySelectorAll("a")].filter((link) => link.getAttribute("href") === address);
}

/** @param {Position} [position] */
function restorePosition(position) {
  scrollTo(0, position?.scrollY ?? 0);
  if (document.activeElement === byId("find")) return;
  const links = position ? linksTo(position.link) : [];
  (links[position?.index ?? 0] ?? links.at(-1) ?? byId("main")).focus({ preventScroll: true });
}
