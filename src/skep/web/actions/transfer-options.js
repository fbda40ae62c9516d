// The rarer options of a backup, restore, drill or move. Each label has its flag, because the server's advice names that.

import { h } from "../core/dom.js";
import { sortedBy } from "../core/format.js";
import { nodeStatus } from "../core/parts.js";

/** @import { NodeSummary } from "../core/schema.js" */
/** @import { Field } from "./dialog.js" */

const SWITCHES = {
  noSave: "Do not save the present data first, so there is no undo (--no-save)",
  ignoreSpace: "Go ahead even if the data may not fit (--ignore-space)",
  anyVersion: "Restore a database's files even if its image may not read them (--any-version)",
};

/** @type {Record<"backup" | "restore" | "drill" | "move", (keyof typeof SWITCHES)[]>} */
const SWITCHES_OF_KIND = {
  backup: [],
  restore: ["noSave", "ignoreSpace", "anyVersion"],
  drill: ["ignoreSpace"],
  move: ["ignoreSpace"],
};

/** The checkboxes of a kind of transfer, and their part of its request. @param {keyof typeof SWITCHES_OF_KIND} kind */
export function switchesOf(kind) {
  const boxes = SWITCHES_OF_KIND[kind].map((name) => ({ name, input: h("input", { type: "checkbox" }) }));
  /** @type {Field[]} */
  const fields = boxes.map(({ name, input }) => ({ input, label: SWITCHES[name], class: "plan-option" }));
  return { fields, values: () => Object.fromEntries(boxes.map(({ name, input }) => [name, input.checked])) };
}

/** @param {NodeSummary[]} nodes @param {string} usual The text for no choice. */
export function nodeChoice(nodes, usual) {
  const options = sortedBy(nodes, (node) => node.name).map((node) =>
    h("option", { value: node.nodeId }, node.name, nodeStatus(node) && ` (${nodeStatus(node)})`),
  );
  return h("select", null, h("option", { value: "" }, usual), options);
}
