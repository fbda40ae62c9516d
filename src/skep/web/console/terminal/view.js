// Draws a terminal's changed rows, its scrollback and its cursor.

import { h } from "../../core/dom.js";
import { styledText } from "../styled-text.js";
import { SCROLLBACK_ROWS } from "./buffer.js";
import { BLANK } from "./row.js";

/** @import { Emulator } from './emulator.js' */
/** @import { Row } from './row.js' */

const PROBE_COLUMNS = 100;
const SIZE_MIN = 2;
/** Other characters may come from a font of another width, so each gets a box of its own. */
const MONOSPACED = /^[ -~\xa0-\xac\xae-\xff]$/;
/** A flood of output must leave time for keys. After a drawing, the view rests this many times as long. */
const REST_FACTOR = 3;
/** While more rows than this scroll out between two drawings, the scrollback waits. */
const FLOOD_ROWS = 200;

export class TerminalView {
  field = h("textarea", {
    "aria-label": "Terminal input",
    "aria-describedby": "terminal-hint",
    autocapitalize: "off",
    autocomplete: "off",
    autocorrect: "off",
    spellcheck: "false",
    placeholder: " ",
    wrap: "off",
    rows: 1,
  });
  #scrollback = h("div", { class: "terminal-scrollback" });
  #screen = h("div", { class: "terminal-screen" });
  #cursor = h("div", { class: "terminal-cursor" });
  #probe = h("div", { class: "terminal-probe", "aria-hidden": true }, "0".repeat(PROBE_COLUMNS));
  #frame = h("div", { class: "terminal-frame" }, this.#screen, this.field, this.#cursor, this.#probe);
  element = h(
    "div",
    { class: "console-box terminal", role: "region", "aria-label": "Terminal output", tabindex: -1 },
    this.#scrollback,
    this.#frame,
  );

  #emulator;
  /** @type {WeakMap<Row, HTMLElement>} */
  #elements = new WeakMap();
  #isScheduled = false;
  #restsUntil = 0;
  #isAtEnd = true;
  #scrollTop = 0;
  /** @type {Row | undefined} The newest row that had scrolled out at the last drawing. */
  #lastScrolledOut;

  /** @param {Emulator} emulator */
  constructor(emulator) {
    this.#emulator = emulator;
    this.element.addEventListener("copy", (event) => {
      if (!this.selectedText()) return;
      event.clipboardData?.setData("text/plain", this.selectedText());
      event.preventDefault();
    });
  }

  /** The rows and columns that fit. Undefined while the view is hidden. */
  measure() {
    const { width, height } = this.#probe.getBoundingClientRect();
    if (!width) return undefined;
    const { paddingTop, paddingBottom } = getComputedStyle(this.element);
    const room = this.element.clientHeight - Number.parseFloat(paddingTop) - Number.parseFloat(paddingBottom);
    return {
      rows: Math.max(SIZE_MIN, Math.floor(room / height)),
      columns: Math.max(SIZE_MIN, Math.floor((this.#frame.clientWidth * PROBE_COLUMNS) / width)),
    };
  }

  focus() {
    this.field.focus({ preventScroll: true });
  }

  /** After the session, the output can still be scrolled and copied. */
  endInput() {
    this.field.remove();
    this.#cursor.remove();
    this.element.tabIndex = 0;
  }

  scrollToEnd() {
    this.element.scrollTop = this.element.scrollHeight;
    this.#scrollTop = this.element.scrollTop;
    this.#isAtEnd = true;
  }

  /** @param {number} pages */
  scrollPages(pages) {
    this.element.scrollTop += pages * this.#screen.offsetHeight;
  }

  /** Rows that wrapped are joined. */
  selectedText() {
    const selection = getSelection();
    if (!selection?.rangeCount || selection.isCollapsed) return "";
    const range = selection.getRangeAt(0);
    const rows = [...this.#scrollback.children, ...this.#screen.children].filter((row) => range.intersectsNode(row));
    const texts = rows.map((row, index) => {
      const part = range.cloneRange();
      if (!row.contains(range.startContainer)) part.setStart(row, 0);
      if (!row.contains(range.endContainer)) part.setEnd(row, row.childNodes.length);
      return index === rows.length - 1 || row.matches(".wrapped") ? String(part) : `${String(part).trimEnd()}\n`;
    });
    return texts.join("");
  }

  drawSoon() {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setTimeout(() => requestAnimationFrame(() => this.draw()), this.#restsUntil - performance.now());
  }

  draw() {
    const start = performance.now();
    const { buffer, modes } = this.#emulator;
    const { scrollTop, scrollHeight, clientHeight } = this.element;
    if (clientHeight && scrollTop !== this.#scrollTop) this.#isAtEnd = scrollHeight - scrollTop - clientHeight < 4;
    this.#scrollTop = scrollTop;
    this.#isScheduled = false;
    this.element.classList.toggle("scrolled-up", !this.#isAtEnd);
    if (this.#isFlooded() && this.#isAtEnd) this.drawSoon();
    else this.#drawScrollback();
    this.#drawScreen();
    this.#cursor.hidden = !modes.showsCursor;
    for (const { style } of [this.#cursor, this.field]) style.cssText = `--x: ${buffer.x}; --y: ${buffer.y}`;
    if (this.#isAtEnd) this.scrollToEnd();
    this.#restsUntil = performance.now() + REST_FACTOR * (performance.now() - start);
  }

  #isFlooded() {
    const { scrolledOut } = this.#emulator.buffer;
    const known = this.#lastScrolledOut ? scrolledOut.lastIndexOf(this.#lastScrolledOut) + 1 : 0;
    this.#lastScrolledOut = scrolledOut.at(-1);
    return scrolledOut.length - known > FLOOD_ROWS;
  }

  #drawScrollback() {
    const { buffer } = this.#emulator;
    const added = buffer.scrolledOut.splice(0).slice(-SCROLLBACK_ROWS);
    if (buffer.isScrollbackErased || added.length === SCROLLBACK_ROWS) this.#scrollback.replaceChildren();
    buffer.isScrollbackErased = false;
    this.#scrollback.hidden = buffer.isAlternate;
    this.#scrollback.append(...added.map((row) => this.#elementOf(row)));
    for (let excess = this.#scrollback.childElementCount - SCROLLBACK_ROWS; excess > 0; excess--) {
      this.#scrollback.firstChild?.remove();
    }
    this.#scrollback.classList.toggle("full", this.#scrollback.childElementCount === SCROLLBACK_ROWS);
  }

  /** Unchanged rows stay in place, and so does a selection in them. */
  #drawScreen() {
    const wanted = new Set(this.#emulator.buffer.rows.map((row) => this.#elementOf(row)));
    for (const element of [...this.#screen.children]) {
      if (!wanted.has(/** @type {HTMLElement} */ (element))) element.remove();
    }
    let next = this.#screen.firstChild;
    for (const element of wanted) {
      if (element === next) next = element.nextSibling;
      else this.#screen.insertBefore(element, next);
    }
  }

  /** @param {Row} row */
  #elementOf(row) {
    const element = this.#elements.get(row) ?? h("div", null);
    this.#elements.set(row, element);
    if (row.hasChanged) {
      element.replaceChildren(...rowContent(row));
      element.classList.toggle("wrapped", row.isWrapped);
    }
    row.hasChanged = false;
    return element;
  }
}

/** @param {Row} row */
function rowContent({ cells }) {
  const end = cells.findLastIndex((cell) => cell !== BLANK) + 1;
  const content = [];
  for (let x = 0; x < end; ) {
    let { text, style } = cells[x++];
    if (MONOSPACED.test(text)) {
      while (x < end && cells[x].style === style && MONOSPACED.test(cells[x].text)) text += cells[x++].text;
      content.push(styledText(text, style));
    } else if (text) content.push(styledText(text, style, cells[x]?.text === "" ? "cell wide" : "cell"));
  }
  return content;
}
