// The object or node that an action applies to.

import { store } from "../core/store.js";

/** @typedef {{kind: string, name: string}} Target `name` is the item's ID in the store. */

/**
 * Translates the kinds of screens to those of the API.
 * @param {Target} subject
 * @returns {Target}
 */
export function targetOf({ kind, name }) {
  return { kind: { service: "workload", machine: "node" }[kind] ?? kind, name };
}

/** @param {Target} target */
export function pathOf({ kind, name }) {
  return `/v1/${kind}s/${encodeURIComponent(name)}`;
}

export function mayChange() {
  return store.online && store.session?.role === "admin";
}
