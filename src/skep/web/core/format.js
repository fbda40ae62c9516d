// Formats and sorts names and numbers.

/** The start of a build's name, as in `model/builds/builds.py`. */
const BUILD_PREFIX = "127.0.0.2:0/";

/** `1 node`, `2 nodes`. @param {number} count @param {string} noun */
export function counted(count, noun) {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** `Both nodes`, `All 3 nodes`. @param {number} count At least 2. @param {string} noun */
export function allOf(count, noun) {
  return count === 2 ? `Both ${noun}s` : `All ${count} ${noun}s`;
}

/** A number with only the decimals that matter: `0.25`, `1.5`, `16`. @param {number} value */
export function amount(value) {
  return String(value < 10 ? Number(value.toFixed(value < 1 ? 2 : 1)) : Math.round(value));
}

/** `512 MiB`. @param {number} size */
export function bytes(size) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(size || 1) / 10));
  return `${amount(size / 1024 ** power)} ${units[power]}`;
}

/** `registry:5000/web` and `1`. The tag is empty if only a digest names the build. @param {string} image */
export function imageParts(image) {
  const [name = "", digest] = image.split("@");
  const [, repository = name, tag = digest ? "" : "latest"] = /^(.*):([^:/]+)$/.exec(name) ?? [];
  return { repository, tag };
}

/** The text with each build named as in plans: `build shop/web:TAG`. @param {string} text */
export function readableImages(text) {
  return text.replaceAll(BUILD_PREFIX, "build ");
}

/** The tag of an image reference, or the start of its digest if it has no tag. @param {string} image */
export function imageTag(image) {
  const [name = "", digest = ""] = image.split(/(?:^|@)sha256:/);
  return /:([^:/]+)$/.exec(name)?.[1] ?? (digest.slice(0, 12) || (image && "latest"));
}

/** Capitalize a sentence, unless its first word is a name such as `web.3`. @param {string} text */
export function capitalized(text) {
  return text.replace(/^(?!skep )[a-z](?=[a-z]*[:,]?( |$))/, (letter) => letter.toUpperCase());
}

/** The words of a filter, in lower case. @param {string} text */
export function filterWords(text) {
  return text.toLowerCase().split(/\s+/).filter(Boolean);
}

/** A sort key that puts `node2` before `node10`. A longer run of digits is taken for a hash. @param {string} name */
function naturalKey(name) {
  return name.replace(/(?<![0-9])[0-9]{1,4}(?![0-9a-z])/g, (number) => number.padStart(5, "0"));
}

/** @param {string} a @param {string} b */
function compare(a, b) {
  return a < b ? -1 : Number(a > b);
}

/** Compare names in natural order. @param {string} a @param {string} b */
export function byName(a, b) {
  return compare(naturalKey(a), naturalKey(b));
}

/**
 * The items in the natural order of their names.
 * @template T
 * @param {Iterable<T>} items
 * @param {(item: T) => string} nameOf
 */
export function sortedBy(items, nameOf) {
  const keyed = Array.from(items, (item) => ({ item, key: naturalKey(nameOf(item)) }));
  return keyed.sort((a, b) => compare(a.key, b.key)).map(({ item }) => item);
}

/** @template T @param {T[]} items @param {(item: T) => number} numberOf */
export function sum(items, numberOf) {
  return items.reduce((total, item) => total + numberOf(item), 0);
}
