// The colours and attributes of text, and the sequence that selects them (SGR).

/** @typedef {number | [number, number, number] | null} Colour An index of the palette, RGB, or the default. */
/** @typedef {Readonly<typeof PLAIN>} TextStyle */

export const PLAIN = {
  foreground: /** @type {Colour} */ (null),
  background: /** @type {Colour} */ (null),
  bold: false,
  faint: false,
  italic: false,
  underline: false,
  inverse: false,
  concealed: false,
  struck: false,
};

/** @type {Record<number, Partial<TextStyle>>} */
const ATTRIBUTES = {
  0: PLAIN,
  1: { bold: true },
  2: { faint: true },
  3: { italic: true },
  4: { underline: true },
  7: { inverse: true },
  8: { concealed: true },
  9: { struck: true },
  21: { underline: true },
  22: { bold: false, faint: false },
  23: { italic: false },
  24: { underline: false },
  27: { inverse: false },
  28: { concealed: false },
  29: { struck: false },
  39: { foreground: null },
  49: { background: null },
};
const [FOREGROUND, BACKGROUND, UNDERLINE_COLOUR] = [38, 48, 58];
const [RGB, INDEXED] = [2, 5];

/**
 * The style after `ESC [ PARAMETERS m`.
 * @param {TextStyle} style
 * @param {string} parameters
 * @returns {TextStyle}
 */
export function restyled(style, parameters) {
  if (!parameters || parameters === "0") return PLAIN;
  const next = { ...style };
  const remaining = parameters.split(";");
  while (remaining.length) {
    const [code, ...details] = (remaining.shift() ?? "").split(":").map(Number);
    if (code === FOREGROUND || code === BACKGROUND || code === UNDERLINE_COLOUR) {
      const colour = extendedColour(details.length ? details : takeColour(remaining));
      if (colour !== null && code === FOREGROUND) next.foreground = colour;
      if (colour !== null && code === BACKGROUND) next.background = colour;
    } else if (code === 4 && details.length) next.underline = details[0] !== 0;
    else Object.assign(next, ATTRIBUTES[code] ?? basicColour(code));
  }
  return next;
}

/** @param {number} code @returns {Partial<TextStyle> | undefined} */
function basicColour(code) {
  const [tens, index] = [Math.floor(code / 10), code % 10];
  if (index > 7) return;
  if (tens === 3 || tens === 9) return { foreground: tens === 3 ? index : index + 8 };
  if (tens === 4 || tens === 10) return { background: tens === 4 ? index : index + 8 };
}

/** Remove `5;INDEX` or `2;RED;GREEN;BLUE` from the start of the parameters. @param {string[]} parameters */
function takeColour(parameters) {
  return parameters.splice(0, Number(parameters[0]) === RGB ? 4 : 2).map(Number);
}

/** With colons, a colour space may precede the three channels. @param {number[]} details @returns {Colour} */
function extendedColour([kind, ...values]) {
  if (!values.every((value) => value <= 255)) return null;
  if (kind === INDEXED) return values[0] ?? null;
  const [red, green, blue] = values.length > 3 ? values.slice(1) : values;
  return kind === RGB && values.length >= 3 ? [red, green, blue] : null;
}
