// The latest events of all objects, without the routine ones.

import { h } from "../../core/dom.js";
import { eventSentence } from "../../core/messages.js";
import { eventSubject } from "../../core/parts.js";
import { href } from "../../core/router.js";
import { store } from "../../core/store.js";
import { since } from "../../core/time.js";

/** @import { Event } from "../../core/schema.js" */

const EVENTS_SHOWN = 12;

export function recentEvents() {
  if (!store.events.length) return null;
  const notable = store.events.filter((event) => !event.isRoutine);
  const rows = notable.slice(-EVENTS_SHOWN).map(row).reverse();
  return [
    h("h2", null, "Latest events"),
    rows.length ? h("ol", null, rows) : h("p", { class: "dim" }, "Only routine work, such as runs and checks."),
    h("p", null, h("a", { class: "all-events", href: href("events", "") }, "All events")),
  ];
}

/** @param {Event} event */
function row(event) {
  const text = h("p", null, eventSubject(event), " ", h("span", { class: "dim" }, eventSentence(event)));
  return h("li", { key: event.seq }, since(event.atSeconds), text);
}
