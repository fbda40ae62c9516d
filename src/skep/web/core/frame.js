// The frame around every screen: breadcrumbs, connection status, theme, the tab's title and icon, and announcements.

import { announce, byId, h, icon, patch } from "./dom.js";
import { deadDomains, isPremature, outageText } from "./domains.js";
import { counted } from "./format.js";
import { ATTENTION_LABELS } from "./parts.js";
import { breadcrumbs, routerEvents } from "./router.js";
import { hasSource } from "./source.js";
import { load, save } from "./storage.js";
import { byUrgency, leadingProblems, siteServices, store } from "./store.js";
import { since } from "./time.js";

const THEMES = ["system", "light", "dark"];
const ANNOUNCED_AT_ONCE = 3;
const TAB_ICONS = {
  "needs-you": '<path d="M8 1 15.5 15H.5Z" fill="#d23f2a"/>',
  "under-way": '<circle cx="8" cy="8" r="5.5" fill="none" stroke="#3f7fd9" stroke-width="4"/>',
  healthy: '<rect x="2" y="2" width="12" height="12" rx="3" fill="#3c8c68"/>',
  offline: '<path d="M3 3 13 13M13 3 3 13" stroke="#85898f" stroke-width="3"/>',
};

export function startTheme() {
  const current = () => load("theme") || "system";
  const show = () => {
    document.documentElement.dataset.theme = current();
    patch(byId("theme"), `Theme: ${current()}`);
  };
  byId("theme").addEventListener("click", () => {
    save("theme", THEMES[THEMES.indexOf(current()) + 1] ?? "system");
    show();
  });
  addEventListener("storage", show);
  show();
}

/** @param {AbortSignal} signal */
export function startFrame(signal) {
  const draw = () => {
    drawBreadcrumbs();
    drawConnection();
    drawTab();
    byId("rehearsal").hidden = !isRehearsal();
    byId("source").hidden = !hasSource();
  };
  routerEvents.addEventListener("breadcrumbs", draw, { signal });
  store.subscribe(({ all, problems, clusters, groups, stacks, services }) => {
    if (all || problems.size || clusters.size || groups.size || stacks.size) draw();
    else if (services.size) drawTab();
  }, signal);
  announceChanges(signal);
}

/**
 * The name of the installation, or of the only Swarm, or else of the server's host. Outside an installation, a Swarm
 * named after its managers says too little.
 */
function siteName() {
  if (store.session.installation) return store.session.installation;
  const swarms = [...store.clusters.values()].filter((cluster) => cluster.managers > 0);
  return (swarms.length === 1 && !store.groups.has(swarms[0].id) && swarms[0].id) || store.session.hostname;
}

/** A rebuilt site has the name of the real one, and is paused until a user says that it has taken its place. */
function isRehearsal() {
  return [...store.problems.values()].some(({ reason }) => reason === "SitePaused");
}

function drawBreadcrumbs() {
  const items = [{ label: siteName(), href: "#/" }, ...breadcrumbs].map(({ label, href }, index) => [
    index > 0 && h("span", { class: "separator", "aria-hidden": true }, "/"),
    h(href ? "a" : "span", { href, "aria-current": index === breadcrumbs.length ? "page" : null }, label),
  ]);
  patch(byId("breadcrumbs"), items);
}

function drawConnection() {
  const { online, session } = store;
  document.body.classList.toggle("offline", !online);
  byId("apply").hidden = !online || session.role === "viewer";
  patch(byId("session"), `${session.name} (${session.role}) on ${session.hostname} · skep ${session.version}`);
  const outage = session.shared ? "Not live" : "Server unreachable";
  const label = h("span", { class: "wide-label" }, online ? "Live" : `${outage}. This data is `);
  const age = !online && since(store.currentAtSeconds, " old");
  patch(byId("connection"), online ? h("i", { class: "live-dot" }) : icon("needs-you"), h("span", null, label, age));
}

function drawTab() {
  const attentions = leadingProblems().map((problem) => problem.attention);
  const urgent = attentions.filter((attention) => attention === "needs-you").length;
  const dead = deadDomains(siteServices());
  const isFailing = dead.some((domain) => domain.state === "failing");
  const isBusy = dead.length > 0 || attentions.includes("under-way");
  const state = urgent || isFailing ? "needs-you" : isBusy ? "under-way" : "healthy";
  const site = isRehearsal() ? `Rehearsal or rebuild of ${siteName()}` : siteName();
  const title = [breadcrumbs.at(-1)?.label, site, dead.length > 0 && outageText(dead)].filter(Boolean).join(" · ");
  if (store.online) setTab(urgent ? `(${urgent}) ${title}` : title, state);
  else setTab(`(offline) ${title}`, "offline");
}

/** @param {string} title @param {keyof typeof TAB_ICONS} state */
export function setTab(title, state) {
  const image = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">${TAB_ICONS[state]}</svg>`;
  const url = `data:image/svg+xml,${encodeURIComponent(image)}`;
  if (document.title !== `${title} · skep`) document.title = `${title} · skep`;
  if (byId("tab-icon").getAttribute("href") !== url) byId("tab-icon").setAttribute("href", url);
}

/** Tell screen readers about outages, and about new and resolved problems. @param {AbortSignal} signal */
function announceChanges(signal) {
  let known = new Map(store.problems);
  let wasOnline = store.online;
  store.subscribe((change) => {
    const outage = store.session.shared ? "The page is not live" : "The server is unreachable";
    if (store.online !== wasOnline) announce(store.online ? "Connected again" : outage);
    wasOnline = store.online;
    if (!change.problems.size) return;
    const added = [...store.problems.values()].filter(({ id, attention }) => known.get(id)?.attention !== attention);
    const dead = deadDomains(siteServices());
    const resolved = [...store.resolved.values()].filter((one) => known.has(one.id) && !isPremature(one, dead));
    known = new Map(store.problems);
    const texts = [
      ...added.sort(byUrgency).map(({ attention, name, cause }) => `${ATTENTION_LABELS[attention]}: ${name}: ${cause}`),
      ...resolved.map(({ name }) => `Resolved: ${name}`),
    ];
    texts.splice(0, ANNOUNCED_AT_ONCE).forEach(announce);
    if (texts.length) announce(counted(texts.length, "more change"));
  }, signal);
}
