// Recognises stack files, decodes files, and writes stored specs as YAML.

const STACK_KEY = String.raw`(?<quote>["']?)(?:services|include)\k<quote>[ \t]*:`;
const FLOW_TOKEN = new RegExp(String.raw`(?<key>${STACK_KEY})|"(?:[^"\\]|\\.)*"?|'[^']*'|#.*|[\w.-]+|[{}]`, "g");

/**
 * Whether the text has the top-level key `services` or `include`, as in `skep apply`. Works on invalid text too.
 * @param {string} source
 */
export function isStackFile(source) {
  const text = source.replace(/^\ufeff/, "");
  const first = /^(?!---|%)( *)([^\s#])/m.exec(text);
  if (!first) return false;
  if (first[2] !== "{") return new RegExp(`^${first[1]}${STACK_KEY}`, "m").test(text);
  let depth = 0;
  for (const token of text.slice(first.index).matchAll(FLOW_TOKEN)) {
    if (token.groups?.key && depth === 1) return true;
    depth += Number(token[0] === "{") - Number(token[0] === "}");
  }
  return false;
}

/**
 * The top-level name of a stack file, if it is a plain word.
 * @param {string} text
 */
export function stackNameIn(text) {
  return /^name:[ \t]+(["']?)([\w.-]+)\1[ \t]*(#.*)?$/m.exec(text)?.[2] ?? "";
}

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark as PowerShell writes it. Returns null for anything else.
 * @param {Uint8Array} bytes
 */
export function decodeText(bytes) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.subarray(0, 2).join()] ?? "utf-8";
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}

/**
 * Converts valid JSON to YAML. Works on tokens, because `JSON.parse` would round large numbers and reorder keys.
 * @param {string} json
 */
export function toYaml(json) {
  const tokens = json.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\]]|[^\s,:{}[\]]+/g) ?? [];
  let position = 0;
  const startsBlock = () => tokens[position] === "{" || tokens[position] === "[";

  /** @returns {string[]} The lines of the next value. */
  function value() {
    if (!startsBlock()) return [scalar(tokens[position++])];
    const isList = tokens[position++] === "[";
    const lines = [];
    while (tokens[position] !== (isList ? "]" : "}")) {
      const prefix = isList ? "-" : `${scalar(tokens[position++])}:`;
      const isInline = isList || !startsBlock();
      const inner = value();
      lines.push(isInline ? `${prefix} ${inner.shift()}` : prefix, ...inner.map((line) => `  ${line}`));
    }
    position++;
    return lines;
  }

  return `${value().join("\n")}\n`;
}

/** @param {string} token */
function scalar(token) {
  if (!token.startsWith('"')) return token;
  const text = String(JSON.parse(token));
  if (/^[a-z/][\w./@:=-]*(?<!:)$/i.test(text) && !/^(true|false|null|yes|no|on|off|y|n)$/i.test(text)) return text;
  const unprintable = /[\u007f-\u00a0\u2028\u2029\ufeff\ufffe\uffff]/g;
  return JSON.stringify(text).replace(unprintable, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
