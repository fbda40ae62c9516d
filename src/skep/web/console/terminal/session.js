// One shell: connects the exec WebSocket to an emulator, its view and its keyboard.

import { socket } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { capitalized } from "../../core/format.js";
import { askBeforeLeaving } from "../../core/router.js";
import { Emulator } from "./emulator.js";
import { Keyboard } from "./keyboard.js";
import { TerminalView } from "./view.js";

/**
 * @typedef {{type: "started", replica: string, node: string} | {type: "exit", code: number, error: string}
 *   | {type: "error", error: string}} ServerMessage
 */
/**
 * @typedef {object} Listener
 * @property {(replica: string, node: string) => void} onStart
 * @property {(outcome: string) => void} onEnd
 * @property {() => void} onLeave The user wants the focus to leave the terminal.
 */

const ENVIRONMENT = ["TERM=xterm-256color", "COLORTERM=truecolor"];
/** The server accepts up to 1 MiB. */
const MESSAGE_BYTES = 64 * 1024;
const SERVICE_RESTART = 1012;

export class ShellSession {
  #emulator = new Emulator(24, 80, (answer) => this.#send(answer));
  #view = new TerminalView(this.#emulator);
  #ended = new AbortController();
  #observer = new ResizeObserver(() => this.#resize());
  /** Input that was typed before the connection opened. */
  #early = "";
  #hasOpened = false;
  #listener;
  #socket;
  #keyboard;

  /** @param {string} replica @param {Listener} listener */
  constructor(replica, listener) {
    const { signal } = this.#ended;
    const actions = { send: (/** @type {string} */ input) => this.#send(input), leave: listener.onLeave };
    this.replica = replica;
    this.#listener = listener;
    this.#keyboard = new Keyboard(this.#view, this.#emulator, actions, signal);
    this.element = h("div", null, this.#view.element, this.#keyboard.extraKeys);
    this.#observer.observe(this.#view.element);
    this.#socket = socket(`/v1/workloads/${encodeURIComponent(replica)}/exec`);
    this.#socket.addEventListener("open", () => this.#start(), { signal });
    this.#socket.addEventListener("message", ({ data }) => this.#receive(data), { signal });
    this.#socket.addEventListener("close", ({ code }) => this.end(this.#lossOf(code)), { signal });
    // Keys of a shell mean something else outside it: Esc goes back, and Ctrl+W closes the tab.
    askBeforeLeaving(`Leave this screen? That ends the shell in ${replica}, and its unsaved work is lost.`, signal);
  }

  get hasEnded() {
    return this.#ended.signal.aborted;
  }

  focus() {
    this.#view.focus();
  }

  /** @param {string} outcome */
  end(outcome) {
    if (this.hasEnded) return;
    this.#ended.abort();
    this.#observer.disconnect();
    this.#socket.close();
    this.#view.draw();
    this.#listener.onEnd(outcome);
    this.#view.endInput();
    this.#keyboard.extraKeys.remove();
  }

  #start() {
    this.#fit();
    const { rows, columns } = this.#emulator.buffer;
    this.#tell({ type: "start", tty: true, stdin: true, env: ENVIRONMENT, rows: rows.length, columns });
    this.#hasOpened = true;
    this.#send(this.#early);
  }

  /** @param {ArrayBuffer | string} data */
  #receive(data) {
    if (typeof data !== "string") {
      this.#emulator.write(new Uint8Array(data, 1));
      return this.#view.drawSoon();
    }
    const message = /** @type {ServerMessage} */ (JSON.parse(data));
    if (message.type === "started") this.#listener.onStart(message.replica, message.node);
    if (message.type === "error") this.end(`${capitalized(message.error)}.`);
    if (message.type === "exit") {
      this.end(
        `The shell in ${this.replica} exited with code ${message.code}${message.error && `: ${message.error}`}.`,
      );
    }
  }

  /** @param {number} code */
  #lossOf(code) {
    if (!this.#hasOpened)
      return "Cannot connect: check that the server is running, and that any proxy allows WebSockets.";
    const cause = code === SERVICE_RESTART ? "The server closed the session" : "The connection to the server was lost";
    return `${cause}. Programs may still be running in ${this.replica}.`;
  }

  /** @param {string} input */
  #send(input) {
    if (!this.#hasOpened) this.#early += input;
    if (this.#socket.readyState !== WebSocket.OPEN) return;
    const bytes = new TextEncoder().encode(input);
    for (let start = 0; start < bytes.length; start += MESSAGE_BYTES) {
      this.#socket.send(bytes.subarray(start, start + MESSAGE_BYTES));
    }
  }

  /** @param {object} message */
  #tell(message) {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(message));
  }

  #resize() {
    const size = this.#fit();
    if (size && this.#hasOpened) this.#tell({ type: "resize", ...size });
  }

  /** Returns the size if it has changed. */
  #fit() {
    const size = this.#view.measure();
    const { rows, columns } = this.#emulator.buffer;
    this.#view.drawSoon();
    if (!size || (size.rows === rows.length && size.columns === columns)) return undefined;
    this.#emulator.resize(size.rows, size.columns);
    return size;
  }
}
