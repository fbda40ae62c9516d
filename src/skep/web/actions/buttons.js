// The buttons of services, stacks, groups and machines. Each opens a plan, and none acts by itself.

import { ApiError, get } from "../core/api.js";
import { h, keep, patch } from "../core/dom.js";
import { nameInStack } from "../core/parts.js";
import { href } from "../core/router.js";
import { store } from "../core/store.js";
import { latestOnly } from "./latest-only.js";
import { mayChange, pathOf, targetOf } from "./target.js";

/** @import { ProblemView } from "../core/schema.js" */
/** @import { Target } from "./target.js" */
/** @typedef {keyof typeof LABELS} Action */

const LABELS = {
  start: "Start…",
  resume: "Resume…",
  rollback: "Roll back…",
  retry: "Retry…",
  run: "Run now…",
  restart: "Restart…",
  stop: "Stop…",
  scale: "Scale…",
  change: "Change…",
  command: "Run a command…",
  cancel: "Cancel the run…",
  pause: "Pause…",
  activate: "Activate…",
  drain: "Drain…",
  remove: "Remove…",
};
/** @type {Partial<Record<Action, Action>>} A button that turns into its opposite keeps the focus. */
const OPPOSITES = { start: "stop", resume: "pause", activate: "drain" };
/** @type {Partial<Record<Action, string>>} The words before the name in a title, unless they are the label. */
const TITLES = { run: "Run", command: "Run a command in a copy of", cancel: "Cancel a run of" };
const ACTIONS = /** @type {Action[]} */ (Object.keys(LABELS));

/** @type {Record<string, Action>} The server's commands whose buttons have another name. */
const ACTION_OF_COMMAND = { apply: "change", delete: "remove" };

/**
 * One button, or null for a viewer and while the server is unreachable.
 * @param {Action} action
 * @param {Target} subject
 * @param {{to?: number, run?: string, label?: string, class?: string, key?: string}} [options] `to` is the generation to
 * roll back to, and `run` the run to cancel.
 * @returns {HTMLElement | null}
 */
export function actionButton(action, subject, options = {}) {
  if (!mayChange()) return null;
  const target = targetOf(subject);
  const label = options.label ?? LABELS[action];
  if (action === "change") {
    return h("a", { key: action, class: `button ${options.class ?? ""}`, href: changeAddress(target) }, label);
  }
  const open = async () => (await import("./dialog.js")).openDialog(action, target, titleOf(action, target), options);
  return dialogButton(label, open, { key: options.key ?? action, class: options.class });
}

/** @param {string} label @param {() => unknown} open @param {import("../core/dom.js").Props} props */
export function dialogButton(label, open, props) {
  return h(
    "button",
    { type: "button", "aria-haspopup": "dialog", ...props, onclick: open, onkeydown: ignoreHeldEnter },
    label,
  );
}

/** A service of a stack is changed through its stack. @param {Target} target */
function changeAddress({ kind, name }) {
  const service = kind === "workload" ? store.services.get(name) : undefined;
  if (service?.stack) return href("change", service.stack, { service: nameInStack(service) });
  return kind === "stack" ? href("change", name) : href("apply", `${kind}/${name}`);
}

/** The Enter that has confirmed a plan must not open the next one. @param {KeyboardEvent} event */
function ignoreHeldEnter(event) {
  if (event.repeat && event.key === "Enter") event.preventDefault();
}

/**
 * The button for the command that the server recommends, if it has one.
 * @param {ProblemView} problem
 */
export function problemButton(problem) {
  const remedy = remedyOf(problem);
  return remedy && actionButton(remedy.action, remedy.target);
}

/**
 * The recommended command as a button that names its target. Null if it is among the screen's own buttons.
 * @param {ProblemView} problem
 * @param {Target} shown
 */
export function otherTargetButton(problem, shown) {
  const remedy = remedyOf(problem);
  if (!remedy || isSame(remedy.target, shown)) return null;
  const label = `${titleOf(remedy.action, remedy.target)}…`;
  return actionButton(remedy.action, remedy.target, { label, class: problem === mainProblem(shown) ? "primary" : "" });
}

/** The problem whose remedy is the screen's only primary button. @param {Target} shown */
function mainProblem({ kind, name }) {
  return store.problemsOf(kind, name).find((problem) => {
    const remedy = remedyOf(problem);
    return remedy && (problem.attention === "needs-you" || isSame(remedy.target, { kind, name }));
  });
}

/** `Roll back web`. @param {Action} action @param {Target} target */
function titleOf(action, { kind, name }) {
  const verb = TITLES[action] ?? LABELS[action].replace("…", "");
  return `${verb} ${(kind === "node" && store.nodes.get(name)?.name) || name}`;
}

/** @param {Target | undefined} one @param {Target} other */
function isSame(one, other) {
  return one?.kind === other.kind && one.name === other.name;
}

/**
 * @param {ProblemView} problem
 * @returns {{action: Action, target: Target} | null}
 */
function remedyOf({ remedy }) {
  const action = ACTIONS.find((known) => known === remedy?.action);
  return remedy && action ? { action, target: { kind: remedy.kind, name: remedy.subject } } : null;
}

/**
 * All buttons that apply to the subject. They update themselves until the signal aborts.
 * @param {Target} subject
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
export function actionButtons(subject, signal) {
  const target = targetOf(subject);
  const element = h("div", { class: "buttons" });
  /** @type {string[]} */
  let commands = [];
  const draw = () => patch(element, buttons(target, target.kind === "node" ? nodeCommands(target.name) : commands));
  const reload = latestOnly(
    async () => /** @type {string[]} */ (await get(`${pathOf(target)}/commands`, signal)),
    (result) => {
      if (!(result instanceof ApiError)) commands = result;
      else if (result.status === 404) commands = [];
      draw();
    },
    signal,
  );
  /** @param {boolean} hasChanged */
  const update = (hasChanged) => {
    if (hasChanged && target.kind !== "node" && mayChange()) reload();
    draw();
  };
  /** A stack can be started or stopped as long as one of its services can. @param {string} key */
  const isOwn = (key) =>
    key === `${target.kind}/${target.name}` || (target.kind === "stack" && key.startsWith(`workload/${target.name}_`));
  store.subscribe((change) => {
    const keys = [...change.events.map(({ key }) => key), ...change.problems];
    update(change.all || keys.some(isOwn));
  }, signal);
  update(true);
  return keep(element);
}

/** A drain leaves its node active until the data has moved. @param {string} id */
function isMovingData(id) {
  return store.problemsOf("node", id).some(({ reason }) => reason === "NodeMovingData");
}

/** @param {string} id */
function nodeCommands(id) {
  const node = store.nodes.get(id);
  if (!node?.nodeId || node.state === "leaving" || node.state === "lost" || store.isStale(node)) return [];
  if (isMovingData(id)) return ["activate"];
  return { active: ["drain"], pause: ["activate", "drain"], drain: ["activate"] }[node.availability] ?? [];
}

/**
 * @param {Target} target
 * @param {string[]} commands
 */
function buttons(target, commands) {
  const problems = store.problemsOf(target.kind, target.name);
  const available = new Set(commands.map((command) => ACTION_OF_COMMAND[command] ?? command));
  // `retry` applies to every workload that is not being deleted. So do these, also to a stack's service.
  if (available.has("retry") && target.kind === "workload") {
    available.add("change").add("command");
    const { schedule, desired } = store.services.get(target.name) ?? {};
    if (schedule) available.add("run");
    if (schedule && !desired) available.delete("scale");
  }
  if (
    problems.every(
      ({ attention, reason, routine }) =>
        attention === "on-purpose" || routine || ["RunFailed", "RunOverdue"].includes(reason),
    )
  )
    available.delete("retry");
  const problem = mainProblem(target);
  const remedy = problem && remedyOf(problem);
  const primary = isSame(remedy?.target, target) && remedy?.action;
  return ACTIONS.filter((action) => available.has(action)).map((action) => {
    const isQuiet = action === "pause" || action === "remove";
    const opposite = OPPOSITES[action];
    const key = opposite && !available.has(opposite) ? opposite : action;
    return actionButton(action, target, { key, class: action === primary ? "primary" : isQuiet ? "quiet" : "" });
  });
}
