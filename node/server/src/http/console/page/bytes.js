// Keys and values are bytes. JSON has them as base64, people as text.

const read = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const write = new TextEncoder();

export const fromBase64 = (text) => Uint8Array.from(atob(text ?? ""), (letter) => letter.charCodeAt(0));

export function toBase64(bytes) {
  let letters = "";
  for (const byte of bytes) letters += String.fromCharCode(byte);
  return btoa(letters);
}

/** The bytes of a typed key; `\x00` is the byte of that number, as it is shown. */
export function typed(text) {
  const parts = text.split(/(\\x[0-9a-fA-F]{2})/);
  const bytes = parts.map((part, index) => (index % 2 ? [parseInt(part.slice(2), 16)] : [...write.encode(part)]));
  return Uint8Array.from(bytes.flat());
}

/** Bytes as text if they are text, with invisible characters escaped. */
export function shown(bytes) {
  let text;
  try {
    text = read.decode(bytes);
  } catch {
    return [...bytes].map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : hex(byte))).join("");
  }
  // Characters that control a terminal, or the direction of text.
  return text.replace(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]/g, (sign) =>
    [...write.encode(sign)].map(hex).join(""),
  );
}

const hex = (byte) => `\\x${byte.toString(16).padStart(2, "0")}`;

/** The end of the range of all keys with this prefix; a single zero byte stands for the end of all keys. */
export function behind(prefix) {
  const end = [...prefix];
  while (end.length && end.at(-1) === 255) end.pop();
  if (!end.length) return Uint8Array.of(0);
  end[end.length - 1] += 1;
  return Uint8Array.from(end);
}
