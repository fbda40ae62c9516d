// Keyboard and pointer behaviour that all screens share.

import { byId, h, patch } from "./dom.js";
import { counted } from "./format.js";
import { replicaAt, STATE_LABELS } from "./parts.js";
import { currentPath, go, goBack, href, routerEvents } from "./router.js";
import { store } from "./store.js";
import { since } from "./time.js";

const TOOLTIP_MARGIN = 8;

export const findField = /** @type {HTMLInputElement} */ (byId("find"));

/** @type {Record<string, () => void>} */
const SHORTCUTS = {
  "/": () => {
    findField.focus();
    findField.select();
  },
  j: () => focusRow(1),
  k: () => focusRow(-1),
  l: () => openConsole("logs"),
  s: () => openConsole("shell"),
  Escape: () => (currentPath() === "#/" ? clearFind() : goBack()),
};

/** @param {AbortSignal} signal */
export function startInput(signal) {
  document.addEventListener("keydown", onKey, { signal });
  document.addEventListener("click", onClick, { signal });
  findField.addEventListener("input", () => findField.value && currentPath() !== "#/" && go("#/"), { signal });
  routerEvents.addEventListener("stay", clearFind, { signal });
  pauseWhilePressed(signal);
  startTooltip(signal);
}

export function clearFind() {
  findField.value = "";
  findField.dispatchEvent(new Event("input"));
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { target, key } = event;
  if (event.defaultPrevented || event.isComposing || event.ctrlKey || event.metaKey || event.altKey) return;
  if (document.querySelector("dialog[open]")) return;
  if (target instanceof HTMLElement && target.matches("input, textarea, select")) {
    if (key === "Escape" && target === findField) clearFind();
    if (key === "Escape") target.blur();
  } else if (SHORTCUTS[key]) {
    event.preventDefault();
    SHORTCUTS[key]();
  }
}

/** @param {1 | -1} step */
export function focusRow(step) {
  const rows = /** @type {HTMLElement[]} */ ([...byId("main").querySelectorAll(".row")]);
  if (step < 0) rows.reverse();
  const focused = document.activeElement?.closest("main *");
  const side = step > 0 ? Node.DOCUMENT_POSITION_FOLLOWING : Node.DOCUMENT_POSITION_PRECEDING;
  const next = rows.find((row) => (!focused || focused.compareDocumentPosition(row) & side) && row.checkVisibility());
  next?.focus({ preventScroll: true });
  next?.scrollIntoView({ block: "nearest" });
}

/** Open the logs or shell of the focused row, or else of the current screen. @param {'logs' | 'shell'} tab */
function openConsole(tab) {
  const address = document.activeElement?.closest("main a")?.getAttribute("href") ?? currentPath();
  const [path = "", search] = address.split("?");
  const replica = new URLSearchParams(search).get("logs") ?? "";
  if (/^#\/(service|stack|group|machine)\//.test(path)) go(`${path}?${new URLSearchParams({ [tab]: replica })}`);
}

/** A click on a row opens its screen, and a click on a replica opens its logs. @param {MouseEvent} event */
function onClick(event) {
  const { target } = event;
  if (target === byId("skip")) {
    event.preventDefault();
    byId("main").focus();
  }
  if (!(target instanceof Element) || target.closest("a, button, input, select, summary")) return;
  const address = target.closest("[data-href]")?.getAttribute("data-href");
  if (!address || String(getSelection())) return;
  const replica = replicaAt(target);
  go(replica ? href("service", replica.service, { logs: replica.id }) : address);
}

/** Nothing is redrawn between the press of a mouse button and its click. @param {AbortSignal} signal */
function pauseWhilePressed(signal) {
  const options = { signal, capture: true };
  const resume = () => setTimeout(() => store.setPaused(false));
  // The menu of a <select> swallows the release of the button.
  addEventListener("pointerdown", ({ target }) => store.setPaused(!(target instanceof HTMLSelectElement)), options);
  addEventListener("pointermove", ({ buttons }) => buttons || store.setPaused(false), options);
  for (const type of ["pointerup", "pointercancel", "contextmenu"]) addEventListener(type, resume, options);
  addEventListener("blur", resume, { signal });
}

/** @param {AbortSignal} signal */
function startTooltip(signal) {
  /** @type {EventTarget | null} */
  let pointed = null;
  /** @param {EventTarget | null} target */
  const pointAt = (target) => {
    pointed = target;
    drawTooltip(target);
  };
  addEventListener("pointerover", (event) => pointAt(event.pointerType === "touch" ? null : event.target), { signal });
  for (const type of ["hashchange", "scroll", "keydown"]) addEventListener(type, () => pointAt(null), { signal });
  store.subscribe(() => drawTooltip(pointed), signal);
}

/** @param {EventTarget | null} target */
function drawTooltip(target) {
  const tooltip = byId("tooltip");
  const replica = target instanceof Node && target.isConnected && replicaAt(target);
  tooltip.toggleAttribute("hidden", !replica);
  if (!replica) return;
  const node = store.nodes.get(replica.node);
  const state = ` ${STATE_LABELS[store.stateOf(replica)]}${node ? ` on ${node.name}` : ""}`;
  const age = replica.sinceSeconds > 0 && [" · ", since(replica.sinceSeconds)];
  const restarts = replica.restarts > 0 && ` · ${counted(replica.restarts, "restart")}`;
  patch(
    tooltip,
    h("p", null, h("strong", null, replica.id), state, h("span", { class: "dim" }, age, restarts)),
    replica.error && h("code", null, replica.errorNode && `on ${replica.errorNode}: `, replica.error),
  );
  const { left, top, bottom } = /** @type {Element} */ (target).getBoundingClientRect();
  const height = tooltip.offsetHeight + TOOLTIP_MARGIN;
  tooltip.style.left = `${Math.max(0, Math.min(left, innerWidth - tooltip.offsetWidth) - TOOLTIP_MARGIN)}px`;
  tooltip.style.top = `${bottom + height > innerHeight ? top - height : bottom + TOOLTIP_MARGIN}px`;
}
