// Loads the data that the overview's stream lacks, such as conditions and revisions, whenever it may have changed.

import { ApiError, get, sleep, whileVisible } from "../../core/api.js";
import { store } from "../../core/store.js";

/** @import { DescriptionView, KeyView, RevisionView } from "../../core/schema.js" */

/** Changes within this time after a request share the next request. */
const PAUSE_MS = 150;
/** The status of a large service is costly, so the pause after a slow request is a multiple of it, up to a limit. */
const PAUSE_FACTOR = 4;
const PAUSE_MAX_MS = 3000;
/** A condition can change without an event. An object that is not converged is therefore also loaded on a timer. */
const RECHECK_MS = 3000;

/**
 * The latest response of a route. It sends one request at a time, and none while the tab is hidden.
 * @template T
 */
export class Resource {
  /** @type {T | undefined} */
  value;
  /** Why the last request failed. `value` is then older. */
  error = "";
  notFound = false;
  pauseMs = PAUSE_MS;

  #outdated = false;
  #busy = false;
  #timer = 0;

  /**
   * @param {string} path
   * @param {() => void} onLoad
   * @param {AbortSignal} signal
   * @param {(value: T) => boolean} [needsRecheck]
   */
  constructor(path, onLoad, signal, needsRecheck = () => false) {
    this.path = path;
    this.onLoad = onLoad;
    this.signal = signal;
    this.needsRecheck = needsRecheck;
    whileVisible(() => this.#loadWhileOutdated(), signal);
  }

  refresh() {
    this.#outdated = true;
    this.#loadWhileOutdated();
  }

  /** Forgets an object that no longer exists. */
  clear() {
    clearTimeout(this.#timer);
    this.#outdated = false;
    this.value = undefined;
    this.error = "";
  }

  async #loadWhileOutdated() {
    while (this.#outdated && !this.#busy && !this.signal.aborted && !document.hidden && store.online) {
      const started = performance.now();
      this.#outdated = false;
      this.#busy = true;
      await this.#load();
      const pause = Math.min(PAUSE_MAX_MS, Math.max(this.pauseMs, PAUSE_FACTOR * (performance.now() - started)));
      await sleep(pause);
      this.#busy = false;
    }
  }

  async #load() {
    clearTimeout(this.#timer);
    try {
      this.value = /** @type {T} */ (await get(this.path, this.signal));
      this.notFound = false;
      this.error = "";
    } catch (error) {
      this.notFound = error instanceof ApiError && error.status === 404;
      this.error = !this.notFound && error instanceof Error ? error.message : "";
      if (this.notFound) this.value = undefined;
    }
    if (this.signal.aborted) return;
    if (this.error || (this.value && this.needsRecheck(this.value))) {
      this.#timer = setTimeout(() => this.refresh(), RECHECK_MS);
    }
    this.onLoad();
  }
}

/**
 * The status of an object, as `skep describe` shows it.
 * @param {string} kind
 * @param {string} name
 * @param {() => void} onLoad
 * @param {AbortSignal} signal
 * @returns {Resource<DescriptionView>}
 */
export function statusResource(kind, name, onLoad, signal) {
  /** @param {DescriptionView} view */
  const isChanging = (view) =>
    !view.converged || view.volumes.some((volume) => volume.transfer || volume.stackBackups?.transfer);
  return new Resource(`/v1/${kind}s/${encodeURIComponent(name)}`, onLoad, signal, isChanging);
}

/** The status and the history of a workload, stack or group. */
export class Description {
  /**
   * The resources that are loaded again only when a rollout starts, stops or ends.
   * @type {Pick<Resource<unknown>, "refresh" | "clear">[]}
   */
  perRollout;
  #rollout = "";
  #wasListed = false;

  /**
   * @param {"workload" | "stack" | "group"} kind
   * @param {string} name
   * @param {() => void} onLoad
   * @param {AbortSignal} signal
   */
  constructor(kind, name, onLoad, signal) {
    const onStatus = () => {
      this.#followRollout();
      onLoad();
    };
    this.kind = kind;
    this.name = name;
    this.status = statusResource(kind, name, onStatus, signal);
    /** @type {Resource<RevisionView[]>} */
    this.history = new Resource(`${this.status.path}/history`, onLoad, signal);
    this.perRollout = [this.history];
  }

  /** A new object reaches the overview a moment after it is stored. Until then, only its status tells that it exists. */
  get mayAppear() {
    return !this.#wasListed && !this.status.notFound && !this.status.error && store.online;
  }

  /** @param {boolean} isListed Whether the overview has the object. */
  refresh(isListed) {
    this.#wasListed ||= isListed;
    if (isListed || !this.#wasListed) {
      this.status.refresh();
    } else {
      this.status.clear();
      this.#followRollout();
    }
  }

  #followRollout() {
    const view = this.status.value;
    const rollout = view ? rolloutState(view) : "";
    if (rollout === this.#rollout) return;
    this.#rollout = rollout;
    for (const resource of this.perRollout) {
      if (view) resource.refresh();
      else resource.clear();
    }
  }
}

/** @param {KeyView} view */
function rolloutState(view) {
  const progress = view.conditions.find((condition) => condition.type === "Progressing");
  return [view.generation, view.observedGeneration, view.converged, view.paused, progress?.reason].join();
}
