// The volumes of a service or stack, with their nodes.

import { h } from "../../core/dom.js";
import { link } from "../../core/parts.js";
import { store } from "../../core/store.js";
import { section } from "./lists.js";

/** @import { VolumeView } from "../../core/schema.js" */
/** @import { Pager } from "./lists.js" */

/** The words for each state, and who acts next. @type {Record<VolumeView["state"], [string, string]>} */
const STATES = {
  pinned: ["pinned", ""],
  "not-pinned": ["not pinned", "under-way"],
  unavailable: ["unavailable", "needs-you"],
  lost: ["lost", "needs-you"],
  "left-behind": ["left behind", "needs-you"],
  split: ["on several nodes", "under-way"],
  remote: ["remote", ""],
  unknown: ["unknown", "under-way"],
};

/**
 * The section with the volumes, or null if there are none.
 * @param {readonly VolumeView[] | undefined} volumes
 * @param {Pager} pager
 */
export function volumeList(volumes, pager) {
  if (!volumes?.length) return null;
  const { items, controls } = pager.split(volumes);
  return section("Volumes", controls, h("ul", { class: "volume-list" }, items.map(row)));
}

/** @param {VolumeView} volume */
function row({ name, node, nodeId, state }) {
  const known = nodeId && [...store.nodes.values()].find((one) => one.nodeId === nodeId);
  const place = node && state !== "remote" && [" on ", known ? link("node", known.id) : node];
  const [word, attention] = STATES[state];
  return h(
    "li",
    { key: name },
    h("span", { class: "volume-place" }, h("code", null, name), place),
    h("span", { class: `badge ${attention}` }, word),
  );
}
