// A text box with line numbers, which marks changed and faulty lines.

import { h } from "../../core/dom.js";

const PLACEHOLDER = `Type, paste or drop a stack file, a workload or a group.

services:
  web:
    image: nginx:1.29
    deploy:
      replicas: 3`;
const CONTEXT_LINES = 5;

export class Editor {
  input = h("textarea", {
    "aria-label": "Spec or stack file",
    "data-autofocus": true,
    placeholder: PLACEHOLDER,
    spellcheck: "false",
    autocapitalize: "off",
    autocomplete: "off",
    wrap: "off",
  });
  #numbers = h("pre", null);
  #marks = h("div", null);
  #gutter = h("div", { class: "editor-gutter", "aria-hidden": "true" }, this.#numbers, this.#marks);
  element = h("div", { class: "editor" }, this.#gutter, this.input);
  #lineCount = 0;

  constructor() {
    this.input.addEventListener("input", () => this.#numberLines());
    this.input.addEventListener("keydown", (event) => this.#keepIndentation(event));
    this.input.addEventListener("scroll", () => this.#gutter.scrollTo(0, this.input.scrollTop));
  }

  /** @param {string} text */
  setText(text) {
    this.input.value = text;
    this.input.setSelectionRange(0, 0);
    this.input.scrollTo(0, 0);
    this.input.dispatchEvent(new Event("input", { bubbles: true }));
  }

  /**
   * @param {"changed" | "faulty"} kind
   * @param {number[]} lines
   */
  mark(kind, lines) {
    const sign = kind === "faulty" ? "!" : "~";
    const marks = [...new Set(lines)].map((line) =>
      h("span", { class: kind, style: `--line-number: ${line}` }, `${sign} ${line}`),
    );
    this.#marks.replaceChildren(...marks);
  }

  /** @param {number} line */
  selectLine(line) {
    const lines = this.input.value.split("\n");
    const start = lines.slice(0, line - 1).reduce((length, text) => length + text.length + 1, 0);
    this.input.focus();
    this.input.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
    this.input.scrollTo(0, (line - 1 - CONTEXT_LINES) * Number.parseFloat(getComputedStyle(this.input).lineHeight));
  }

  /** @param {KeyboardEvent} event */
  #keepIndentation(event) {
    if (event.key !== "Enter" || event.isComposing) return;
    const before = this.input.value.slice(0, this.input.selectionStart);
    const indentation = /^ */.exec(before.slice(before.lastIndexOf("\n") + 1))?.[0];
    // Unlike `setRangeText`, this command can be undone.
    if (indentation && document.execCommand("insertText", false, `\n${indentation}`)) event.preventDefault();
  }

  #numberLines() {
    const { length } = this.input.value.split("\n");
    if (length === this.#lineCount) return;
    this.#lineCount = length;
    this.#numbers.textContent = Array.from({ length }, (_, index) => index + 1).join("\n");
    this.#marks.replaceChildren();
  }
}
