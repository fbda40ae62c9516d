// The domains of services, and the words for their states. `cli/views/domain_lines.py` has the same words for a terminal.

import { allOf, sortedBy } from "./format.js";

/** @import { DomainView, ProblemView, ProxyView, ServiceSummary, UrlState, UrlView } from "./schema.js" */

/** @typedef {{isExplained?: boolean, failsRequests?: boolean}} Marks What the problems add to a domain. */
/** @typedef {Omit<DomainView, "state"> & {state: UrlState | "held"}} Shown `held` stands for `failing` with `isHeld`. */
/** @typedef {Shown & Marks & {id: string, service: string, href: string}} Domain */
/** @typedef {{label: string, text: string, names: string[]}} Note `names` is empty if it holds for all in trouble. */

/** @type {Record<Shown["state"], string>} Worst first. */
const RESULTS = {
  failing: "does not answer",
  halted: "is down during a backup, restore or move",
  stopped: "is down while a service is stopped",
  held: "is holding requests during a release",
  paused: "is not probed while the site is paused",
  unknown: "is not checked yet",
  answering: "answers",
};
const NOTE_LABELS = ["Cause", "Proxy", "DNS", "To do"];

/** The domains of these services, the worst first. @param {Iterable<ServiceSummary | undefined>} services */
export function domainsOf(services) {
  const found = [...services].flatMap((service) => (service?.url ? ownDomains(service.url) : []));
  const byName = Map.groupBy(found, ({ name }) => name);
  // Services that share a host are told apart by their paths.
  const named = found.map((one) => (byName.get(one.name)?.length === 1 ? one : { ...one, name: address(one.href) }));
  const ranks = Object.keys(RESULTS);
  return sortedBy(named, (one) => `${ranks.indexOf(one.state)} ${isWell(one) ? "b" : "a"} ${one.name}`);
}

/** A URL that lists no domains stands for its host. @param {UrlView} view @returns {Domain[]} */
function ownDomains({ service, url, state, detail, advice, domains }) {
  const [host] = address(url).split("/");
  /** @type {DomainView} */
  const ofUrl = {
    name: host,
    state,
    detail,
    advice,
    cause: "",
    proxies: [],
    throughDns: "unknown",
    hasAnswered: false,
    isRouted: false,
    isServed: state === "answering",
    isNew: false,
    withoutCertificate: "unknown",
    awaitsCertificate: false,
    unreachable: "",
    isHeld: false,
  };
  return (domains?.length ? domains : [ofUrl]).map((domain) => {
    const isOnlyUrl = !domain.proxies.length && host.toLowerCase().startsWith(domain.name.toLowerCase());
    const href = isOnlyUrl ? url : `https://${domain.name}/`;
    const id = `${service}/${domain.name}`;
    if (domain.isHeld && domain.state === "failing")
      return { ...domain, id, service, href, state: "held", proxies: [] };
    return { ...domain, id, service, href, state: isMisdirected(domain) ? "failing" : domain.state };
  });
}

/** A URL without its scheme and its last slash. @param {string} url */
function address(url) {
  return url.replace(/^\w+:\/\/|\/$/g, "");
}

/** @param {Shown} domain */
function workingProxies({ proxies }) {
  return proxies.filter((proxy) => proxy.answers);
}

/** Whether a proxy works, but DNS does not lead to it. @param {Shown} domain */
function isMisdirected(domain) {
  return domain.throughDns === "failing" && workingProxies(domain).length > 0;
}

/** Whether visitors get no answer. @param {Shown} domain */
export function isDown({ state }) {
  return state === "failing" || state === "halted" || state === "stopped";
}

/** Whether it answers in every way that skep probes. @param {Shown} domain */
export function isWell({ state, proxies, throughDns }) {
  return state === "answering" && proxies.every((proxy) => proxy.answers && throughDns === "answering");
}

/** The dead domains of the services that should serve them. @param {(ServiceSummary | undefined)[]} services */
export function deadDomains(services) {
  return domainsOf(services.filter((service) => service?.url && service.desired > 0)).filter(isDown);
}

/**
 * Whether a domain is still down that an ended problem may have affected. That problem is not shown as resolved.
 * @param {ProblemView} problem
 * @param {Domain[]} domains
 */
export function isPremature({ kind, services }, domains) {
  const isWide = kind === "node" || kind === "cluster";
  return domains.some(({ state, service }) => state === "failing" && (isWide || services.includes(service)));
}

/** The rest of a sentence that begins with the domain's name. @param {Shown} domain */
export function domainResult(domain) {
  const { state, detail, proxies, throughDns } = domain;
  const noun = proxies.length === 1 ? "proxy" : "proxies";
  const through = `through ${workingProxies(domain).length} of ${proxies.length} ${noun}`;
  if (isMisdirected(domain)) return `does not answer through DNS, but ${through}`;
  if (state !== "answering") return isDown(domain) && detail ? `${RESULTS[state]}: ${detail}` : RESULTS[state];
  if (!proxies.length) return domain.isRouted ? "answers through DNS; skep knows no proxy to ask" : "answers";
  if (!workingProxies(domain).length) return `answers through DNS, but ${through}`;
  return `answers ${through}${throughDns === "answering" ? "" : ", not yet through DNS"}`;
}

/** One sentence that tells the worst state. @param {Domain[]} domains At least one, the worst first. */
export function domainVerdict(domains) {
  const [worst] = domains;
  const failing = new Set(domains.filter((one) => one.failsRequests).map(({ service }) => service));
  if (failing.size && !domains.some(isDown)) return `Requests to ${[...failing].join(", ")} fail`;
  if (domains.length === 1) return `${worst.name} ${RESULTS[worst.state]}`;
  if (worst.state === "answering") return `${allOf(domains.length, "domain")} answer`;
  const held = domains.filter(({ state }) => state === "held").length;
  if (worst.state === "held")
    return `${held} of ${domains.length} domains ${held === 1 ? "is" : "are"} holding requests`;
  const down = domains.filter(isDown).length;
  if (down) return `${down} of ${domains.length} domains ${down === 1 ? "does" : "do"} not answer`;
  const others = domains.filter(({ state }) => state !== "answering").length;
  const words = worst.state === "paused" ? "not probed" : "not checked yet";
  return `${others} of ${domains.length} domains ${others === 1 ? "is" : "are"} ${words}`;
}

/** `shop.example.org does not answer`, or `3 domains do not answer`. @param {Domain[]} dead At least one. */
export function outageText(dead) {
  return dead.length === 1 ? domainVerdict(dead) : `${dead.length} domains do not answer`;
}

/**
 * The domains without the causes and advice that the list of problems tells.
 * @param {Domain[]} domains
 * @param {Iterable<ProblemView>} problems
 */
export function withoutExplanations(domains, problems) {
  const parts = [...problems].filter((problem) => problem.partOf && problem.domains.length);
  const explained = new Set(parts.map(({ subject }) => subject));
  return domains.map((one) => (isDown(one) && explained.has(one.service) ? { ...one, isExplained: true } : one));
}

/**
 * Mark the domains that answer skep's probes, while their service fails the requests of visitors.
 * @param {Domain[]} domains
 * @param {Iterable<ProblemView>} problems
 * @returns {Domain[]}
 */
export function withFailingRequests(domains, problems) {
  const failures = [...problems].filter(({ reason }) => reason === "RequestsFailing");
  const services = new Set(failures.map(({ subject }) => subject));
  return domains.map((one) => ({ ...one, failsRequests: one.state === "answering" && services.has(one.service) }));
}

/** The causes, proxies and advice, each once. @param {Domain[]} domains */
export function domainNotes(domains) {
  const troubled = domains.filter((domain) => isDown(domain) || ownNotes(domain).length > 0);
  const notes = troubled.flatMap((domain) => ownNotes(domain).map((note) => ({ ...note, name: domain.name })));
  /** @type {Note[]} */
  const shared = Array.from(Map.groupBy(notes, ({ label, text }) => `${label} ${text}`).values(), (same) => {
    const names = same.length === troubled.length ? [] : same.map(({ name }) => name);
    return { label: same[0].label, text: same[0].text, names };
  });
  return shared.sort((a, b) => NOTE_LABELS.indexOf(a.label) - NOTE_LABELS.indexOf(b.label));
}

/** If no proxy works, the domain's own result says enough about them. @param {Domain} domain */
function ownNotes(domain) {
  if (domain.isExplained) return [];
  /** @param {ProxyView} proxy */
  const host = ({ node, address }) => `${node} (${address})`;
  const working = workingProxies(domain);
  const silent = working.length ? domain.proxies.filter((proxy) => !proxy.answers) : [];
  const dns = `leads to no working proxy. These hosts have one: ${working.map(host).join(", ")}`;
  return [
    { label: "Cause", text: domain.cause },
    ...silent.map((one) => ({
      label: "Proxy",
      text: [`no answer through ${host(one)}`, one.detail].filter(Boolean).join(": "),
    })),
    // The server's advice names the hosts too.
    { label: "DNS", text: isMisdirected(domain) && !domain.advice ? dns : "" },
    { label: "To do", text: domain.advice },
  ].filter(({ text }) => text);
}
