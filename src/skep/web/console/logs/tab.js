// The console's tab for logs: follows one stream, and only while the user can see it.

import { ApiError, stream, whileVisible } from "../../core/api.js";
import { h, icon, patch } from "../../core/dom.js";
import { capitalized, sum } from "../../core/format.js";
import { store } from "../../core/store.js";
import { clock, now } from "../../core/time.js";
import { ReplicaChoice } from "../replica-choice.js";
import { LINES_KEPT } from "./history.js";
import { LogList } from "./list.js";

/** @import { StreamEvent } from '../../core/api.js' */
/** @import { Subject } from '../replica-choice.js' */
/** @import { LogLine } from './history.js' */

/** The stream starts with about this many lines, which its containers share. */
const TAIL_LINES = 2000;
const TAIL_LINES_EACH = { least: 10, most: 1000 };
/** Each request for earlier lines multiplies the tail by this. */
const TAIL_FACTOR = 4;
const WARNINGS_KEPT = 20;
/** A search of the kept lines begins once the user has not typed for this long. */
const SEARCH_DELAY_MS = 400;

export class LogsTab {
  #subject;
  #signal;
  #choice;
  #list;
  #connection = new AbortController();
  #isShown = false;
  /** The request without its tail. Undefined before the first, and empty if there is no replica to read. */
  #request = /** @type {string | undefined} */ (undefined);
  #tail = 0;
  /** @type {Map<string, number>} The number of lines that have arrived, by replica. */
  #counts = new Map();
  #isReading = false;
  /** The text for a log without lines. It is true only once the first lines would have arrived. */
  #emptyText = "";
  #lastEventId = "";
  #hasStopped = false;
  /** Whether a service has changed since the request was sent. A refusal may then be out of date when it arrives. */
  #hasChanged = false;
  /** @type {Map<string, number>} The time of each warning. */
  #warnings = new Map();
  /** @type {LogLine[]} The marks of the releases whose lines are yet to come, oldest first. */
  #releases = [];
  #searchTimer = 0;

  #filter = h("input", {
    type: "search",
    "aria-label": "Filter the log",
    placeholder: "Only lines with…",
    autocapitalize: "off",
    spellcheck: "false",
    maxlength: 1000,
    oninput: () => this.#onFilter(),
  });
  #earlier = h("input", { type: "checkbox", onchange: () => this.#select() });
  #failed = h("input", { type: "checkbox", onchange: () => this.#select() });
  #failedLabel = h("label", { class: "console-check" }, this.#failed, "Last failure");
  #status = h("p", { class: "console-status" });
  #warningList = h("div", { class: "log-warnings" });

  /** @param {Subject} subject @param {(replica: string) => void} onChoice @param {AbortSignal} signal */
  constructor(subject, onChoice, signal) {
    this.#subject = subject;
    this.#signal = signal;
    this.#list = new LogList(signal, () => this.#restart(Math.min(this.#tail * TAIL_FACTOR, this.#tailMax())));
    /** @param {boolean} isByUser */
    const onChange = (isByUser) => {
      if (isByUser) onChoice(this.replica);
      this.#select();
    };
    this.#choice = new ReplicaChoice(subject, "logs", onChange, signal);
    const earlier = h("label", { class: "console-check" }, this.#earlier, "Search all kept lines");
    const legend = h("span", { class: "log-legend wide-only", "aria-hidden": true }, "stderr");
    const controls = [this.#choice.element, this.#filter, earlier, this.#failedLabel, legend];
    const tools = h("div", { class: "console-tools" }, controls);
    this.element = h("div", null, tools, this.#list.element, this.#status, this.#warningList);
    // A replica without a container has no log yet, and a deleted service may return.
    store.subscribe(({ all, services }) => {
      if (this.#failed.checked) return;
      const changed = this.#services().filter((id) => store.services.has(id) && (all || services.has(id)));
      if (!changed.length) return;
      this.#hasChanged = true;
      if (this.#missesSavedLines(changed)) this.#restart(this.#tail);
      else if (this.#hasStopped) this.#connect();
    }, signal);
  }

  get replica() {
    return this.#choice.value;
  }

  /** @param {{replica?: string}} target Without a replica, the choice stays. */
  show({ replica }) {
    this.#isShown = true;
    if (replica !== undefined) {
      this.#choice.choose(replica);
      this.#failed.checked = false;
    }
    if (!this.#select()) this.#connect();
  }

  hide() {
    this.#isShown = false;
    this.#connection.abort();
  }

  focus() {
    this.#list.focus();
  }

  #onFilter() {
    this.#list.setFilter(this.#filter.value);
    clearTimeout(this.#searchTimer);
    this.#searchTimer = setTimeout(() => this.#select(), SEARCH_DELAY_MS);
  }

  /** The query for the lines that hosts have kept. Any start time asks for them, and for their gaps. */
  get #search() {
    const text = this.#filter.value.trim().toLowerCase();
    return this.#earlier.checked && !this.#failed.checked ? `&${new URLSearchParams({ since: "1", grep: text })}` : "";
  }

  /** Start again if the controls ask for another stream. Returns whether they do. */
  #select() {
    const name = this.replica || (this.#subject.kind === "service" ? this.#subject.name : "");
    this.#failedLabel.hidden = !name;
    this.#failed.checked &&= name !== "";
    const path = name ? `workloads/${encodeURIComponent(name)}` : `stacks/${encodeURIComponent(this.#subject.name)}`;
    const mode = this.#failed.checked ? "failed" : "follow";
    const request = name || this.#choice.offersAll ? `/v1/${path}/logs?${mode}=true${this.#search}` : "";
    if (request === this.#request) return false;
    this.#request = request;
    this.#restart();
    return true;
  }

  /**
   * A stop deletes a service's logs, and only a new stream has the lines that skep has saved of them. A stream that was
   * open and whole has shown those already.
   * @param {string[]} services
   */
  #missesSavedLines(services) {
    const hasGap = this.#lastEventId !== "" && (!this.#isReading || this.#warnings.size > 0);
    return hasGap && services.some((id) => store.replicasOf(id).every(({ node }) => !node));
  }

  #firstTail() {
    const share = Math.floor(TAIL_LINES / (this.#failed.checked ? 1 : this.#replicaCount()));
    return Math.max(TAIL_LINES_EACH.least, Math.min(TAIL_LINES_EACH.most, share));
  }

  /** The page would drop the first lines of a longer tail, if all long logs are that long. */
  #tailMax() {
    const long = [...this.#counts.values()].filter((count) => count >= this.#tail).length;
    return long && Math.floor(LINES_KEPT / long);
  }

  /** @param {number} tail The lines of each container to start with. */
  #restart(tail = this.#firstTail()) {
    this.#tail = tail;
    this.#counts.clear();
    this.#list.offerEarlier(false);
    this.#lastEventId = "";
    this.#releases = [];
    this.#hasStopped = false;
    this.#clearWarnings();
    patch(this.#status);
    this.#list.setNotes({
      start: `Starts with up to ${this.#tail.toLocaleString("en")} lines of each container.`,
      empty: this.#request ? "Loading…" : "skep knows of no replica here.",
    });
    this.#list.clear();
    this.#connect();
  }

  /** The services whose output the stream has. */
  #services() {
    if (this.#owner === "stack") return store.servicesOf(this.#subject.name).map(({ id }) => id);
    return [store.replicas.get(this.replica)?.service ?? (this.replica || this.#subject.name)];
  }

  #replicaCount() {
    return store.replicas.has(this.replica) ? 1 : sum(this.#services(), (id) => store.replicasByService.count(id));
  }

  #connect() {
    this.#connection.abort();
    this.#connection = new AbortController();
    if (!this.#isShown || !this.#request || (this.#hasStopped && this.#failed.checked)) return;
    this.#hasStopped = false;
    whileVisible((signal) => this.#read(signal), AbortSignal.any([this.#signal, this.#connection.signal]));
  }

  /** @param {AbortSignal} signal */
  async #read(signal) {
    this.#hasChanged = false;
    this.#isReading = true;
    signal.addEventListener("abort", () => {
      this.#isReading = false;
    });
    try {
      await stream(`${this.#request}&tail=${this.#tail}`, (event) => this.#onEvent(event), signal, {
        lastEventId: this.#lastEventId,
        onOpen: () => patch(this.#status),
        onError: (error) => patch(this.#status, `${capitalized(error.message)}. Trying again.`),
      });
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      const retry = h("button", { type: "button", class: "plain", onclick: () => this.#restart() }, "Start again");
      this.#list.setNotes({ empty: "No output." });
      patch(this.#status, `${capitalized(error.message)}. `, retry);
      this.#stop();
      if (this.#hasChanged) this.#connect();
    }
  }

  /** @param {StreamEvent} event */
  #onEvent({ type, id, data }) {
    this.#lastEventId = id || this.#lastEventId;
    if (type === "lines") this.#addLines(/** @type {LogLine[]} */ (data));
    if (type === "release") this.#addRelease(/** @type {{time: string, workload: string, image: string}} */ (data));
    if (type === "warning") this.#warn(/** @type {{replicas: string[], message: string}} */ (data));
    if (type === "sources") this.#onSources(/** @type {unknown[]} */ (data).length);
    if (type !== "end") return;
    if (!this.#failed.checked) patch(this.#status, `The log has ended, because the ${this.#owner} was removed.`);
    this.#stop();
  }

  /** Without a container, no lines follow. @param {number} containers */
  #onSources(containers) {
    this.#emptyText = this.#emptyNote(containers);
    if (!containers) this.#list.setNotes({ empty: this.#emptyText });
  }

  /** @param {LogLine[]} lines */
  #addLines(lines) {
    for (const { replica } of lines) this.#counts.set(replica, (this.#counts.get(replica) ?? 0) + 1);
    this.#list.add(this.#withReleases(lines));
    this.#list.setNotes({ empty: this.#emptyText });
    this.#list.offerEarlier(this.#tailMax() > this.#tail);
  }

  /** @param {{time: string, workload: string, image: string}} release */
  #addRelease({ time, workload, image }) {
    const text = `\x1b[1m— release of ${image} —`;
    this.#releases.push({ time, replica: workload, node: "", stream: "stdout", text });
  }

  /** Put the mark of each release before its first line. @param {LogLine[]} lines */
  #withReleases(lines) {
    if (!this.#releases.length) return lines;
    return lines.flatMap((line) => {
      const due = this.#releases.filter(({ time }) => time <= line.time).length;
      return [...this.#releases.splice(0, due), line];
    });
  }

  get #owner() {
    return this.#subject.kind === "stack" && !this.replica ? "stack" : "service";
  }

  #stop() {
    this.#hasStopped = true;
    this.#connection.abort();
  }

  /** @param {number} containers */
  #emptyNote(containers) {
    if (this.#search) return "No line was found.";
    if (!this.#failed.checked) return containers ? "No output yet." : "No container has started yet.";
    return containers ? "The container that failed last has no output." : "No failed container was found.";
  }

  /** @param {{replicas: string[], message: string}} warning */
  #warn({ replicas, message }) {
    const text = replicas.length ? `${replicas.join(", ")}: ${message}` : capitalized(message);
    this.#warnings.delete(text);
    this.#warnings = new Map([[text, now()], ...[...this.#warnings].slice(0, WARNINGS_KEPT - 1)]);
    const items = [...this.#warnings].map(([warning, at]) => h("li", null, h("time", null, clock(at)), " ", warning));
    patch(
      this.#warningList,
      icon("needs-you", "Warnings", ""),
      h("ul", { tabindex: 0, "aria-label": "Latest warnings" }, items),
      h("button", { type: "button", class: "plain", onclick: () => this.#clearWarnings() }, "Dismiss"),
    );
  }

  #clearWarnings() {
    this.#warnings.clear();
    patch(this.#warningList);
  }
}
