// One row of a terminal's cells.

import { PLAIN } from "../text-style.js";

/** @import { TextStyle } from '../text-style.js' */
/** @typedef {Readonly<{text: string, style: TextStyle}>} Cell The second cell of a wide character has no text. */

/** @type {Cell} */
export const BLANK = { text: " ", style: PLAIN };
/** Limits the combining characters of a cell. */
const CELL_LENGTH = 32;

export class Row {
  /** @type {Cell[]} Blank cells at the end may be missing. */
  cells = [];
  /** Whether the text continues on the next row. */
  isWrapped = false;
  /** Cleared by the view. */
  hasChanged = true;

  /** @param {number} column @param {Cell} cell @param {number} width */
  put(column, cell, width) {
    this.#cutAt(column);
    if (this.cells.length > column + width) this.#cutAt(column + width);
    this.cells[column] = cell;
    if (width === 2) this.cells[column + 1] = { text: "", style: cell.style };
  }

  /** Add a combining character to a cell. @param {number} column @param {string} mark */
  combine(column, mark) {
    const start = this.cells[column]?.text === "" ? column - 1 : column;
    const cell = this.cells[start];
    if (cell && cell.text.length < CELL_LENGTH) this.cells[start] = { ...cell, text: cell.text + mark };
    this.hasChanged = true;
  }

  /** @param {number} start @param {number} end @param {Cell} cell */
  fill(start, end, cell) {
    if (cell === BLANK && end >= this.cells.length) return this.truncate(start);
    this.#cutAt(start);
    this.#cutAt(end);
    this.cells.fill(cell, start, end);
  }

  /** @param {number} column @param {number} count @param {Cell} blank @param {number} columns */
  insert(column, count, blank, columns) {
    this.#cutAt(column);
    this.cells.splice(column, 0, ...Array(Math.min(count, columns)).fill(blank));
    this.truncate(columns);
  }

  /** @param {number} column @param {number} count @param {Cell} blank @param {number} columns */
  delete(column, count, blank, columns) {
    const end = Math.min(column + count, columns);
    this.#cutAt(column);
    this.#cutAt(end);
    this.cells.splice(column, end - column);
    this.fill(columns - (end - column), columns, blank);
  }

  /** @param {number} columns */
  truncate(columns) {
    if (this.cells.length <= columns) return;
    this.#cutAt(columns);
    this.cells.length = columns;
  }

  /** Prepare a change that starts or ends before a column. It erases a wide character there. @param {number} column */
  #cutAt(column) {
    const { cells } = this;
    while (cells.length < column) cells.push(BLANK);
    if (column < cells.length && !cells[column].text)
      cells.fill({ ...cells[column], text: " " }, column - 1, column + 1);
    this.hasChanged = true;
  }
}
