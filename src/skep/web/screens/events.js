// The screen with all events that the server keeps, including the routine ones that the overview leaves out.

import { h, loadStyles, patch } from "../core/dom.js";
import { setBreadcrumbs } from "../core/router.js";
import { store } from "../core/store.js";
import { EventList } from "./details/events.js";

await loadStyles("details");

const PAGE_EVENTS = 25;

/** @param {string} _argument @param {AbortSignal} signal */
export function render(_argument, signal) {
  const element = h("div", { class: "detail" });
  const list = new EventList(draw, { size: PAGE_EVENTS, namesSubjects: true });

  function draw() {
    const header = h("div", { class: "screen-header" }, h("h1", null, "All events"));
    patch(element, header, h("div", { class: "detail-events" }, list.draw(store.events)));
  }

  setBreadcrumbs([{ label: "All events" }]);
  store.subscribe((change) => (change.all || change.events.length > 0) && draw(), signal);
  draw();
  return element;
}
