// Applies a program's output to a screen buffer, as xterm does. Unknown sequences are ignored.

import { EscapeParser } from "../escape-parser.js";
import { PLAIN, restyled } from "../text-style.js";
import { ScreenBuffer } from "./buffer.js";

/** @import { TextStyle } from '../text-style.js' */
/** @typedef {{lineDrawing: boolean[], active: number}} Charsets Two sets, between which SI and SO switch. */
/** @typedef {{x: number, y: number, style: TextStyle, charsets: Charsets, isRelative: boolean}} SavedCursor */

const TAB_WIDTH = 8;
const COUNT_MAX = 9999;
/** Replaces the characters from "`" to "~". */
const LINE_DRAWING = "◆▒␉␌␍␊°±␤␋┘┐┌└┼⎺⎻─⎼⎽├┤┴┬│≤≥π≠£·";
const DEFAULT_MODES = {
  applicationCursor: false,
  bracketedPaste: false,
  showsCursor: true,
  /** Rows count from the top of the scroll region. */
  isRelative: false,
  /** A line feed also returns the carriage. */
  newLine: false,
};

/**
 * The sequences that need only the buffer. `count` is the first parameter, and at least 1.
 * @type {Record<string, (buffer: ScreenBuffer, count: number) => void>}
 */
const EDITS = {
  "@": (buffer, count) => buffer.insertCells(count),
  A: (buffer, count) => buffer.moveDown(-count),
  B: (buffer, count) => buffer.moveDown(count),
  C: (buffer, count) => buffer.moveTo(buffer.x + count, buffer.y),
  D: (buffer, count) => buffer.moveTo(buffer.x - count, buffer.y),
  E: (buffer, count) => toRowStart(buffer).moveDown(count),
  F: (buffer, count) => toRowStart(buffer).moveDown(-count),
  G: (buffer, count) => buffer.moveTo(count - 1, buffer.y),
  L: (buffer, count) => isInRegion(buffer) && toRowStart(buffer).insertRows(buffer.y, count),
  M: (buffer, count) => isInRegion(buffer) && toRowStart(buffer).deleteRows(buffer.y, count),
  P: (buffer, count) => buffer.deleteCells(count),
  S: (buffer, count) => buffer.scrollUp(count),
  T: (buffer, count) => buffer.insertRows(buffer.top, count),
  X: (buffer, count) => buffer.eraseCells(buffer.x, buffer.x + count),
};
/** @type {Record<string, string>} */
const SYNONYMS = { "`": "G", a: "C", e: "B", f: "H", "?J": "J", "?K": "K" };

export class Emulator {
  buffer;
  modes = { ...DEFAULT_MODES };
  #reply;
  #decoder = new TextDecoder();
  #parser = new EscapeParser({
    print: (text) => this.#print(text),
    control: (character) => this.#control(character),
    escape: (name) => this.#escape(name),
    sequence: (name, parameters) => this.#sequence(SYNONYMS[name] ?? name, parameters),
  });
  /** @type {Charsets} */
  #charsets = { lineDrawing: [false, false], active: 0 };
  /** @type {(SavedCursor | undefined)[]} For the main and the alternate screen. */
  #saved = [];
  /** @type {boolean[]} By column. A missing entry has the default. */
  #tabStops = [];
  #lastText = "";

  /** @param {number} rows @param {number} columns @param {(text: string) => void} reply Answers a program's query. */
  constructor(rows, columns, reply) {
    this.buffer = new ScreenBuffer(rows, columns);
    this.#reply = reply;
  }

  /** @param {Uint8Array} bytes May end inside a character or a sequence. */
  write(bytes) {
    this.#parser.write(this.#decoder.decode(bytes, { stream: true }));
  }

  /** @param {number} rows @param {number} columns */
  resize(rows, columns) {
    const movedUp = this.buffer.resize(rows, columns);
    if (this.#saved[0]) this.#saved[0].y -= movedUp;
  }

  /** @param {string} text */
  #print(text) {
    const { lineDrawing, active } = this.#charsets;
    this.#lastText = lineDrawing[active]
      ? text.replace(/[`-~]/g, (key) => LINE_DRAWING[key.charCodeAt(0) - 0x60])
      : text;
    this.buffer.print(this.#lastText);
  }

  /** @param {string} character */
  #control(character) {
    const { buffer } = this;
    if (character === "\r") toRowStart(buffer);
    else if ("\n\v\f".includes(character)) (this.modes.newLine ? toRowStart(buffer) : buffer).lineFeed();
    else if (character === "\b") buffer.moveTo(buffer.x - 1, buffer.y);
    else if (character === "\t") this.#tab(1, 1);
    else if (character === "\x0e" || character === "\x0f") this.#charsets.active = Number(character === "\x0e");
  }

  /** @param {string} name */
  #escape(name) {
    const { buffer } = this;
    if (name === "7") this.#saveCursor();
    else if (name === "8") this.#restoreCursor();
    else if (name === "D") buffer.lineFeed();
    else if (name === "E") toRowStart(buffer).lineFeed();
    else if (name === "H") this.#tabStops[buffer.x] = true;
    else if (name === "M") buffer.reverseLineFeed();
    else if (name === "c") this.#reset();
    else if ("()".includes(name[0])) this.#charsets.lineDrawing["()".indexOf(name[0])] = name[1] === "0";
  }

  /** @param {string} name @param {string} parameters */
  #sequence(name, parameters) {
    const { buffer } = this;
    const numbers = parameters.split(";").map((text) => Math.min(Number.parseInt(text, 10) || 0, COUNT_MAX));
    const [first, second] = numbers;
    const count = first || 1;
    if (name === "m") buffer.style = restyled(buffer.style, parameters);
    else if (name in EDITS) EDITS[name](buffer, count);
    else if (name === "H") this.#moveTo((second || 1) - 1, count - 1);
    else if (name === "d") this.#moveTo(buffer.x, count - 1);
    else if (name === "J") this.#eraseInScreen(first);
    else if (name === "K") this.#eraseInRow(first);
    else if (name === "I" || name === "Z") this.#tab(name === "I" ? 1 : -1, count);
    else if (name === "g") this.#clearTabStops(first);
    else if (name === "b") buffer.print([...this.#lastText.slice(-2)].at(-1)?.repeat(count) ?? "");
    else if (name === "r") this.#setRegion(count - 1, Math.min(second || COUNT_MAX, buffer.rows.length) - 1);
    else if (name === "s") this.#saveCursor();
    else if (name === "u") this.#restoreCursor();
    else if (name === "!p") this.#resetModes();
    else if (/^\??[hl]$/.test(name))
      for (const mode of numbers) this.#setMode(name.slice(0, -1) + mode, name.endsWith("h"));
    else this.#answer(`${first}${name}`);
  }

  /** No answer repeats a text of the program, because a shell would take it as typed. @param {string} query */
  #answer(query) {
    const { x, y, top, rows, columns } = this.buffer;
    /** @type {Record<string, string>} */
    const answers = {
      "0c": "?1;2c",
      "0>c": ">0;0;0c",
      "5n": "0n",
      "6n": `${y + 1 - (this.modes.isRelative ? top : 0)};${x + 1}R`,
      "18t": `8;${rows.length};${columns}t`,
    };
    if (query in answers) this.#reply(`\x1b[${answers[query]}`);
  }

  /** @param {string} mode @param {boolean} isOn */
  #setMode(mode, isOn) {
    const { buffer, modes } = this;
    if (mode === "4") buffer.inserts = isOn;
    else if (mode === "20") modes.newLine = isOn;
    else if (mode === "?1") modes.applicationCursor = isOn;
    else if (mode === "?7") buffer.wraps = isOn;
    else if (mode === "?25") modes.showsCursor = isOn;
    else if (mode === "?2004") modes.bracketedPaste = isOn;
    else if (mode === "?6") {
      modes.isRelative = isOn;
      this.#moveTo(0, 0);
    }
    const keepsCursor = mode === "?1048" || mode === "?1049";
    if (keepsCursor && isOn) this.#saveCursor();
    if (mode === "?47" || mode === "?1047" || mode === "?1049") buffer.setAlternate(isOn);
    if (keepsCursor && !isOn) this.#restoreCursor();
  }

  /** @param {number} x @param {number} y */
  #moveTo(x, y) {
    const { top, bottom } = this.buffer;
    this.buffer.moveTo(x, this.modes.isRelative ? Math.min(top + y, bottom) : y);
  }

  /** @param {number} top @param {number} bottom */
  #setRegion(top, bottom) {
    if (top >= bottom) return;
    Object.assign(this.buffer, { top, bottom });
    this.#moveTo(0, 0);
  }

  /** @param {number} part 0 is from the cursor on, 1 is up to the cursor, and 2 is all. */
  #eraseInRow(part) {
    const { x, columns } = this.buffer;
    if (part <= 2) this.buffer.eraseCells(part === 0 ? x : 0, part === 1 ? x + 1 : columns);
  }

  /** @param {number} part As in a row. 3 is the scrollback. */
  #eraseInScreen(part) {
    const { buffer } = this;
    this.#eraseInRow(part);
    if (part === 0 || part === 2) buffer.eraseRows(buffer.y + 1, buffer.rows.length);
    if (part === 1 || part === 2) buffer.eraseRows(0, buffer.y);
    if (part === 3) buffer.eraseScrollback();
  }

  /** @param {1 | -1} direction @param {number} count */
  #tab(direction, count) {
    const { buffer } = this;
    let { x } = buffer;
    for (let left = count; left && x + direction >= 0 && x + direction < buffer.columns; ) {
      x += direction;
      if (this.#tabStops[x] ?? x % TAB_WIDTH === 0) left--;
    }
    if (x !== buffer.x) buffer.moveTo(x, buffer.y);
  }

  /** @param {number} part 0 is the stop at the cursor, and 3 is all. */
  #clearTabStops(part) {
    if (part === 0) this.#tabStops[this.buffer.x] = false;
    if (part === 3) this.#tabStops = Array(this.buffer.columns).fill(false);
  }

  #saveCursor() {
    const { x, y, style, isAlternate } = this.buffer;
    const charsets = structuredClone(this.#charsets);
    this.#saved[Number(isAlternate)] = { x, y, style, charsets, isRelative: this.modes.isRelative };
  }

  #restoreCursor() {
    const saved = this.#saved[Number(this.buffer.isAlternate)];
    this.buffer.moveTo(saved?.x ?? 0, saved?.y ?? 0);
    if (!saved) return;
    this.buffer.style = saved.style;
    this.#charsets = structuredClone(saved.charsets);
    this.modes.isRelative = saved.isRelative;
  }

  #resetModes() {
    const { buffer } = this;
    Object.assign(buffer, { style: PLAIN, wraps: true, inserts: false, top: 0, bottom: buffer.rows.length - 1 });
    Object.assign(this.modes, DEFAULT_MODES);
    this.#charsets = { lineDrawing: [false, false], active: 0 };
    this.#saved = [];
  }

  #reset() {
    this.#resetModes();
    this.#tabStops = [];
    this.buffer.setAlternate(false);
    this.buffer.moveTo(0, 0);
    this.#eraseInScreen(2);
  }
}

/** @param {ScreenBuffer} buffer */
function toRowStart(buffer) {
  buffer.moveTo(0, buffer.y);
  return buffer;
}

/** @param {ScreenBuffer} buffer */
function isInRegion({ y, top, bottom }) {
  return top <= y && y <= bottom;
}
