// Converts the server's plans of objects, stacks and drains to one form for display.

import { counted } from "../core/format.js";

/** @import { DrainEffectView, EffectView, FieldView, NodeChangeView, PlanView } from "../core/schema.js" */
/** @import { ServicePlanView, StackPlanView } from "../core/schema.js" */
/** @typedef {{name: string, change: string, fields: FieldView[], effects: string[]}} PlanItem */
/** @typedef {{items: PlanItem[], cautions: string[], notes: string[], totals: Map<string, number>}} Plan */

/** @type {Record<string, string>} */
const TOTALS = { create: "to create", replace: "to replace", remove: "to remove" };
const NAMES_MAX = 10;

/** @returns {Plan} */
const emptyPlan = () => ({ items: [], cautions: [], notes: [], totals: new Map() });

/**
 * @param {Plan} plan
 * @param {string} label
 * @param {number} count
 */
function addTotal(plan, label, count) {
  plan.totals.set(label, (plan.totals.get(label) ?? 0) + count);
}

/** @param {PlanView[]} views */
export function objectPlan(views) {
  const plan = emptyPlan();
  for (const view of views) {
    if (view.stack) addStack(plan, view, view.stack);
    else addObject(plan, view);
    plan.notes.push(...view.notes.map((note) => (views.length > 1 ? `For ${view.key}: ${note}` : note)));
  }
  return plan;
}

/**
 * @param {Plan} plan
 * @param {PlanView} view
 */
function addObject(plan, view) {
  const effects = view.effects.map(describeEffect);
  if (!view.fields.length && view.effects.every(({ effect }) => effect === "keep")) {
    effects.unshift(...abbreviated(view.actions.map((action) => action.text)));
  }
  plan.items.push({ name: view.key, change: view.change, fields: view.fields, effects });
  for (const { effect, count, disks } of view.effects) {
    for (const [name, label] of Object.entries(TOTALS)) addTotal(plan, label, name === effect ? count : 0);
    if (disks) plan.cautions.push(`This deletes the disks of ${counted(count, "machine")} of ${view.key}`);
  }
}

/** @param {string[]} texts */
function abbreviated(texts) {
  return texts.length > NAMES_MAX ? [...texts.slice(0, NAMES_MAX), `and ${texts.length - NAMES_MAX} more`] : texts;
}

/** @param {EffectView} view */
function describeEffect({ effect, what, count, members }) {
  const subject = counted(count, what === "container" ? "replica" : what);
  if (effect === "keep") return `${subject} left unchanged`;
  if (effect === "move") return `${subject} to replace where the node no longer fits`;
  if (effect === "resolve") return `${subject} to replace if the tag points to a new image`;
  return `${subject} to ${effect}${members.length ? `: ${abbreviated(members).join(", ")}` : ""}`;
}

/**
 * @param {Plan} plan
 * @param {PlanView} view
 * @param {StackPlanView} stack
 */
function addStack(plan, view, stack) {
  const services = stack.services.filter((one) => one.change !== "unchanged" || one.note || one.restarts);
  if (view.fields.length || !services.length || view.change === "removed") {
    plan.items.push({ name: view.key, change: view.change, fields: view.fields, effects: [] });
  }
  for (const service of services) plan.items.push({ ...service, effects: [serviceEffect(service), service.note] });
  for (const { kind, name, change, fields, note } of stack.objects) {
    if (change !== "unchanged") plan.items.push({ name: `${kind} ${name}`, change, fields, effects: [note] });
  }
  const unchanged = stack.services.length - services.length;
  if (unchanged) plan.notes.push(`${counted(unchanged, "service")} left unchanged`);
  plan.notes.push(...stack.notes);
  addTotal(plan, TOTALS.create, stack.totals.created);
  addTotal(plan, "to restart", stack.totals.restarted);
  addTotal(plan, TOTALS.remove, stack.totals.removed);
}

/** @param {ServicePlanView} service */
function serviceEffect({ change, restarts, replicas }) {
  if (restarts) return `Restarts ${restarts} of ${counted(replicas, "replica")}`;
  if (change === "orphaned") return "Not in the file. It keeps running until it is pruned";
  if (change === "removed") return `Stops ${counted(replicas, "replica")}`;
  return change === "configured" || change === "adopted" ? "No restart" : "";
}

/** @param {NodeChangeView} change */
export function drainPlan({ node, effects }) {
  const plan = emptyPlan();
  for (const one of effects) {
    plan.items.push({ name: one.service, change: one.effect, fields: [], effects: [drainEffect(one)] });
    if (one.needsForce) plan.cautions.push(`Unsafe for ${one.service}: ${one.detail}`);
    if (one.volumes.length) plan.cautions.push(`Data of ${one.service} stays on the node: ${one.volumes.join(", ")}`);
    addTotal(plan, `to ${one.effect}`, one.replicas);
  }
  if (!effects.length) plan.notes.push(`No replicas run on ${node.name}`);
  plan.notes.push("The node takes no replicas until you activate it");
  return plan;
}

/** @param {DrainEffectView} effect */
function drainEffect({ replicas, running, detail, needsForce }) {
  return `${replicas} of ${counted(running, "replica")}${needsForce ? "" : `: ${detail}`}`;
}

/** @param {NodeChangeView} change */
export function activationPlan({ node }) {
  const plan = emptyPlan();
  const field = {
    field: "Availability",
    change: "changed",
    old: node.availability,
    new: "active",
    secret: false,
    fileKey: "",
  };
  const effects = [node.drainedBy && `Drained by ${node.drainedBy}${node.why && `: ${node.why}`}`];
  if (node.availability === "active") return { ...plan, notes: ["The node is already active"] };
  plan.items.push({ name: node.name, change: "configured", fields: [field], effects });
  if (node.availability === "draining") plan.notes.push("This cancels the drain");
  if (node.state !== "ready") plan.cautions.push(`The node takes no replicas while its state is ${node.state}`);
  plan.notes.push(
    "Global services start on the node again. Other replicas stay where they are until their next rollout",
  );
  return plan;
}
