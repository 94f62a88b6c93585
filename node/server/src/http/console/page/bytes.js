// Converts keys and values between bytes, base64 (for JSON) and text (for display).

const read = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const write = new TextEncoder();

export const fromBase64 = (text) => Uint8Array.from(atob(text ?? ""), (letter) => letter.charCodeAt(0));

export function toBase64(bytes) {
  let letters = "";
  for (const byte of bytes) letters += String.fromCharCode(byte);
  return btoa(letters);
}

/** Converts a key that the user has typed to bytes. An escape such as `\x00` stands for one byte. */
export function typed(text) {
  const parts = text.split(/(\\x[0-9a-fA-F]{2})/);
  const bytes = parts.map((part, index) => (index % 2 ? [parseInt(part.slice(2), 16)] : [...write.encode(part)]));
  return Uint8Array.from(bytes.flat());
}

/** Converts bytes to text for display. Invisible characters and binary data are escaped. */
export function shown(bytes) {
  let text;
  try {
    text = read.decode(bytes);
  } catch {
    return [...bytes].map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : hex(byte))).join("");
  }
  // Escape control characters, and characters that change the direction of text.
  return text.replace(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]/g, (sign) =>
    [...write.encode(sign)].map(hex).join(""),
  );
}

const hex = (byte) => `\\x${byte.toString(16).padStart(2, "0")}`;

/** Returns the range end for all keys with this prefix. A single zero byte means that the range has no end. */
export function behind(prefix) {
  const end = [...prefix];
  while (end.length && end.at(-1) === 255) end.pop();
  if (!end.length) return Uint8Array.of(0);
  end[end.length - 1] += 1;
  return Uint8Array.from(end);
}
