// Encodes the subset of DER (ITU-T X.690) that certificates and certificate requests need. Pure.

/** Encodes one value as tag, length and content. */
export function der(tag: number, ...content: readonly Uint8Array[]): Uint8Array {
  const body = Buffer.concat(content);
  if (body.length < 0x80) return Buffer.concat([Buffer.from([tag, body.length]), body]);
  const lengthBytes = body.length < 0x100 ? [body.length] : [body.length >> 8, body.length & 0xff];
  return Buffer.concat([Buffer.from([tag, 0x80 | lengthBytes.length, ...lengthBytes]), body]);
}

export function sequence(...items: readonly Uint8Array[]): Uint8Array {
  return der(0x30, ...items);
}

/** Encodes a constructed, context-specific tag: `[number]` in ASN.1. */
export function tagged(number: number, ...items: readonly Uint8Array[]): Uint8Array {
  return der(0xa0 | number, ...items);
}

/** Encodes an object identifier such as "1.2.840.10045.4.3.2". */
export function oid(text: string): Uint8Array {
  const [first = 0, second = 0, ...rest] = text.split(".").map(Number);
  const bytes = [first * 40 + second];
  for (const part of rest) {
    const digits = [part & 0x7f];
    for (let remaining = part >>> 7; remaining > 0; remaining >>>= 7) digits.unshift((remaining & 0x7f) | 0x80);
    bytes.push(...digits);
  }
  return der(0x06, Buffer.from(bytes));
}

/** Encodes a non-negative integer of any size, given as big-endian bytes. */
export function integer(bytes: Uint8Array): Uint8Array {
  const start = bytes.findIndex((byte) => byte !== 0);
  const trimmed = start === -1 ? Buffer.from([0]) : Buffer.from(bytes.subarray(start));
  return der(0x02, (trimmed[0] ?? 0) >= 0x80 ? Buffer.concat([Buffer.from([0]), trimmed]) : trimmed);
}

export function bitString(bytes: Uint8Array): Uint8Array {
  return der(0x03, Buffer.from([0]), bytes);
}

export function octetString(bytes: Uint8Array): Uint8Array {
  return der(0x04, bytes);
}

export function utf8(text: string): Uint8Array {
  return der(0x0c, Buffer.from(text, "utf8"));
}

export function booleanTrue(): Uint8Array {
  return der(0x01, Buffer.from([0xff]));
}

/** Encodes milliseconds since 1970 as RFC 5280 requires: UTCTime (two-digit year) until 2049, then GeneralizedTime. */
export function time(ms: number): Uint8Array {
  const text = new Date(ms).toISOString().replace(/[-:T]|\.\d{3}/g, "");
  const needsFourDigitYear = Number(text.slice(0, 4)) >= 2050;
  return needsFourDigitYear ? der(0x18, Buffer.from(text)) : der(0x17, Buffer.from(text.slice(2)));
}

/** Encodes bytes as PEM: base64 in lines of 64 characters between the BEGIN and END lines. */
export function pem(label: string, bytes: Uint8Array): string {
  const lines =
    Buffer.from(bytes)
      .toString("base64")
      .match(/.{1,64}/g) ?? [];
  return `-----BEGIN ${label}-----\n${lines.join("\n")}\n-----END ${label}-----\n`;
}
