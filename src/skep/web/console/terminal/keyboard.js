// Takes a terminal's input: keys, input methods, the clipboard, the wheel, and the keys that phones lack.

import { h } from "../../core/dom.js";
import { keyInput, pasteInput } from "./keys.js";

/** @import { Emulator } from './emulator.js' */
/** @import { TerminalView } from './view.js' */

const EXTRA_KEYS = { Escape: "Esc", Tab: "Tab", ArrowLeft: "←", ArrowDown: "↓", ArrowUp: "↑", ArrowRight: "→" };
const MODIFIERS = new Set(["Shift", "Control", "Alt", "AltGraph", "Meta"]);
/** The `keyCode` of a key that an input method handles. */
const COMPOSING = 229;
const WHEEL_PIXELS_PER_ROW = 40;
/** On these systems, Option types characters. */
const IS_APPLE = /Mac|iPhone|iPad/.test(navigator.userAgent);

export class Keyboard {
  #view;
  #emulator;
  #send;
  #wheelPixels = 0;
  /** @type {HTMLButtonElement} */
  #ctrl = h(
    "button",
    { type: "button", "aria-pressed": false, onclick: () => this.#holdCtrl(!this.#holdsCtrl) },
    "Ctrl",
  );

  /**
   * @param {TerminalView} view
   * @param {Emulator} emulator
   * @param {{send: (input: string) => void, leave: () => void}} actions
   * @param {AbortSignal} signal
   */
  constructor(view, emulator, { send, leave }, signal) {
    this.#view = view;
    this.#emulator = emulator;
    this.#send = send;
    const { element, field } = view;
    const options = { signal, passive: false };
    element.addEventListener("keydown", (event) => this.#onKey(event, leave), options);
    element.addEventListener("paste", (event) => this.#onPaste(event), options);
    element.addEventListener("wheel", (event) => this.#onWheel(event), options);
    element.addEventListener("click", () => view.selectedText() || view.focus(), options);
    field.addEventListener("beforeinput", (event) => this.#beforeInput(event), options);
    field.addEventListener(
      "input",
      (event) => /** @type {InputEvent} */ (event).isComposing || this.#takeText(),
      options,
    );
    field.addEventListener("compositionend", () => this.#takeText(), options);
    const keys = Object.entries(EXTRA_KEYS).map(([key, label]) =>
      h(
        "button",
        { type: "button", "aria-label": /^Arrow(.*)/.exec(key)?.[1], onclick: () => this.#press(key) },
        label,
      ),
    );
    const paste = h("button", { type: "button", onclick: () => this.#pasteClipboard() }, "Paste");
    // The field keeps the focus, so that the phone's keyboard stays open.
    const onmousedown = (/** @type {Event} */ event) => event.preventDefault();
    this.extraKeys = h("div", { class: "terminal-keys", onmousedown }, this.#ctrl, keys, navigator.clipboard && paste);
  }

  get #holdsCtrl() {
    return this.#ctrl.ariaPressed === "true";
  }

  /** @param {boolean} isHeld */
  #holdCtrl(isHeld) {
    this.#ctrl.ariaPressed = String(isHeld);
    this.#view.focus();
  }

  /** @param {KeyboardEvent} event @param {() => void} leave */
  #onKey(event, leave) {
    const { key, ctrlKey, shiftKey } = event;
    event.stopPropagation();
    if (event.isComposing || event.keyCode === COMPOSING || event.metaKey || MODIFIERS.has(key)) return;
    const letter = ctrlKey ? key.toLowerCase() : "";
    const isCopy = (letter === "c" && (shiftKey || this.#view.selectedText())) || (ctrlKey && key === "Insert");
    if (shiftKey && key === "Escape") leave();
    else if (isCopy) this.#copy();
    else if (shiftKey && (key === "PageUp" || key === "PageDown")) this.#view.scrollPages(key === "PageUp" ? -1 : 1);
    else {
      this.#view.focus();
      const isPaste = shiftKey && (letter === "v" || key === "Insert");
      const isText = key.length === 1 && (event.getModifierState("AltGraph") || (IS_APPLE && !ctrlKey));
      const input = !isPaste && !isText && keyInput(event, this.#emulator.modes.applicationCursor);
      if (!input) return;
      this.#type(input);
    }
    event.preventDefault();
  }

  /** The selection ends, so that the next Ctrl+C interrupts the program. */
  #copy() {
    document.execCommand("copy");
    getSelection()?.removeAllRanges();
    this.#view.field.blur();
    this.#view.focus();
  }

  /** Phone keyboards report these keys only as edits. @param {InputEvent} event */
  #beforeInput(event) {
    const key = { deleteContentBackward: "Backspace", insertLineBreak: "Enter" }[event.inputType];
    if (!key || event.isComposing) return;
    event.preventDefault();
    this.#press(key);
  }

  #takeText() {
    const { field } = this.#view;
    const text = field.value.replaceAll("\n", "\r");
    field.value = "";
    if (text) this.#press(text, text.length > 1);
  }

  /** @param {string} key @param {boolean} [isText] A word such as `Home` is not a key. */
  #press(key, isText = false) {
    const input = !isText && keyInput({ key, ctrlKey: this.#holdsCtrl }, this.#emulator.modes.applicationCursor);
    this.#type(input || key);
  }

  /** @param {ClipboardEvent} event */
  #onPaste(event) {
    event.preventDefault();
    this.#paste(event.clipboardData?.getData("text/plain") ?? "");
  }

  /** The user may deny access to the clipboard. */
  async #pasteClipboard() {
    this.#paste(await navigator.clipboard.readText().catch(() => ""));
  }

  /** @param {string} text */
  #paste(text) {
    if (text) this.#type(pasteInput(text, this.#emulator.modes.bracketedPaste));
  }

  /** The alternate screen has no scrollback, so the wheel presses the cursor keys. @param {WheelEvent} event */
  #onWheel(event) {
    if (!this.#emulator.buffer.isAlternate || event.ctrlKey || document.activeElement !== this.#view.field) return;
    event.preventDefault();
    this.#wheelPixels += event.deltaY;
    const rows = Math.trunc(this.#wheelPixels / WHEEL_PIXELS_PER_ROW);
    this.#wheelPixels -= rows * WHEEL_PIXELS_PER_ROW;
    for (let left = Math.abs(rows); left > 0; left--) this.#press(rows < 0 ? "ArrowUp" : "ArrowDown");
  }

  /** @param {string} input */
  #type(input) {
    this.#ctrl.ariaPressed = "false";
    this.#view.scrollToEnd();
    this.#send(input);
  }
}
