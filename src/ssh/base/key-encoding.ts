// Reads and writes the values of which SSH's keys and messages consist (RFC 4251, 5). Does not import ssh2.

export function encodeNumber(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Writes each value behind its length. */
export function encodeStrings(...values: readonly (string | Uint8Array)[]): Buffer {
  return Buffer.concat(values.map((value) => Buffer.from(value)).flatMap((one) => [encodeNumber(one.length), one]));
}

/** Returns the first string and the bytes after it. Throws if the string is incomplete. */
export function splitString(bytes: Buffer): readonly [value: Buffer, rest: Buffer] {
  const end = 4 + bytes.readUInt32BE(0);
  if (end > bytes.length) throw new Error("the data ends too early");
  return [bytes.subarray(4, end), bytes.subarray(end)];
}

export function skipStrings(bytes: Buffer, count: number): Buffer {
  return count === 0 ? bytes : skipStrings(splitString(bytes)[1], count - 1);
}

export function typeOfKey(blob: Buffer): string {
  return splitString(blob)[0].toString();
}

/** Returns the key in a line "type base64 [comment]", or undefined for any other text. */
export function blobOfLine(text: string): Buffer | undefined {
  const [type = "", base64 = ""] = text.trim().split(/\s+/);
  const blob = Buffer.from(base64, "base64");
  const start = encodeStrings(type);
  return blob.indexOf(start) === 0 && blob.length > start.length ? blob : undefined;
}
