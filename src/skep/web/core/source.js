// The git source: its problems, the commit of each stack, and the words for its states.

import { h } from "./dom.js";
import { href } from "./router.js";
import { byUrgency, store } from "./store.js";

/** @import { SyncState } from "./schema.js" */

/** The words for each state, and who acts next. @type {Record<SyncState, [string, string]>} */
const STATES = {
  pending: ["pending", "under-way"],
  waiting: ["waiting", "under-way"],
  deploying: ["deploying", "under-way"],
  synced: ["synced", ""],
  failed: ["failed", "needs-you"],
  "by-hand": ["changed by hand", "on-purpose"],
  removing: ["being removed", "under-way"],
  orphaned: ["not in the branch", "on-purpose"],
  held: ["removal blocked", "needs-you"],
};

/** Most urgent first. */
export function sourceProblems() {
  return [...store.problems.values()].filter(({ kind }) => kind === "source").sort(byUrgency);
}

/** Whether a source has deployed a stack, or has a problem. */
export function hasSource() {
  return [...store.stacks.values()].some(({ commit }) => commit) || sourceProblems().length > 0;
}

/** @param {string | undefined} id */
export function commitCode(id) {
  return id && h("code", { title: `Commit ${id}` }, id.slice(0, 8));
}

/** The commit of a stack's present contents, if any commit has had them. @param {string} stack */
export function commitLink(stack) {
  const code = commitCode(store.stacks.get(stack)?.commit);
  return code && h("a", { class: "dim", href: href("source", "") }, "commit ", code);
}

/** @param {{state: SyncState}} stack */
export function syncBadge({ state }) {
  const [words, attention] = STATES[state];
  return h("span", { class: `badge ${attention}` }, words);
}
