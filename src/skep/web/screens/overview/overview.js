// The first screen.

import { h } from "../../core/dom.js";
import { problemRow } from "../../core/problem.js";
import { live, store } from "../../core/store.js";

/** @param {string} _argument @param {AbortSignal} signal */
export function render(_argument, signal) {
  return live(
    h("ul", { class: "problems" }),
    () => [...store.problems.values()].map((each) => problemRow(each)),
    signal,
  );
}
