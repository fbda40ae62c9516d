// Lays out tiles in rows, and reports the rows near the viewport.
//
// Each row is laid out and painted on its own. With a single grid, each frame of scrolling would visit every tile.

import { h } from "../../core/dom.js";

/** @typedef {{element: HTMLElement, lines: number, row?: Row}} Placed `lines` is the height of its content. */
/** @typedef {{element: HTMLElement, tiles: Placed[], isNear: boolean}} Row */

const TILE_WIDTH = 142;

/** @template {Placed} T */
export class TileGrid {
  element = h("div", { class: "tiles", role: "list" });
  /** @type {Row[]} */
  #rows = [];
  #fill;
  #viewport = new IntersectionObserver((entries) => this.#onScroll(entries), { rootMargin: "400px" });

  /** @param {(tile: T) => void} fill Draws a tile that is near the viewport. */
  constructor(fill) {
    this.#fill = /** @type {(tile: Placed) => void} */ (fill);
  }

  close() {
    this.#viewport.disconnect();
  }

  /**
   * @param {T[]} tiles
   * @param {number} width In pixels.
   * @param {number} nearRows This many new rows are drawn at once, so that the first frame is complete.
   */
  show(tiles, width, nearRows) {
    const columns = Math.max(1, Math.floor(width / TILE_WIDTH));
    this.element.style.setProperty("--columns", String(columns));
    const count = Math.ceil(tiles.length / columns);
    for (const { element } of this.#rows.splice(count)) {
      this.#viewport.unobserve(element);
      element.remove();
    }
    while (this.#rows.length < count) {
      const isNear = this.#rows.length < nearRows;
      const element = this.element.appendChild(h("div", { class: isNear ? null : "distant" }));
      this.#viewport.observe(element);
      this.#rows.push({ element, tiles: [], isNear });
    }
    for (const [index, row] of this.#rows.entries())
      this.#setTiles(row, tiles.slice(index * columns, (index + 1) * columns));
  }

  /** @param {Row} row @param {Placed[]} tiles */
  #setTiles(row, tiles) {
    if (tiles.length === row.tiles.length && tiles.every((tile, index) => tile === row.tiles[index])) return;
    for (const tile of row.tiles) if (tile.row === row) tile.row = undefined;
    for (const tile of tiles) tile.row = row;
    row.tiles = tiles;
    row.element.replaceChildren(...tiles.map((tile) => tile.element));
    fitHeight(row);
    if (row.isNear) tiles.forEach(this.#fill);
  }

  /** Every new row is also reported once, after its first frame. @param {IntersectionObserverEntry[]} entries */
  #onScroll(entries) {
    for (const { target } of entries) target.removeAttribute("class");
    for (const { target, isIntersecting } of entries) {
      const row = this.#rows.find(({ element }) => element === target);
      if (row) row.isNear = isIntersecting;
      if (row?.isNear) row.tiles.forEach(this.#fill);
    }
  }
}

/** A row has its height before it is drawn, so scrolling moves nothing. @param {Row} row */
export function fitHeight({ element, tiles }) {
  element.style.setProperty("--lines", String(Math.max(...tiles.map((tile) => tile.lines))));
}
