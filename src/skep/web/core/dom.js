// Creates elements and redraws them in place. Text is never parsed as HTML.

/** @typedef {Node | string | number | false | null | undefined | Children} Child */
/** @typedef {Child[]} Children */
/** @typedef {{[K in keyof HTMLElementEventMap as `on${K}`]?: (event: HTMLElementEventMap[K]) => unknown}} Handlers */
/** @typedef {Handlers & Record<string, unknown>} Props */

const ICONS = {
  "needs-you": "M8 1.5 14.8 14H1.2Z M8 6v4 M8 12v.2",
  "under-way": "M8 2a6 6 0 1 1-6 6 M8 5v3.2l2 1.3",
  "on-purpose": "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2 M6.4 6v4 M9.6 6v4",
  lost: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2 M3.9 12.1 12.1 3.9",
  unknown: "M5 5.5a3 3 0 1 1 4.2 2.7C8.4 8.6 8 9.2 8 10 M8 13v.2",
  ok: "M3 8.5 6.5 12 13 4.5",
  create: "M8 3v10 M3 8h10",
  change: "M2.5 9.5c2-4 4-3 5.5-1.5s3.5 2.5 5.5-1.5",
  remove: "M3 8h10",
  replace: "M3 6h9l-2.5-2.5 M13 10H4l2.5 2.5",
};
/** @typedef {keyof typeof ICONS} IconName */

/** The attributes of a field for names and code, which the browser must not correct. */
export const VERBATIM = { spellcheck: "false", autocapitalize: "off", autocomplete: "off" };

const ANNOUNCEMENT_MS = 10_000;

/** @type {WeakMap<EventTarget, Record<string, Function>>} */
const handlers = new WeakMap();
/** @type {WeakSet<Node>} */
const kept = new WeakSet();
/** @type {Map<Node, Node>} Stand-ins for kept elements, which would lose their state if they left the page. */
const placeholders = new Map();
/** @type {Map<string, Promise<void>>} */
const styleSheets = new Map();

/**
 * Create an element. `props` holds attributes, handlers such as `onclick`, and a `key` that identifies it to `patch`.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Props | null} [props]
 * @param {Children} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function h(tag, props, ...children) {
  const element = document.createElement(tag);
  setProps(element, props ?? {});
  appendChildren(element, children);
  return element;
}

/** Create an SVG element. @param {keyof SVGElementTagNameMap} tag @param {Props} props @param {Children} children */
export function svg(tag, props, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  setProps(element, props);
  appendChildren(element, children);
  return element;
}

/**
 * @param {IconName} name
 * @param {string} [label] Without a label, screen readers skip the icon.
 * @param {string} [attention] Sets the colour.
 */
export function icon(name, label = "", attention = name) {
  const aria = label ? { role: "img", "aria-label": label } : { "aria-hidden": true };
  const size = { viewBox: "0 0 16 16", width: 16, height: 16 };
  return svg("svg", { class: `icon ${attention}`, ...size, ...aria }, svg("path", { d: ICONS[name] }));
}

/** @param {Element} element @param {Props} props */
function setProps(element, props) {
  for (const name in props) {
    const value = props[name];
    if (value === null || value === undefined) continue;
    if (typeof value === "function") setHandlers(element, { ...handlers.get(element), [name.slice(2)]: value });
    else if (typeof value === "boolean" && !name.startsWith("aria-")) element.toggleAttribute(name, value);
    else setAttribute(element, name === "key" ? "data-key" : name, String(value));
  }
}

/** @param {Element} element @param {string} name @param {string} value */
function setAttribute(element, name, value) {
  // The Content Security Policy allows the style property, but not the attribute.
  if (name === "style") /** @type {HTMLElement} */ (element).style.cssText = value;
  else element.setAttribute(name, value);
}

/** @param {Element} element @param {Record<string, Function>} byType */
function setHandlers(element, byType) {
  handlers.set(element, byType);
  for (const type in byType) element.addEventListener(type, callHandler);
}

/** @this {EventTarget} @param {Event} event */
function callHandler(event) {
  handlers.get(this)?.[event.type]?.(event);
}

/** @param {ParentNode} parent @param {Children} children */
function appendChildren(parent, children) {
  for (const child of children) {
    if (!child && child !== 0) continue;
    if (Array.isArray(child)) appendChildren(parent, child);
    else if (typeof child !== "object") parent.append(String(child));
    else if (kept.has(child) && child.isConnected) placeholders.set(parent.appendChild(new Comment()), child);
    else parent.append(child);
  }
}

/**
 * Mark an element that updates itself. `patch` inserts it as it is, and never changes its content.
 * @template {Element} T
 * @param {T} element
 */
export function keep(element) {
  kept.add(element);
  return element;
}

/**
 * Make the content of `parent` equal to `children`, which serve as templates. Only differences are written, so focus,
 * text selection, scroll positions and field values survive.
 * @param {Element} parent
 * @param {Children} children
 */
export function patch(parent, ...children) {
  const focused = document.activeElement;
  const template = new DocumentFragment();
  appendChildren(template, children);
  patchChildren(parent, template);
  for (const [placeholder, element] of placeholders) {
    if (!parent.contains(placeholder)) continue;
    placeholder.parentNode?.replaceChild(element, placeholder);
    placeholders.delete(placeholder);
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement) restoreFocus(parent, focused);
}

/** Focus an element that has moved, or the link that replaces it. @param {Element} parent @param {HTMLElement} focused */
function restoreFocus(parent, focused) {
  const selector = `a[href="${CSS.escape(focused.getAttribute("href") ?? "")}"]`;
  const target = focused.isConnected ? focused : parent.querySelector(selector);
  if (target instanceof HTMLElement) target.focus({ preventScroll: true });
}

/** Nodes of equal identity are paired in order. @param {Node} node */
function identity(node) {
  if (kept.has(node)) return node;
  return node instanceof Element ? `${node.nodeName} ${node.getAttribute("data-key")}` : node.nodeName;
}

/** @param {Element} parent @param {ParentNode} template */
function patchChildren(parent, template) {
  const unused = Map.groupBy([...parent.childNodes].reverse(), identity);
  const wanted = [...template.childNodes].map((child) => {
    const node = placeholders.get(child) ?? child;
    placeholders.delete(child);
    const existing = unused.get(identity(node))?.pop();
    if (existing && existing !== node) patchNode(existing, node);
    return existing ?? node;
  });
  for (const nodes of unused.values()) for (const node of nodes) node.remove();
  let next = parent.firstChild;
  for (const node of wanted) {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @param {Node} node @param {Node} template */
function patchNode(node, template) {
  if (!(node instanceof Element && template instanceof Element)) {
    if (node.nodeValue !== template.nodeValue) node.nodeValue = template.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (name !== "open" && !template.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const name of template.getAttributeNames()) {
    const value = template.getAttribute(name) ?? "";
    if (name !== "open" && node.getAttribute(name) !== value) setAttribute(node, name, value);
  }
  if (handlers.has(node) || handlers.has(template)) setHandlers(node, handlers.get(template) ?? {});
  if (node.firstChild || template.firstChild) patchChildren(node, template);
}

/** An element of index.html. @param {string} id */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** Have screen readers say a text. @param {string} text */
export function announce(text) {
  const line = byId("announcements").appendChild(h("p", null, text));
  setTimeout(() => line.remove(), ANNOUNCEMENT_MS);
}

/** Load styles/NAME.css once. @param {string} name @returns {Promise<void>} */
export function loadStyles(name) {
  const href = new URL(`../styles/${name}.css`, import.meta.url);
  const loading =
    styleSheets.get(name) ??
    new Promise((resolve, reject) => {
      const onerror = () => reject(new Error(`cannot load ${href}`));
      document.head.append(h("link", { rel: "stylesheet", href, onload: () => resolve(), onerror }));
    });
  styleSheets.set(name, loading);
  return loading;
}
