// Keeps long and changing lists usable.

import { h } from "../../core/dom.js";

/** @type {Map<string, number>} By the name of the list. A list keeps its length when the user returns to it. */
const limits = new Map();

/** Shows the first items of a list, and a button for more. The cost of a redraw then does not grow with the list. */
export class Excerpt {
  #name;
  #step;
  #redraw;

  /**
   * @param {string} name
   * @param {number} step The number of items at first, and after each click.
   * @param {() => void} redraw
   */
  constructor(name, step, redraw) {
    this.#name = name;
    this.#step = step;
    this.#redraw = redraw;
  }

  /**
   * @template T
   * @param {T[]} all
   * @param {(item: T) => unknown} [comesFirst] These items are selected first. The order stays the same.
   */
  of(all, comesFirst = () => false) {
    const limit = limits.get(this.#name) ?? this.#step;
    if (all.length <= limit) return { items: all, more: null };
    const selected = new Set([...all.filter(comesFirst), ...all.filter((item) => !comesFirst(item))].slice(0, limit));
    const rest = all.length - limit;
    const onclick = () => {
      limits.set(this.#name, limit + this.#step);
      this.#redraw();
    };
    const label = rest > this.#step ? `Show ${this.#step} more of ${rest}` : `Show ${rest} more`;
    const button = h("button", { type: "button", class: "plain", onclick }, label);
    return { items: all.filter((item) => selected.has(item)), more: h("p", { key: "more", class: "more" }, button) };
  }
}

/**
 * Returns a function that tells whether the user points at the list or has the focus in it. Nothing may leave it then.
 * @param {HTMLElement} list
 * @param {() => void} onRelease
 */
export function watchUse(list, onRelease) {
  const isInUse = () => list.matches(":hover, :has(:focus-visible)");
  const release = () => setTimeout(() => isInUse() || onRelease());
  for (const type of ["pointerleave", "focusout"]) list.addEventListener(type, release);
  return isInUse;
}
