// Translates keys and pasted text into the input that xterm would send.

/** @typedef {{key: string} & Partial<Pick<KeyboardEvent, "code" | "ctrlKey" | "altKey" | "shiftKey">>} Key */

/** @type {Record<string, string>} */
const CURSOR_KEYS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };
/** @type {Record<string, string>} */
const LETTERED_KEYS = { ...CURSOR_KEYS, F1: "P", F2: "Q", F3: "R", F4: "S" };
/** @type {Record<string, number>} */
const NUMBERED_KEYS = {
  ...{ Insert: 2, Delete: 3, PageUp: 5, PageDown: 6 },
  ...{ F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21, F11: 23, F12: 24 },
};
/** @type {Record<string, string>} */
const CONTROL_KEYS = { Enter: "\r", Tab: "\t", Escape: "\x1b", Backspace: "\x7f" };
/** @type {Record<string, string>} Keys that stand for others with Ctrl. */
const WITH_CTRL = { " ": "@", 2: "@", 3: "[", 4: "\\", 5: "]", 6: "^", 7: "_", "/": "_", Backspace: "H" };

/**
 * Returns undefined for plain text, which comes from the text field, and for the browser's keys.
 * @param {Key} pressed
 * @param {boolean} applicationCursor
 */
export function keyInput(pressed, applicationCursor) {
  const { key, ctrlKey, altKey, shiftKey } = pressed;
  const modifiers = (shiftKey ? 1 : 0) + (altKey ? 2 : 0) + (ctrlKey ? 4 : 0);
  const suffix = modifiers ? `;${modifiers + 1}` : "";
  if (key in NUMBERED_KEYS) return `\x1b[${NUMBERED_KEYS[key]}${suffix}~`;
  if (key in LETTERED_KEYS) {
    if (modifiers) return `\x1b[1${suffix}${LETTERED_KEYS[key]}`;
    return `\x1b${key in CURSOR_KEYS && !applicationCursor ? "[" : "O"}${LETTERED_KEYS[key]}`;
  }
  if (key === "Tab" && shiftKey) return "\x1b[Z";
  const isAltText = altKey && !ctrlKey && [...key].length === 1;
  const text = (ctrlKey && controlCharacter(pressed)) || CONTROL_KEYS[key] || (isAltText ? key : undefined);
  return text && altKey ? `\x1b${text}` : text;
}

/** On a keyboard without Latin letters, the position of the key counts. @param {Key} pressed */
function controlCharacter({ key, code = "" }) {
  const letter = key.length === 1 && key > "~" ? /^Key(.)$/.exec(code)?.[1] : undefined;
  const name = WITH_CTRL[key] ?? letter ?? key;
  return /^[@-_a-z]$/.test(name) ? String.fromCharCode(name.charCodeAt(0) & 0x1f) : undefined;
}

/**
 * Control characters are removed, so that a text cannot end the bracket and run as commands.
 * @param {string} text
 * @param {boolean} isBracketed
 */
export function pasteInput(text, isBracketed) {
  const input = text.replace(/\r?\n/g, "\r").replace(/(?![\t\r])\p{Cc}/gu, "");
  return isBracketed ? `\x1b[200~${input}\x1b[201~` : input;
}
