// The CPU and memory of machines. skep keeps no history of them, and cannot measure the use of every machine.

import { h } from "../../core/dom.js";
import { amount, bytes, counted, sum } from "../../core/format.js";
import { store } from "../../core/store.js";
import { section } from "./lists.js";

/** @import { NodeSummary } from "../../core/schema.js" */

/** @typedef {{label: string, field: "cpus" | "memory", format: (value: number) => string}} ResourceKind */

const HIGH_PERCENT = 85;

/** @type {ResourceKind[]} */
export const RESOURCES = [
  { label: "CPU", field: "cpus", format: (cores) => counted(Number(amount(cores)), "core") },
  { label: "Memory", field: "memory", format: bytes },
];

/**
 * The section with the sums over the machines that are up, or null if none reports its capacity.
 * @param {readonly NodeSummary[]} nodes
 */
export function resourceSection(nodes) {
  const known = nodes.filter((node) => node.cpus > 0 && node.state !== "down" && node.state !== "lost");
  if (known.length === 0) return null;
  const measured = known.filter(isMeasured);
  const meters = RESOURCES.map((resource) => [
    meter(resource, "Reserved", known),
    measured.length > 0 && meter(resource, "Used", measured),
  ]);
  const scope = measured.length < nodes.length ? ` on ${measured.length} of ${counted(nodes.length, "machine")}` : "";
  const note = measured.length ? `Use is the sum over all containers${scope}.` : "Use has not been measured.";
  return section("Resources", null, meters, h("p", { key: "note", class: "dim" }, note));
}

/**
 * A machine's use in percent, for a table.
 * @param {NodeSummary | undefined} node
 * @param {ResourceKind} resource
 */
export function usedPercent(node, { field }) {
  if (!node?.[field] || !isMeasured(node)) return null;
  const percent = Math.round((100 * (node[`${field}Used`] ?? 0)) / node[field]);
  return h("span", { class: percent >= HIGH_PERCENT ? "high" : "" }, `${percent}%`);
}

/** @param {NodeSummary} node */
function isMeasured(node) {
  return node.cpusUsed !== null && !store.isStale(node);
}

/**
 * @param {ResourceKind} resource
 * @param {"Reserved" | "Used"} part
 * @param {NodeSummary[]} nodes
 */
function meter({ label, field, format }, part, nodes) {
  const total = sum(nodes, (node) => node[field]);
  const taken = sum(nodes, (node) => node[`${field}${part}`] ?? 0);
  const [number, unit] = format(taken).split(" ");
  const sharesUnit = !taken || format(total).includes(` ${unit}`);
  const percent = total ? Math.round((100 * taken) / total) : 0;
  return h(
    "p",
    {
      key: field + part,
      class: percent >= HIGH_PERCENT ? "resource high" : "resource",
      style: `--filled: ${percent}%`,
    },
    h("span", null, `${label} ${part.toLowerCase()} `),
    h("span", { class: "dim" }, `${sharesUnit ? number : format(taken)} of ${format(total)} `),
    h("b", { class: "num" }, `${percent}%`),
  );
}
