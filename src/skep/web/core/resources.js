// The CPU and memory of nodes: how much is reserved, and how much is used.

import { bytes, counted, amount as rounded, sum } from "./format.js";
import { store } from "./store.js";

/** @import { NodeSummary } from './schema.js' */
/** @typedef {{label: string, field: "cpus" | "memory", format: (amount: number) => string}} ResourceKind */
/** @typedef {{amount: number, total: number, percent: number, isHigh: boolean, text: string}} Share */

const HIGH_PERCENT = 85;

/** @type {ResourceKind[]} */
export const RESOURCES = [
  { label: "CPU", field: "cpus", format: (cores) => counted(Number(rounded(cores)), "core") },
  { label: "Memory", field: "memory", format: bytes },
];

/** Whether the node is up and reports its capacity. @param {NodeSummary} node */
function hasCapacity(node) {
  return node.cpus > 0 && node.state !== "down" && node.state !== "lost";
}

/** @param {NodeSummary} node */
export function isMeasured(node) {
  return hasCapacity(node) && node.cpusUsed !== null && !store.isStale(node);
}

/**
 * The sum over the nodes that report it, or null if none does.
 * @param {readonly NodeSummary[]} nodes
 * @param {ResourceKind} resource
 * @param {"Reserved" | "Used"} part
 * @returns {Share | null}
 */
export function shareOf(nodes, { field, format }, part) {
  const known = nodes.filter(part === "Used" ? isMeasured : hasCapacity);
  const total = sum(known, (node) => node[field]);
  if (!total) return null;
  const amount = sum(known, (node) => node[`${field}${part}`] ?? 0);
  const percent = Math.round((100 * amount) / total);
  const [number, unit] = format(amount).split(" ");
  const sharesUnit = !amount || format(total).includes(` ${unit}`);
  const text = `${sharesUnit ? number : format(amount)} of ${format(total)}`;
  return { amount, total, percent, isHigh: percent >= HIGH_PERCENT, text };
}
