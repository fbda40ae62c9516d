// The latest events of all objects.

import { h } from "../../core/dom.js";
import { eventSentence } from "../../core/messages.js";
import { link } from "../../core/parts.js";
import { store } from "../../core/store.js";
import { since } from "../../core/time.js";

const EVENTS_SHOWN = 12;

export function recentEvents() {
  const rows = store.events.slice(-EVENTS_SHOWN).map((event) => {
    const { seq, key, atSeconds } = event;
    const text = h("p", null, subject(key), " ", h("span", { class: "dim" }, eventSentence(event)));
    return h("li", { key: seq }, since(atSeconds), text);
  });
  return rows.length > 0 && [h("h2", null, "Latest events"), h("ol", null, rows.reverse())];
}

/** @param {string} key */
function subject(key) {
  const [kind, name = key] = key.split("/");
  return ["workload", "stack", "group", "source"].includes(kind) ? link(kind, name) : h("b", null, name);
}
