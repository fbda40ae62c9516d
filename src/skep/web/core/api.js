// The client of skep's HTTP API: requests, event streams and WebSockets, each with the access key.

import { load } from "./storage.js";

/** @import { Problem } from './schema.js' */
/** @typedef {{type: string, id: string, data: unknown}} StreamEvent */
/**
 * @typedef {object} StreamOptions
 * @property {string} [lastEventId] Start after this event.
 * @property {number} [silenceSeconds] Reconnect if the server sends nothing for this long.
 * @property {(response: Response) => void} [onOpen] May throw ApiError.
 * @property {() => void} [onHeartbeat]
 * @property {(error: ApiError) => void} [onError] The connection broke, and will be retried.
 */

export const RETRY_MS = 1000;
/** Most streams have a heartbeat every 15 s. */
const SILENCE_SECONDS = 40;

export class ApiError extends Error {
  /** @param {number} status 0 if the server is unreachable. @param {Partial<Problem>} [body] */
  constructor(status, body = {}) {
    const fallback = status
      ? `the server returned HTTP ${status}`
      : "cannot reach the server: check that it is running";
    super(body.error ?? fallback);
    this.status = status;
    this.reason = body.reason ?? "Unavailable";
    this.faults = body.faults ?? [];
  }

  /** Whether the same request may succeed later. */
  get isTemporary() {
    return this.status === 0 || this.status >= 500;
  }
}

/**
 * Send a request. Throws ApiError unless it succeeds or is aborted.
 * @param {string} path
 * @param {RequestInit} [init]
 * @param {string} [key]
 */
export async function request(path, init = {}, key = load("key")) {
  const headers = new Headers(init.headers);
  if (key) headers.set("Authorization", `Bearer ${encodeURIComponent(key)}`);
  const response = await orUnreachable(fetch(path, { cache: "no-store", ...init, headers }), init.signal);
  if (!response.ok) throw new ApiError(response.status, await response.json().catch(() => ({})));
  return response;
}

/** The age of a response that was given while no server leads, or else null. @param {Response} response */
export function staleSeconds(response) {
  const age = response.headers.get("Skep-Stale");
  return age === null ? null : Number(age) || 0;
}

/** @template T @param {Promise<T>} transfer @param {AbortSignal | null} [signal] */
export async function orUnreachable(transfer, signal) {
  try {
    return await transfer;
  } catch {
    signal?.throwIfAborted();
    throw new ApiError(0);
  }
}

/** @param {string} path @param {AbortSignal} [signal] */
export function get(path, signal) {
  return send("GET", path, undefined, signal);
}

/**
 * Send and receive JSON.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 * @param {AbortSignal} [signal]
 * @returns {Promise<unknown>}
 */
export async function send(method, path, body, signal) {
  const content = body ? { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } } : {};
  const response = await request(path, { method, signal, ...content });
  return response.status === 204 ? null : orUnreachable(response.json(), signal);
}

/**
 * Follow server-sent events until the signal aborts or an `end` event arrives. A broken connection is resumed after the
 * last event. Throws ApiError if the server refuses the request.
 * @param {string | (() => string)} path
 * @param {(event: StreamEvent) => void} onEvent
 * @param {AbortSignal} signal
 * @param {StreamOptions} [options]
 */
export async function stream(path, onEvent, signal, options = {}) {
  let { lastEventId } = options;
  while (!signal.aborted) {
    try {
      const url = typeof path === "string" ? path : path();
      for await (const events of readEvents(url, signal, { ...options, lastEventId })) {
        for (const event of events) {
          lastEventId = event.id || lastEventId;
          onEvent(event);
          if (event.type === "end" || signal.aborted) return;
        }
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ApiError && error.isTemporary)) throw error;
      options.onError?.(error);
    }
    await sleep(RETRY_MS);
  }
}

/**
 * The events of one connection, in batches. Throws ApiError when the connection ends.
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {StreamOptions} options
 */
async function* readEvents(path, signal, { lastEventId, silenceSeconds = SILENCE_SECONDS, onOpen, onHeartbeat }) {
  const connection = new AbortController();
  const startTimeout = () => setTimeout(() => connection.abort(new ApiError(0)), silenceSeconds * 1000);
  let timeout = startTimeout();
  try {
    const headers = lastEventId ? { "Last-Event-ID": lastEventId } : undefined;
    const response = await request(path, { headers, signal: AbortSignal.any([signal, connection.signal]) });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    onOpen?.(response);
    let unparsed = "";
    while (reader) {
      const { value, done } = await orUnreachable(reader.read(), signal);
      if (done) break;
      clearTimeout(timeout);
      timeout = startTimeout();
      unparsed += value;
      if (!value.includes("\n")) continue;
      const blocks = unparsed.split("\n\n");
      unparsed = blocks.pop() ?? "";
      const events = blocks.flatMap(parseEvent);
      if (events.length) yield events;
      else if (blocks.length) onHeartbeat?.();
    }
    throw new ApiError(0);
  } finally {
    clearTimeout(timeout);
    connection.abort();
  }
}

/** @param {string} block @returns {StreamEvent[]} Empty for a comment. */
function parseEvent(block) {
  const lines = block.split("\n");
  /** @param {string} name */
  const field = (name) => lines.find((line) => line.startsWith(`${name}: `))?.slice(name.length + 2) ?? "";
  const data = field("data");
  return data ? [{ type: field("event") || "message", id: field("id"), data: JSON.parse(data) }] : [];
}

/** Open a WebSocket. Browsers cannot set its headers, so the key is a subprotocol. @param {string} path */
export function socket(path) {
  const key = load("key");
  const url = location.origin.replace("http", "ws") + path;
  const connection = new WebSocket(url, key ? ["skep", `skep.key.${key}`] : ["skep"]);
  connection.binaryType = "arraybuffer";
  return connection;
}

/**
 * Run a task whenever the tab is visible. All tabs share six connections, so hidden ones must not hold any.
 * @param {(signal: AbortSignal) => unknown} task Its signal aborts when the tab is hidden.
 * @param {AbortSignal} signal
 */
export function whileVisible(task, signal) {
  let visible = new AbortController();
  const restart = () => {
    visible.abort();
    visible = new AbortController();
    if (!document.hidden) task(AbortSignal.any([signal, visible.signal]));
  };
  document.addEventListener("visibilitychange", restart, { signal });
  restart();
}

/** @param {number} milliseconds @returns {Promise<void>} */
export function sleep(milliseconds) {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}
