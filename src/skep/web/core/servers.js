// Servers that share a store: shows which one leads, explains outages, and moves the page to a server that works.
//
// Each server is another origin. The servers in --web-servers let each other's pages read /v1/leader, and nothing else.

import { sleep, whileVisible } from "./api.js";
import { announce, byId, h, icon, patch } from "./dom.js";
import { load } from "./storage.js";
import { store } from "./store.js";
import { now, since } from "./time.js";

/** @import { LeaderView } from './schema.js' */

const POLL_MS = 1500;
const TIMEOUT_MS = 2500;
/** Polls in a row before the page reacts. A change of leader is over sooner. */
const PATIENCE = 2;
const SILENT = "This server does not respond.";

/** @param {AbortSignal} signal */
export function startServers(signal) {
  whileVisible(watch, signal);
  store.subscribe(() => store.online && drawBanner(false, null), signal);
}

/** @param {AbortSignal} signal */
async function watch(signal) {
  let [troubled, mayMove] = [0, true];
  while (!signal.aborted) {
    const [askedAt, pause] = [now(), sleep(POLL_MS)];
    const view = await leaderOf(location.origin);
    if (signal.aborted) return;
    const isWell = view ? store.online : store.online && store.currentAtSeconds > askedAt;
    troubled = isWell ? 0 : troubled + 1;
    mayMove ||= isWell;
    if (view) drawLeader(view);
    if (troubled >= PATIENCE && !view) store.setOnline(false);
    drawBanner(troubled >= PATIENCE || (!isWell && view?.leader === ""), view);
    if (troubled >= PATIENCE && mayMove && !view?.leader) mayMove = !(await move(view));
    await pause;
  }
}

/** Null if the server does not respond. @param {string} origin @returns {Promise<LeaderView | null>} */
async function leaderOf(origin, timeoutMs = TIMEOUT_MS) {
  const key = origin === location.origin && load("key");
  try {
    const response = await fetch(`${origin}/v1/leader`, {
      cache: "no-store",
      credentials: "include",
      headers: key ? { Authorization: `Bearer ${encodeURIComponent(key)}` } : {},
      signal: AbortSignal.timeout(timeoutMs),
    });
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}

function otherServers() {
  return store.session.servers.filter((origin) => origin !== location.origin);
}

/**
 * Open this screen on another server, and return whether one was found. The user may still cancel, to keep a draft.
 * While this server responds, only one that knows a leader is better.
 * @param {LeaderView | null} last This server's response to the latest poll.
 */
async function move(last) {
  if (!store.session.servers.includes(location.origin)) return false;
  const asked = otherServers().map(async (origin) => ({ origin, view: await leaderOf(origin) }));
  const answers = await Promise.all(asked);
  const best = answers.find(({ view }) => view?.leader) ?? answers.find(({ view }) => view);
  if (!best) return false;
  const own = (await leaderOf(location.origin, POLL_MS)) ?? last;
  const isBack = store.online || (own && (own.leader || !best.view?.leader));
  // An open dialog may show the outcome of a change.
  if (isBack || document.querySelector("dialog[open]")) return false;
  location.replace(`${best.origin}/${location.hash}`);
  return true;
}

/** @param {LeaderView} view */
function drawLeader({ server, role, leader, term, store: place }) {
  const lead = role === "leader" ? "skep leader" : leader ? `follows ${leader}` : "no leader";
  const parts = [h("b", null, server), h("span", { class: "wide-label" }, ` · ${lead}`)];
  patch(byId("server"), h("span", { title: `Term ${term}, store ${place}` }, parts));
  byId("server").hidden = false;
}

/** @param {boolean} isShown @param {LeaderView | null} view Null if this server does not respond. */
function drawBanner(isShown, view) {
  const banner = byId("banner");
  const title = view ? (view.leader ? `Waiting for the leader, ${view.leader}.` : "No server leads.") : SILENT;
  if (isShown && banner.hidden) announce(title);
  banner.hidden = !isShown;
  if (!view && isShown) byId("server").hidden = true;
  if (!isShown) return;
  const links = otherServers().map((origin) => [" ", h("a", { href: `${origin}/${location.hash}` }, origin.slice(8))]);
  const text = h(
    "p",
    null,
    h("b", null, title),
    [" This data is ", since(store.currentAtSeconds, " old"), "."],
    view?.leader === "" && " Containers keep running, but nothing is repaired or changed.",
    links.length > 0 && [" Other servers:", links],
  );
  const errors = [
    view?.storeError && h("p", null, `Store: ${view.storeError}`),
    view?.leaderError && h("p", null, `This server cannot reach the leader at ${view.address}: ${view.leaderError}`),
  ];
  patch(banner, icon("needs-you"), h("div", null, text, errors));
}
