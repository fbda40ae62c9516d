// The current resources of machines and services. skep cannot measure the use of every machine.

import { h } from "../../core/dom.js";
import { counted } from "../../core/format.js";
import {
  atLeast,
  diskOf,
  isMeasured,
  mayRun,
  RESOURCES,
  serviceLevel,
  shareOf,
  useScope,
} from "../../core/resources.js";
import { store } from "../../core/store.js";
import { since } from "../../core/time.js";
import { section } from "./lists.js";

/** @import { ResourceKind } from "../../core/resources.js" */
/** @import { NodeSummary, ServiceSummary } from "../../core/schema.js" */

/**
 * The section with the sums over the machines that are up, or null if none reports its capacity.
 * @param {readonly NodeSummary[]} nodes
 */
export function resourceSection(nodes) {
  const meters = RESOURCES.flatMap((resource) => [meter(resource, "Reserved", nodes), meter(resource, "Used", nodes)]);
  if (!meters.some(Boolean)) return null;
  const measured = nodes.filter(isMeasured);
  const scope = measured.length < nodes.length ? ` on ${measured.length} of ${counted(nodes.length, "machine")}` : "";
  const note = measured.length ? `Use is the sum over all containers${scope}.` : "Use has not been measured.";
  const disk = nodes.length === 1 && diskOf(nodes[0]);
  const age = disk && [" The disk was measured ", since(disk.measuredSeconds, " ago"), "."];
  return section(
    "Resources",
    null,
    meters,
    disk && bar("Disk used", disk),
    h("p", { key: "note", class: "dim" }, note, age),
  );
}

/** The section with a service's use and limits, or null if it has no replicas. @param {ServiceSummary} service */
export function useSection(service) {
  if (!mayRun(service)) return null;
  const use = store.uses.get(service.id);
  const bars = RESOURCES.map((resource) => {
    const level = serviceLevel(service, resource);
    const text = service[`${resource.field}Limit`] ? level.text : `${level.text}, no limit`;
    return bar(resource.label, { ...level, text }, use && atLeast(use));
  });
  const totals =
    use && use.replicas > 1 && RESOURCES.map(({ field, format }) => atLeast(use) + format(use[`${field}Total`]));
  const note = [useScope(use), totals && ` Together they use ${totals.join(" and ")}.`];
  return section("Resources", null, bars, h("p", { key: "note", class: "dim" }, note));
}

/**
 * A machine's use in percent, for a table.
 * @param {NodeSummary | undefined} node
 * @param {ResourceKind} resource
 */
export function usedPercent(node, resource) {
  const share = node && shareOf([node], resource, "Used");
  return share && h("span", { class: share.isHigh ? "high" : "" }, `${share.percent}%`);
}

/**
 * @param {ResourceKind} resource
 * @param {"Reserved" | "Used"} part
 * @param {readonly NodeSummary[]} nodes
 */
function meter(resource, part, nodes) {
  const share = shareOf(nodes, resource, part);
  return share && bar(`${resource.label} ${part.toLowerCase()}`, share);
}

/** @param {string} label @param {{text: string, percent?: number, isHigh?: boolean}} level */
function bar(label, { text, percent, isHigh }, sign = "") {
  const hasBar = percent !== undefined;
  return h(
    "p",
    { key: label, class: isHigh ? "resource high" : "resource", style: hasBar ? `--filled: ${percent}%` : null },
    h("span", null, `${label} `),
    h("span", { class: "dim" }, `${text} `),
    hasBar && h("b", { class: "num" }, `${sign}${percent}%`),
  );
}
