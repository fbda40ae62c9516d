// Draws text in a program's colours. Programs do not know the page's theme, so unreadable colours are corrected.

import { h } from "../core/dom.js";
import { PLAIN } from "./text-style.js";

/** @import { Colour, TextStyle } from './text-style.js' */
/** @typedef {{text: number[], panel: number[], palette: number[][]}} Theme `text` and `panel` are as in base.css. */

const LIGHT = theme(
  "1a1c1e ffffff",
  "1a1c1e b12a18 1d7a46 875000 245cab 8f3aa3 0f7080 d4d6d8 5c6167 e0503a 35a566 e3b341 4f8fe6 bf68d4 2aa9bd ffffff",
);
const DARK = theme(
  "e4e6e8 16181b",
  "16181b ee6a54 5fb986 dca041 5f9df0 c883d9 4fb8c7 c9cdd2 7d858e ff8d78 82d6a6 f0cb7a 82b4f7 dfa6ec 7fd6e2 ffffff",
);
/** WCAG AA asks for 4.5. */
const CONTRAST = 4.6;
const CORRECTION_STEPS = 20;

/** @type {WeakMap<TextStyle, string>} */
const declarations = new WeakMap();

/** @param {string} text @param {TextStyle} style @param {string} [className] */
export function styledText(text, style, className) {
  if (style === PLAIN && !className) return text;
  if (!declarations.has(style)) declarations.set(style, css(style));
  return h("span", { class: className, style: declarations.get(style) || null }, text);
}

/** @param {TextStyle} style */
function css(style) {
  const lines = [style.underline && "underline", style.struck && "line-through"].filter(Boolean).join(" ");
  const hasBackground = style.background !== null || style.inverse;
  const hasColour = hasBackground || style.foreground !== null || style.faint || style.concealed;
  const [light, dark] = hasColour ? [colours(style, LIGHT), colours(style, DARK)] : [];
  /** @param {"text" | "ground"} part */
  const themed = (part) => `light-dark(rgb(${light?.[part]}), rgb(${dark?.[part]}))`;
  const properties = [
    hasColour && `color: ${style.concealed ? "transparent" : themed("text")}`,
    hasBackground && `background: ${themed("ground")}`,
    style.bold && "font-weight: 700",
    style.italic && "font-style: italic",
    lines && `text-decoration: ${lines}`,
  ];
  return properties.filter(Boolean).join(";");
}

/** @param {TextStyle} style @param {Theme} theme */
function colours(style, theme) {
  const pair = [channels(style.foreground, theme) ?? theme.text, channels(style.background, theme) ?? theme.panel];
  const [text, ground] = style.inverse ? pair.reverse() : pair;
  return { text: readable(style.faint ? mix(text, ground, 0.35) : text, ground), ground };
}

/** After 16 named colours, the palette has a cube of 6 × 6 × 6 and 24 greys. @param {Colour} colour @param {Theme} theme */
function channels(colour, theme) {
  if (typeof colour !== "number") return colour;
  if (colour < 16) return theme.palette[colour];
  if (colour >= 232) return Array(3).fill(8 + 10 * (colour - 232));
  return [36, 6, 1].map((unit) => Math.floor((colour - 16) / unit) % 6).map((level) => level && 55 + 40 * level);
}

/** Move a colour towards black or white until it stands out. @param {number[]} text @param {number[]} ground */
function readable(text, ground) {
  const [black, white] = [Array(3).fill(0), Array(3).fill(255)];
  const extreme = contrast(black, ground) > contrast(white, ground) ? black : white;
  for (let step = 0; step < CORRECTION_STEPS; step++) {
    const corrected = mix(text, extreme, step / CORRECTION_STEPS);
    if (contrast(corrected, ground) >= CONTRAST) return corrected;
  }
  return extreme;
}

/** @param {number[]} from @param {number[]} to @param {number} share */
function mix(from, to, share) {
  return from.map((value, index) => Math.round(value + (to[index] - value) * share));
}

/** The contrast ratio of WCAG. @param {number[]} first @param {number[]} second */
function contrast(first, second) {
  const ratio = (luminance(first) + 0.05) / (luminance(second) + 0.05);
  return Math.max(ratio, 1 / ratio);
}

/** @param {number[]} colour */
function luminance(colour) {
  const [red, green, blue] = colour.map((value) =>
    value <= 10 ? value / 255 / 12.92 : ((value / 255 + 0.055) / 1.055) ** 2.4,
  );
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

/** @param {string} defaults @param {string} named @returns {Theme} */
function theme(defaults, named) {
  const [text, panel, ...palette] = `${defaults} ${named}`
    .split(" ")
    .map((hex) => [0, 2, 4].map((start) => Number.parseInt(hex.slice(start, start + 2), 16)));
  return { text, panel, palette };
}
