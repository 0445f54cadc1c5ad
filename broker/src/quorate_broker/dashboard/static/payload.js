// Shows the bytes of a key, value or header as text, JSON or hex, and lays out schemas.

const HEX_COLUMNS = 16;
const MAX_INDENT = 20;
const MAX_JOINED_LENGTH = 80;
const JSON_TOKENS = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/gs;
const BINARY = /[\0-\x08\x0e-\x1f\ufffd]/;

/** Formats the first `limit` bytes of { base64, size }. "auto" chooses a format that fits. */
export function decode({ base64, size, decoded }, format = "auto", limit = Infinity) {
  if (decoded && ["auto", "json"].includes(format)) return decode(decoded, "json", limit);
  const data = Uint8Array.from(atob(base64).slice(0, limit), (byte) => byte.charCodeAt(0));
  const isCut = data.length < size;
  const end = isCut ? ` … (${size} bytes in total)` : "";
  const text = new TextDecoder().decode(data, { stream: isCut });
  if (format === "hex" || (format === "auto" && BINARY.test(text))) return hex(data) + end;
  return (format !== "text" && isJson(text) ? indent(text) : text) + end;
}

/** Splits a schema into lines. JSON is indented, with each short definition on one line. */
export function schemaLines(schema) {
  if (!isJson(schema)) return schema.trimEnd().split(/\r?\n/);
  const lines = [];
  const starts = [];
  for (const line of indent(schema).split("\n")) {
    if (/[{[]$/.test(line)) starts.push(lines.length);
    lines.push(line);
    if (!/^ *[}\]],?$/.test(line)) continue;
    const start = starts.pop() ?? 0;
    if (starts.length < 2 || lines.length - start > MAX_JOINED_LENGTH) continue;
    const inner = lines.slice(start + 1, -1).map((one) => one.trim());
    const joined = lines[start] + inner.join(" ") + line.trim();
    const fits = joined.replace(/,$/, "").trim().length <= MAX_JOINED_LENGTH;
    if (fits) lines.splice(start, Infinity, joined);
  }
  return lines;
}

function hex(data) {
  const separator = (index) => (index % HEX_COLUMNS ? " " : "\n");
  const parts = Array.from(data, (byte, at) => separator(at) + byte.toString(16).padStart(2, "0"));
  return parts.join("").trim();
}

function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

// Changes only white space, because re-encoding would round large integers and drop repeated names.
function indent(json) {
  let depth = 0;
  const newLine = (step) => `\n${"  ".repeat(Math.min((depth += step), MAX_INDENT))}`;
  const space = (token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    return token === ":" ? ": " : token;
  };
  return json.match(JSON_TOKENS).map(space).join("");
}
