// The rows and the cursor of a terminal, and the operations on them. Positions count from 0.

import { PLAIN } from "../text-style.js";
import { BLANK, Row } from "./row.js";
import { widthOf } from "./width.js";

/** @import { TextStyle } from '../text-style.js' */

export const SCROLLBACK_ROWS = 2000;

export class ScreenBuffer {
  /** @type {Row[]} */
  rows = [];
  /** @type {Row[]} The rows that left the top of the main screen, until the view takes them. */
  scrolledOut = [];
  /** Set if the view must forget its scrollback. */
  isScrollbackErased = false;
  columns;
  x = 0;
  y = 0;
  /** The last column has been written, and the next character starts a new row. */
  isWrapPending = false;
  /** @type {TextStyle} */
  style = PLAIN;
  /** The first and last row of the scroll region. */
  top = 0;
  bottom = 0;
  wraps = true;
  inserts = false;
  /** @type {{rows: Row[], y: number} | undefined} The main screen, while the alternate one is shown. */
  #main;

  /** @param {number} height @param {number} columns */
  constructor(height, columns) {
    this.columns = columns;
    this.resize(height, columns);
  }

  get isAlternate() {
    return this.#main !== undefined;
  }

  /** Erased cells take the current background. */
  get #blank() {
    const { background } = this.style;
    return background === null ? BLANK : { text: " ", style: { ...PLAIN, background } };
  }

  /** @param {string} text */
  print(text) {
    for (const character of text) {
      const width = widthOf(character);
      if (width) this.#put(character, width);
      else this.rows[this.y].combine(this.isWrapPending ? this.x : this.x - 1, character);
    }
  }

  /** @param {string} text @param {number} width */
  #put(text, width) {
    if (this.wraps && (this.isWrapPending || this.x + width > this.columns)) {
      this.rows[this.y].isWrapped = this.rows[this.y].hasChanged = true;
      this.x = 0;
      this.lineFeed();
    }
    const column = Math.min(this.x, this.columns - width);
    if (this.inserts) this.rows[this.y].insert(column, width, BLANK, this.columns);
    this.rows[this.y].put(column, { text, style: this.style }, width);
    this.isWrapPending = column + width === this.columns;
    this.x = Math.min(column + width, this.columns - 1);
  }

  /** @param {number} x @param {number} y */
  moveTo(x, y) {
    this.x = Math.max(0, Math.min(x, this.columns - 1));
    this.y = Math.max(0, Math.min(y, this.rows.length - 1));
    this.isWrapPending = false;
  }

  /** Move down, or up if negative, and stop at the edge of the scroll region. @param {number} count */
  moveDown(count) {
    const first = this.y >= this.top ? this.top : 0;
    const last = this.y <= this.bottom ? this.bottom : this.rows.length;
    this.moveTo(this.x, Math.max(first, Math.min(this.y + count, last)));
  }

  lineFeed() {
    if (this.y === this.bottom) this.scrollUp(1);
    this.moveDown(1);
  }

  reverseLineFeed() {
    if (this.y === this.top) this.insertRows(this.top, 1);
    this.moveDown(-1);
  }

  /** @param {number} count */
  scrollUp(count) {
    const removed = this.deleteRows(this.top, count);
    if (this.top === 0 && !this.isAlternate) this.#keep(removed);
  }

  /** The rows below move down, to the end of the scroll region. @param {number} y @param {number} count */
  insertRows(y, count) {
    for (let left = Math.min(count, this.bottom + 1 - y); left > 0; left--) {
      this.rows.splice(this.bottom, 1);
      this.rows.splice(y, 0, this.#blankRow());
    }
  }

  /** Returns the deleted rows. @param {number} y @param {number} count */
  deleteRows(y, count) {
    const removed = this.rows.splice(y, Math.min(count, this.bottom + 1 - y));
    for (let left = removed.length; left > 0; left--) this.rows.splice(this.bottom + 1 - left, 0, this.#blankRow());
    return removed;
  }

  /** @param {number} start @param {number} end */
  eraseRows(start, end) {
    for (let y = start; y < end; y++) this.rows[y] = this.#blankRow();
  }

  /** Erase a part of the cursor's row. @param {number} start @param {number} end */
  eraseCells(start, end) {
    const row = this.rows[this.y];
    row.fill(start, Math.min(end, this.columns), this.#blank);
    if (end >= this.columns) row.isWrapped = false;
    row.hasChanged = true;
    this.isWrapPending = false;
  }

  /** @param {number} count */
  insertCells(count) {
    this.rows[this.y].insert(this.x, count, this.#blank, this.columns);
    this.isWrapPending = false;
  }

  /** @param {number} count */
  deleteCells(count) {
    this.rows[this.y].delete(this.x, count, this.#blank, this.columns);
    this.isWrapPending = false;
  }

  eraseScrollback() {
    this.scrolledOut = [];
    this.isScrollbackErased = true;
  }

  /** The alternate screen always starts empty. @param {boolean} isAlternate */
  setAlternate(isAlternate) {
    if (isAlternate === this.isAlternate) return;
    const main = this.#main;
    this.#main = isAlternate ? { rows: this.rows, y: this.y } : undefined;
    this.rows = main?.rows ?? this.rows.map(() => new Row());
  }

  /**
   * Rows are cut, not wrapped again. Returns the number of rows by which the main screen has moved up.
   * @param {number} height
   * @param {number} columns
   */
  resize(height, columns) {
    const main = this.#main ?? this;
    const removed = fit(main, height, columns);
    if (main !== this) fit(this, height, columns);
    this.#keep(removed);
    [this.columns, this.top, this.bottom] = [columns, 0, height - 1];
    this.moveTo(this.x, this.y);
    return removed.length;
  }

  /** @param {Row[]} rows */
  #keep(rows) {
    for (const row of rows) this.scrolledOut.push(row);
    if (this.scrolledOut.length > 2 * SCROLLBACK_ROWS) this.scrolledOut = this.scrolledOut.slice(-SCROLLBACK_ROWS);
  }

  #blankRow() {
    const row = new Row();
    row.fill(0, this.columns, this.#blank);
    return row;
  }
}

/**
 * Resize a screen, and keep the cursor's row on it. Returns the rows that leave at the top.
 * @param {{rows: Row[], y: number}} screen
 * @param {number} height
 * @param {number} columns
 */
function fit(screen, height, columns) {
  const removed = screen.rows.splice(0, Math.max(0, screen.y + 1 - height));
  screen.y -= removed.length;
  screen.rows = Array.from({ length: height }, (_, y) => screen.rows[y] ?? new Row());
  for (const row of screen.rows) row.truncate(columns);
  return removed;
}
