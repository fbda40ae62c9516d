// The CPU, memory and disk of nodes, and the CPU and memory of services beside their limits.

import { h } from "./dom.js";
import { bytes, counted, amount as rounded, sum } from "./format.js";
import { store } from "./store.js";

/** @import { NodeSummary, ServiceSummary, ServiceUse } from './schema.js' */
/** @typedef {{label: string, field: "cpus" | "memory", format: (amount: number) => string}} ResourceKind */
/** @typedef {{percent: number, isHigh: boolean, text: string}} Level */
/** @typedef {Level & {amount: number, total: number}} Share */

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
  return share(amount, total, format);
}

/** @param {number} amount @param {number} total @param {ResourceKind["format"]} format @returns {Share} */
function share(amount, total, format) {
  const percent = Math.round((100 * amount) / total);
  const [number, unit] = format(amount).split(" ");
  const sharesUnit = !amount || format(total).includes(` ${unit}`);
  const text = `${sharesUnit ? number : format(amount)} of ${format(total)}`;
  return { amount, total, percent, isHigh: percent >= HIGH_PERCENT, text };
}

/** The node's fullest disk, or null if that is unknown. @param {NodeSummary} node */
export function diskOf(node) {
  if (!node.disk || store.isStale(node)) return null;
  const { percent, ofInodes, freeBytes, measuredSeconds } = node.disk;
  const text = ofInodes ? "counted in inodes" : `${bytes(freeBytes)} free`;
  return { percent, isHigh: percent >= HIGH_PERCENT, text, measuredSeconds };
}

/** The sign before a figure that leaves out a replica. @param {ServiceUse} use */
export function atLeast({ measured, replicas }) {
  return measured < replicas ? "≥ " : "";
}

/** Says which replicas a service's figures stand for. @param {ServiceUse | undefined} use */
export function useScope(use) {
  if (!use) return "Use has not been measured.";
  if (atLeast(use)) return `The busiest replica, with only ${use.measured} of ${use.replicas} measured.`;
  return use.replicas > 1 ? `The busiest of ${use.replicas} replicas.` : "";
}

/**
 * `200 of 512 MiB`. A limit applies to each replica, so the busiest one stands beside it.
 * @param {ServiceSummary} service
 * @param {ResourceKind} resource
 * @returns {{text: string, percent?: number, isHigh?: boolean}} Without a limit or a measurement, only the text.
 */
export function serviceLevel(service, { field, format }) {
  const [use, limit] = [store.uses.get(service.id), service[`${field}Limit`]];
  if (!use) return { text: limit ? `? of ${format(limit)}` : "?" };
  const most = use[`${field}Max`];
  const level = limit ? share(most, limit, format) : { text: format(most) };
  return { ...level, text: atLeast(use) + level.text };
}

/** The same for a table. A service without replicas has none. @param {ServiceSummary} service @param {ResourceKind} resource */
export function useCell(service, resource) {
  if (!mayRun(service)) return null;
  const { text, isHigh } = serviceLevel(service, resource);
  const title = [`${text}.`, useScope(store.uses.get(service.id))].join(" ");
  return h("span", { class: isHigh ? "high" : "dim", title }, text.replace(/ cores?/g, ""));
}

/** @param {ServiceSummary} service */
export function mayRun({ id }) {
  return store.replicasByService.get(id).some(({ state }) => !["completed", "waiting"].includes(state));
}
