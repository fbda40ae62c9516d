// Splits a program's output into text, control characters and the escape sequences of ECMA-48.

/**
 * @typedef {object} Receiver
 * @property {(text: string) => void} print
 * @property {(character: string) => void} control
 * @property {(name: string) => void} [escape] For `ESC ( 0`, the name is `(0`.
 * @property {(name: string, parameters: string) => void} sequence For `ESC [ ? 1;7 h`, they are `?h` and `1;7`.
 */

const [BELL, CANCEL, SUBSTITUTE, ESCAPE] = ["\x07", "\x18", "\x1a", "\x1b"];
const TEXT = /\P{Cc}+/uy;
const SEQUENCE = /^([<=>?]?)([\d;:]*)([ -/]*)$/;
/** The introducers of window titles, clipboard requests and other strings. All of them are skipped. */
const STRING_STARTS = "]PX^_";
/** A longer sequence is invalid. */
const SEQUENCE_LENGTH = 256;

/** A sequence may be split across calls of `write`. */
export class EscapeParser {
  /** @type {"text" | "escape" | "sequence" | "string"} */
  #state = "text";
  #collected = "";
  #receiver;

  /** @param {Receiver} receiver */
  constructor(receiver) {
    this.#receiver = receiver;
  }

  /** @param {string} output */
  write(output) {
    for (let index = 0; index < output.length; ) {
      TEXT.lastIndex = index;
      const text = this.#state === "text" && TEXT.exec(output)?.[0];
      if (text) this.#receiver.print(text);
      else if (this.#state !== "text" && this.#state !== "string" && output[index] > "\x9f") {
        this.#state = "text";
        continue;
      } else this.#take(output[index]);
      index += text ? text.length : 1;
    }
  }

  /** @param {string} character */
  #take(character) {
    if (character === ESCAPE) this.#enter("escape");
    else if (character === CANCEL || character === SUBSTITUTE) this.#enter("text");
    else if (this.#state === "string") this.#state = character === BELL ? "text" : "string";
    else if (character < " " || character > "~") this.#receiver.control(character);
    else if (this.#state === "escape") this.#takeInEscape(character);
    else this.#takeInSequence(character);
  }

  /** @param {string} character */
  #takeInEscape(character) {
    if (character < "0") return this.#collect(character);
    const name = this.#collected + character;
    if (name === "[") return this.#enter("sequence");
    if (STRING_STARTS.includes(name)) return this.#enter("string");
    this.#enter("text");
    this.#receiver.escape?.(name);
  }

  /** @param {string} character */
  #takeInSequence(character) {
    if (character < "@") return this.#collect(character);
    const parts = this.#collected.length < SEQUENCE_LENGTH && SEQUENCE.exec(this.#collected);
    this.#enter("text");
    if (parts) this.#receiver.sequence(parts[1] + parts[3] + character, parts[2]);
  }

  /** @param {string} character */
  #collect(character) {
    if (this.#collected.length < SEQUENCE_LENGTH) this.#collected += character;
  }

  /** @param {"text" | "escape" | "sequence" | "string"} state */
  #enter(state) {
    this.#state = state;
    this.#collected = "";
  }
}
