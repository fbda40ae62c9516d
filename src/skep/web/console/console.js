// The console of a service, a stack, a group or a machine: a tab for logs, and one for a terminal.

import { h, loadStyles } from "../core/dom.js";
import { currentPath } from "../core/router.js";
import { store } from "../core/store.js";
import { LogsTab } from "./logs/tab.js";
import { TerminalTab } from "./terminal/tab.js";

/** @import { Subject } from './replica-choice.js' */
/** @typedef {"logs" | "shell"} TabName */
/**
 * @typedef {object} ConsoleTarget
 * @property {TabName} [tab]
 * @property {string} [replica]
 * @property {boolean} [connect] Open the shell at once. Only for a click: another site can set the address.
 */

const LABELS = { logs: "Logs", shell: "Terminal" };

/** @type {WeakMap<HTMLElement, ConsolePanel>} */
const panels = new WeakMap();

await loadStyles("console");

/** @param {Subject & ConsoleTarget} target With a tab, the console scrolls into view. @param {AbortSignal} signal */
export function consolePanel({ kind, name, tab, replica }, signal) {
  const panel = new ConsolePanel({ kind, name }, signal);
  panels.set(panel.element, panel);
  panel.show({ tab, replica });
  if (tab) requestAnimationFrame(() => panel.reveal());
  return panel.element;
}

/** @param {HTMLElement} element The result of `consolePanel`. @param {ConsoleTarget} target */
export function showInConsole(element, target) {
  panels.get(element)?.show({ ...target, replica: target.replica ?? "" });
  panels.get(element)?.reveal();
}

class ConsolePanel {
  /** @type {Map<TabName, {button: HTMLElement, content: LogsTab | TerminalTab}>} */
  #tabs = new Map();
  /** @type {TabName} */
  #current = "logs";
  #tabList = h("div", { role: "tablist", "aria-label": "Console", onkeydown: (event) => this.#onKey(event) });
  element = h("section", { class: "console", "aria-label": "Console" }, this.#tabList);

  /** @param {Subject} subject @param {AbortSignal} signal */
  constructor(subject, signal) {
    const onChoice = () => this.#updateAddress();
    this.#add("logs", new LogsTab(subject, onChoice, signal));
    if (store.session.role === "admin") this.#add("shell", new TerminalTab(subject, onChoice, signal));
  }

  /** A viewer who asks for a shell gets the logs. @param {ConsoleTarget} target */
  show({ tab = "logs", ...target }) {
    this.#current = this.#tabs.has(tab) ? tab : "logs";
    for (const [name, { button, content }] of this.#tabs) {
      const isCurrent = name === this.#current;
      button.setAttribute("aria-selected", String(isCurrent));
      button.tabIndex = isCurrent ? 0 : -1;
      content.element.hidden = !isCurrent;
      if (isCurrent) content.show(target);
      else if (content instanceof LogsTab) content.hide();
    }
  }

  reveal() {
    this.element.scrollIntoView({ block: "nearest" });
    this.#tabs.get(this.#current)?.content.focus();
  }

  /** @param {TabName} name @param {LogsTab | TerminalTab} content */
  #add(name, content) {
    const id = `console-${name}`;
    const props = { type: "button", role: "tab", id: `${id}-tab`, "aria-controls": id };
    const button = h("button", { ...props, onclick: () => this.#switchTo(name) }, LABELS[name]);
    Object.assign(content.element, { id, role: "tabpanel" });
    content.element.setAttribute("aria-labelledby", button.id);
    this.#tabs.set(name, { button, content });
    this.#tabList.append(button);
    this.element.append(content.element);
  }

  /** @param {TabName} tab */
  #switchTo(tab) {
    this.show({ tab });
    this.#updateAddress();
    this.#tabs.get(this.#current)?.button.focus();
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    if (event.altKey || event.metaKey || !["ArrowLeft", "ArrowRight"].includes(event.key)) return;
    event.preventDefault();
    this.#switchTo(this.#current === "logs" ? "shell" : "logs");
  }

  #updateAddress() {
    const replica = this.#tabs.get(this.#current)?.content.replica ?? "";
    history.replaceState(null, "", `${currentPath()}?${new URLSearchParams({ [this.#current]: replica })}`);
  }
}
