// Converts keys and values between bytes, base64 (for JSON) and text (for display).

const read = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const write = new TextEncoder();

export const fromBase64 = (text) => Uint8Array.from(atob(text ?? ""), (letter) => letter.charCodeAt(0));

export const toBase64 = (bytes) => btoa(latin1(bytes));

/** Converts a key that the user has typed to bytes. An escape such as `\x00` stands for one byte. */
export function typed(text) {
  const parts = text.split(/(\\x[0-9a-fA-F]{2})/);
  const bytes = parts.map((part, index) => (index % 2 ? [parseInt(part.slice(2), 16)] : [...write.encode(part)]));
  return Uint8Array.from(bytes.flat());
}

/** The scripts in which a joiner or a non-joiner is part of the spelling. */
const JOINING_SCRIPTS = [
  "Arab",
  "Syrc",
  "Deva",
  "Beng",
  "Guru",
  "Gujr",
  "Orya",
  "Taml",
  "Telu",
  "Knda",
  "Mlym",
  "Sinh",
];
const JOINING = `[[${JOINING_SCRIPTS.map((script) => `\\p{sc=${script}}`).join("")}]&&[\\p{L}\\p{M}]]`;
/** Sequences whose invisible characters have a visible effect. */
const LEGIBLE = String.raw`\p{RGI_Emoji}|(?<=${JOINING})[\u200c\u200d](?=${JOINING})`;
/** Invisible characters, unusual spaces, and a backslash that would be read as an escape. */
const ILLEGIBLE = String.raw`[[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]--[ \t\n]]|\\(?=x\p{AHex}{2})`;
/** White space other than one space between words, and an accent that is not composed with its letter. */
const AMBIGUOUS = String.raw`[\t\n]|(?<!\S) | (?!\S)|(?<=[A-Za-z])\p{M}`;

const IN_VALUES = new RegExp(`(${LEGIBLE})|${ILLEGIBLE}`, "gv");
const IN_KEYS = new RegExp(`(${LEGIBLE})|${ILLEGIBLE}|${AMBIGUOUS}`, "gv");

/** Converts a key to text. Keys that differ only in invisible characters look different, and `typed` restores them. */
export const keyText = (bytes) => escaped(bytes, IN_KEYS);

/** Converts a value to text, which keeps its lines and its indentation. */
export const valueText = (bytes) => escaped(bytes, IN_VALUES);

/** Escapes what `pattern` matches outside its group. In binary data, it also escapes all bytes that are not ASCII. */
function escaped(bytes, pattern) {
  const escape = (text, encode) =>
    text.replace(pattern, (match, legible) => legible ?? encode(match).map(hex).join(""));
  try {
    return escape(read.decode(bytes), (match) => [...write.encode(match)]);
  } catch {
    const encode = (match) => [...match].map((letter) => letter.charCodeAt(0));
    return escape(latin1(bytes), encode).replace(/[\x80-\xff]/g, (letter) => hex(letter.charCodeAt(0)));
  }
}

const latin1 = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");

const hex = (byte) => `\\x${byte.toString(16).padStart(2, "0")}`;

/** Returns the range end for all keys with this prefix. A single zero byte means that the range has no end. */
export function behind(prefix) {
  const end = [...prefix];
  while (end.length && end.at(-1) === 255) end.pop();
  if (!end.length) return Uint8Array.of(0);
  end[end.length - 1] += 1;
  return Uint8Array.from(end);
}
