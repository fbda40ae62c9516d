// Reads the files that the user opens or drops.

import { h } from "../../core/dom.js";
import { decodeText, isStackFile } from "./spec-text.js";

/** @import { Draft } from "./draft.js" */
/** @typedef {{name: string, bytes: Uint8Array, text: string | null}} LocalFile */

const FILE_BYTES_MAX = 1024 * 1024;

/** An error whose message is for the user. */
export class FileError extends Error {}

/**
 * A button that opens the browser's file picker.
 * @param {string} label
 * @param {(files: File[]) => void} onFiles
 */
export function fileButton(label, onFiles) {
  const input = h("input", { type: "file", multiple: true });
  input.addEventListener("change", () => {
    onFiles([...(input.files ?? [])]);
    input.value = "";
  });
  return h("button", { type: "button", onclick: () => input.click() }, label);
}

/**
 * @param {File} file
 * @returns {Promise<LocalFile>}
 */
async function read(file) {
  if (file.size > FILE_BYTES_MAX) throw new FileError(`Cannot read ${file.name}: it is larger than 1 MiB.`);
  const buffer = await file.arrayBuffer().catch(() => {
    throw new FileError(`Cannot read ${file.name}. If it is a folder, choose the files in it.`);
  });
  const bytes = new Uint8Array(buffer);
  return { name: file.name, bytes, text: decodeText(bytes) };
}

/**
 * Puts a spec or stack file into the draft, and attaches the files that belong to a stack file.
 * @param {Draft} draft
 * @param {File[]} chosen
 */
export async function openFiles(draft, chosen) {
  const files = await Promise.all(chosen.map(read));
  const others = isStackFile(draft.text)
    ? files.filter((file) => !pathsIn(draft.text, file.name).length && file.name !== ".env")
    : files;
  const stacks = others.filter((file) => isStackFile(file.text ?? ""));
  const [main, second] = stacks.length ? stacks : others;
  if (second) throw new FileError(`Open either ${main.name} or ${second.name}: the editor holds one file.`);
  if (main?.text === null) throw new FileError(`Cannot read ${main.name} as text. Save it as UTF-8.`);
  draft.text = main?.text ?? draft.text;
  for (const file of files) if (file !== main) attach(draft, file);
}

/**
 * @param {Draft} draft
 * @param {File[]} chosen
 */
export async function attachFiles(draft, chosen) {
  for (const file of await Promise.all(chosen.map(read))) attach(draft, file);
}

/**
 * Browsers do not reveal a file's folder, so its path comes from the stack file, unless that is ambiguous.
 * @param {Draft} draft
 * @param {LocalFile} file
 */
function attach(draft, file) {
  const paths = pathsIn(draft.text, file.name);
  const name = paths.length === 1 ? paths[0] : file.name;
  const text = btoa(Array.from(file.bytes, (byte) => String.fromCharCode(byte)).join(""));
  draft.files = [...draft.files.filter((other) => other.name !== name), { name, text, encoding: "base64" }];
}

/**
 * The relative paths in a stack file that end with this file name.
 * @param {string} text
 * @param {string} name
 */
function pathsIn(text, name) {
  const words = text.replace(/(^|\s)#.*/g, " ").split(/[\s"',[\]{}]+/);
  const paths = words.filter((word) => `/${word}`.endsWith(`/${name}`) && !/^\/|[:=]/.test(word));
  return [...new Set(paths.map((path) => path.replace(/^\.\//, "")))];
}
