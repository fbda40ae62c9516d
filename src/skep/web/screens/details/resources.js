// The CPU and memory of machines. skep keeps no history of them, and cannot measure the use of every machine.

import { h } from "../../core/dom.js";
import { counted } from "../../core/format.js";
import { isMeasured, RESOURCES, shareOf } from "../../core/resources.js";
import { section } from "./lists.js";

/** @import { ResourceKind } from "../../core/resources.js" */
/** @import { NodeSummary } from "../../core/schema.js" */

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
  return section("Resources", null, meters, h("p", { key: "note", class: "dim" }, note));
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
  if (!share) return null;
  return h(
    "p",
    {
      key: resource.field + part,
      class: share.isHigh ? "resource high" : "resource",
      style: `--filled: ${share.percent}%`,
    },
    h("span", null, `${resource.label} ${part.toLowerCase()} `),
    h("span", { class: "dim" }, `${share.text} `),
    h("b", { class: "num" }, `${share.percent}%`),
  );
}
