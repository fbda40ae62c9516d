// The console's tab for a terminal. The emulator is loaded with the first shell.

import { h, patch } from "../../core/dom.js";
import { ReplicaChoice } from "../replica-choice.js";

/** @import { Subject } from '../replica-choice.js' */
/** @import { ShellSession } from './session.js' */

export class TerminalTab {
  #choice;
  #signal;
  /** @type {ShellSession | undefined} */
  #session;

  #open = h("button", {
    type: "button",
    onclick: () => this.#connect(),
    // An Enter that is still held from a link opens nothing.
    onkeydown: (event) => event.repeat && event.key === "Enter" && event.preventDefault(),
  });
  #disconnect = h("button", { type: "button", onclick: () => this.#end() }, "Disconnect");
  #status = h("p", { role: "status", tabindex: -1, onkeydown: (event) => event.stopPropagation() });
  #slot = h(
    "div",
    null,
    h("div", { class: "console-box terminal-idle" }, "Each session is recorded in the events, without its commands."),
  );
  #footer = h("div", { class: "terminal-footer" }, hint(), this.#disconnect);

  /** @param {Subject} subject @param {(replica: string) => void} onChoice @param {AbortSignal} signal */
  constructor(subject, onChoice, signal) {
    /** @param {boolean} isByUser */
    const onChange = (isByUser) => {
      if (isByUser) onChoice(this.replica);
      this.#drawControls();
    };
    this.#signal = signal;
    this.#choice = new ReplicaChoice(subject, "shell", onChange, signal);
    const tools = h("div", { class: "console-tools" }, this.#choice.element, this.#open, this.#status);
    this.element = h("div", null, tools, this.#slot, this.#footer);
    signal.addEventListener("abort", () => this.#end());
  }

  get replica() {
    return this.#choice.value;
  }

  /** The session that has not ended. */
  get #live() {
    return this.#session?.hasEnded ? undefined : this.#session;
  }

  /** Never ends a session, which may have unsaved work. @param {{replica?: string, connect?: boolean}} target */
  show({ replica, connect }) {
    if (replica) this.#choice.choose(replica);
    else if (!this.#session && replica === "") this.#choice.choose("");
    this.#drawControls();
    if (connect && !this.#live) this.#connect();
  }

  focus() {
    if (this.#open.hidden) this.#live?.focus();
    else this.#open.focus({ preventScroll: true });
  }

  #drawControls() {
    const live = this.#live;
    this.#open.textContent = live ? "Switch to this replica" : this.#session ? "Open a new shell" : "Open a shell";
    this.#open.hidden = live?.replica === this.replica;
    this.#open.disabled = !this.replica;
    this.#footer.hidden = !live;
  }

  async #connect() {
    const [replica, previous] = [this.replica, this.#session];
    const module = await import("./session.js").catch(reportError);
    if (!module) return patch(this.#status, "Cannot load the terminal: check that the server is running, then reload.");
    if (this.#signal.aborted || this.#session !== previous) return;
    this.#end();
    this.#session = new module.ShellSession(replica, {
      onStart: (name, node) => patch(this.#status, h("span", { class: "dim" }, `Connected to ${name} on ${node}`)),
      onEnd: (outcome) => this.#onEnd(outcome),
      onLeave: () => this.#disconnect.focus(),
    });
    patch(this.#status, h("span", { class: "dim" }, `Connecting to ${replica}…`));
    this.#slot.replaceChildren(this.#session.element);
    this.#drawControls();
    this.element.scrollIntoView({ block: "nearest" });
    this.#session.focus();
  }

  #end() {
    this.#live?.end(`Disconnected from ${this.#live.replica}.`);
  }

  /** The status takes the focus: keys that were meant for the shell must trigger nothing. @param {string} outcome */
  #onEnd(outcome) {
    const hadFocus = [this.#slot, this.#footer].some((part) => part.contains(document.activeElement));
    patch(this.#status, outcome);
    this.#drawControls();
    if (hadFocus) this.#status.focus();
  }
}

function hint() {
  /** @param {string} keys @param {string} effect */
  const item = (keys, effect) => h("span", null, h("kbd", null, keys), ` ${effect} `);
  return h(
    "p",
    { id: "terminal-hint", class: "dim" },
    item("Shift+Esc", "leaves the terminal"),
    h("span", { class: "wide-only" }, item("Ctrl+Shift+C", "copies"), item("Ctrl+Shift+V", "pastes")),
  );
}
