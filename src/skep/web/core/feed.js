// Keeps the store current.
//
// Browsers allow six connections to a server, for all tabs together. So only one tab, the leader, follows the streams,
// and broadcasts their messages. A tab that has missed a message catches up with a short request of its own.
// A tab takes the lead when it becomes visible, when the leader closes, or when the leader falls silent.

import { ApiError, get, staleSeconds, stream } from "./api.js";
import { onSaved } from "./storage.js";
import { store } from "./store.js";
import { now, setClock } from "./time.js";

/** @import { StreamEvent } from './api.js' */
/** @import { Event, Session } from './schema.js' */
/** @import { Update } from './store.js' */
/**
 * @typedef {{type: 'update', since: string, update: Update} | {type: 'heartbeat', version: string}
 *   | {type: 'event', event: Event} | {type: 'gap'} | {type: 'offline'}} Message
 */

const CHANNEL = "skep.feed";
/** The overview's stream has a heartbeat every 5 s. */
const SILENCE_SECONDS = 12;
const LEADER_SILENCE_MS = 15_000;
/** The server decides which old events stay, so the page reloads the list after this many new ones. */
const EVENTS_PER_RELOAD = 500;

export class Feed {
  #channel = new BroadcastChannel(CHANNEL);
  /** Aborts when this tab stops leading, or stops waiting for the lead. */
  #term = new AbortController();
  #stopped = new AbortController();
  #leaderTimeout = 0;
  #leaderVersion = "";
  #onRefused;
  #catchUp = oneAtATime(() => this.#fetchChanges());
  #reloadEvents = oneAtATime(() => this.#fetchEvents());
  #reloadSession = oneAtATime(() => this.#fetchSession());

  /** @param {(error: ApiError) => void} onRefused Called if the server withdraws access. The feed has then stopped. */
  constructor(onRefused) {
    this.#onRefused = onRefused;
  }

  /** Follow the changes after the store's version. */
  start() {
    const { signal } = this.#stopped;
    this.#channel.onmessage = ({ data }) => this.#receive(data);
    document.addEventListener("visibilitychange", () => document.hidden || this.#requestLead(true), { signal });
    onSaved("key", this.#reloadSession, signal);
    this.#watchLeader();
    this.#reloadEvents();
    this.#requestLead(!document.hidden);
  }

  /** @param {boolean} steal Take the lead at once, instead of waiting for it. */
  async #requestLead(steal) {
    this.#term.abort();
    this.#term = new AbortController();
    const { signal } = this.#term;
    try {
      await navigator.locks.request(CHANNEL, steal ? { steal } : { signal }, () => this.#lead(signal));
    } catch (error) {
      if (signal.aborted) return;
      const wasStolen = error instanceof DOMException && error.name === "AbortError";
      if (wasStolen) this.#requestLead(false);
      else this.#lead(signal); // a browser that blocks storage also blocks locks
    }
  }

  /** @param {AbortSignal} signal */
  async #lead(signal) {
    try {
      await Promise.all([this.#followOverview(signal), this.#followEvents(signal)]);
    } catch (error) {
      this.#handleError(error);
    }
  }

  /** @param {AbortSignal} signal */
  #followOverview(signal) {
    let { version } = store;
    /** @param {StreamEvent} event */
    const onEvent = ({ id, data }) => {
      this.#broadcast({ type: "update", since: version, update: /** @type {Update} */ (data) });
      version = id;
    };
    return stream("/v1/overview/stream", onEvent, signal, {
      lastEventId: version,
      silenceSeconds: SILENCE_SECONDS,
      onOpen: rejectStale,
      onHeartbeat: () => this.#broadcast({ type: "heartbeat", version }),
      onError: () => this.#broadcast({ type: "offline" }),
    });
  }

  /** @param {AbortSignal} signal */
  async #followEvents(signal) {
    if (!store.events.length) await this.#reloadEvents();
    /** @param {StreamEvent} event */
    const onEvent = ({ type, data }) =>
      this.#broadcast(type === "gap" ? { type } : { type: "event", event: /** @type {Event} */ (data) });
    await stream(() => `/v1/events/stream?since=${lastEventNumber()}`, onEvent, signal);
  }

  /** @param {Message} message */
  #broadcast(message) {
    this.#channel.postMessage(message);
    this.#receive(message);
  }

  /** @param {Message} message */
  #receive(message) {
    this.#watchLeader();
    switch (message.type) {
      case "update":
        if (message.since === store.version) this.#apply(message.update);
        return this.#checkVersion(message.update.version);
      case "heartbeat":
        return this.#checkVersion(message.version);
      case "event":
        return this.#addEvent(message.event);
      case "gap":
        return this.#reloadEvents();
      case "offline":
        return store.setOnline(false);
    }
  }

  /** @param {Event} event */
  #addEvent(event) {
    const step = event.seq - lastEventNumber();
    if (step === 1) store.addEvent(event);
    if (step > 1 || event.seq % EVENTS_PER_RELOAD === 0) this.#reloadEvents();
  }

  /** A snapshot may come from a new server, with another version and other event numbers. @param {Update} update */
  #apply(update) {
    applyUpdate(update);
    if (update.removed) return;
    this.#reloadEvents();
    this.#reloadSession();
  }

  #watchLeader() {
    clearTimeout(this.#leaderTimeout);
    this.#leaderTimeout = setTimeout(() => this.#requestLead(true), LEADER_SILENCE_MS);
  }

  /** @param {string} leaderVersion */
  #checkVersion(leaderVersion) {
    this.#leaderVersion = leaderVersion;
    if (leaderVersion === store.version) markCurrent();
    else this.#catchUp();
  }

  /** Read only the first message of a stream: the changes since this tab's version. */
  async #fetchChanges() {
    const { version } = store;
    if (version === this.#leaderVersion) return;
    const done = new AbortController();
    /** @param {StreamEvent} event */
    const onEvent = ({ data }) => {
      if (version === store.version) this.#apply(/** @type {Update} */ (data));
      done.abort();
    };
    const options = {
      lastEventId: version,
      silenceSeconds: SILENCE_SECONDS,
      onOpen: rejectStale,
      onError: () => done.abort(),
    };
    await stream("/v1/overview/stream", onEvent, done.signal, options).catch((error) => this.#handleError(error));
  }

  /** The stream may deliver newer events while the list is on its way. */
  async #fetchEvents() {
    const earlier = new Set(store.events);
    try {
      const events = /** @type {Event[]} */ (await get("/v1/events"));
      const newer = store.events.filter((event) => !earlier.has(event) && event.seq > (events.at(-1)?.seq ?? 0));
      store.setEvents([...events, ...newer]);
    } catch (error) {
      this.#handleError(error);
    }
  }

  /** Tabs share their key, so an admin's link that is opened in another tab can change this tab's role. */
  async #fetchSession() {
    try {
      store.setSession(/** @type {Session} */ (await get("/v1/session")));
    } catch (error) {
      this.#handleError(error);
    }
  }

  /** Temporary errors are ignored here, because the overview's stream reports outages. @param {unknown} error */
  #handleError(error) {
    if (!(error instanceof ApiError)) return reportError(error);
    if (error.isTemporary || this.#stopped.signal.aborted) return;
    this.#stopped.abort();
    this.#term.abort();
    this.#channel.close();
    clearTimeout(this.#leaderTimeout);
    this.#onRefused(error);
  }
}

/** While no server leads, the page keeps its data: a follower knows no replicas. @param {Response} response */
function rejectStale(response) {
  if (staleSeconds(response) !== null) throw new ApiError(503);
}

/** @param {Update} update @param {number | null} [ageSeconds] Given if no server leads. */
export function applyUpdate(update, ageSeconds = null) {
  setClock(update.atSeconds);
  store.apply(update);
  if (ageSeconds === null) return markCurrent();
  store.currentAtSeconds = now() - ageSeconds;
  store.setOnline(false);
}

function markCurrent() {
  store.currentAtSeconds = now();
  store.setOnline(true);
}

function lastEventNumber() {
  return store.events.at(-1)?.seq ?? 0;
}

/** Calls that arrive while the task runs share one further run. @param {() => Promise<void>} task */
function oneAtATime(task) {
  let lastRun = Promise.resolve();
  let isQueued = false;
  return () => {
    if (isQueued) return lastRun;
    isQueued = true;
    lastRun = lastRun.then(() => {
      isQueued = false;
      return task();
    });
    return lastRun;
  };
}
