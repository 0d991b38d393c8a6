// Speaks both sides of the ssh-agent's protocol: listing keys, and signing. Keys and signatures pass through unread.
// ssh2's own code drops certificates and security keys (FIDO), and cuts the signatures of the latter.

import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { encodeNumber, encodeStrings, splitString } from "../base/key-encoding.ts";

const MESSAGE = { failure: 5, listKeys: 11, keys: 12, sign: 13, signature: 14 } as const;
const FLAG_BY_HASH = { sha256: 2, sha512: 4 } as const;
/** The limit of OpenSSH's agent. */
const MAX_MESSAGE_BYTES = 256 * 1024;
/** An agent may wait for its user. sshd ends a login after this time by default (LoginGraceTime). */
const ANSWER_TIMEOUT_MS = 120_000;

export type RsaHash = keyof typeof FLAG_BY_HASH;

export type SigningKey = {
  /** The public key or certificate. */
  readonly blob: Buffer;
  readonly comment: string;
  /** Resolves with the signature in SSH's format. */
  readonly sign: (data: Buffer, hash: RsaHash | undefined) => Promise<Buffer>;
};

export async function listAgentKeys(socketPath: string): Promise<readonly SigningKey[]> {
  const keys: SigningKey[] = [];
  for (let rest = (await ask(socketPath, encode(MESSAGE.listKeys), MESSAGE.keys)).subarray(4); rest.length > 0;) {
    const [blob, afterBlob] = splitString(rest);
    const [comment, afterComment] = splitString(afterBlob);
    keys.push({ blob, comment: comment.toString(), sign: (data, hash) => signWithAgent(socketPath, blob, data, hash) });
    rest = afterComment;
  }
  return keys;
}

export async function signWithAgent(
  socketPath: string,
  blob: Buffer,
  data: Buffer,
  hash: RsaHash | undefined,
): Promise<Buffer> {
  const flags = encodeNumber(hash === undefined ? 0 : FLAG_BY_HASH[hash]);
  return splitString(
    await ask(socketPath, encode(MESSAGE.sign, encodeStrings(blob, data), flags), MESSAGE.signature),
  )[0];
}

async function ask(socketPath: string, request: Buffer, expectedType: number): Promise<Buffer> {
  const socket = connect({ path: socketPath });
  socket.setTimeout(ANSWER_TIMEOUT_MS, () => socket.destroy(new Error("the ssh-agent got no approval in time")));
  socket.write(request);
  try {
    const { value } = await readMessages(socket).next();
    if (value?.[0] !== expectedType) throw new Error("the ssh-agent refused");
    return value.subarray(1);
  } finally {
    socket.destroy();
  }
}

/** Answers like an ssh-agent until the stream ends. Never rejects. */
export async function serveAsAgent(stream: Duplex, keys: () => readonly SigningKey[]): Promise<void> {
  stream.on("error", () => undefined);
  try {
    for await (const request of readMessages(stream))
      stream.write(await answer(request, keys()).catch(() => encode(MESSAGE.failure)));
  } catch {
    stream.destroy();
  }
}

async function answer(request: Buffer, keys: readonly SigningKey[]): Promise<Buffer> {
  if (request[0] === MESSAGE.listKeys)
    return encode(MESSAGE.keys, encodeNumber(keys.length), ...keys.map((key) => encodeStrings(key.blob, key.comment)));
  const [blob, rest] = splitString(request.subarray(1));
  const key = keys.find((one) => one.blob.equals(blob));
  if (request[0] !== MESSAGE.sign || key === undefined) return encode(MESSAGE.failure);
  const [data, flags] = splitString(rest);
  const hash = (["sha256", "sha512"] as const).find((name) => flags.readUInt32BE(0) === FLAG_BY_HASH[name]);
  return encode(MESSAGE.signature, encodeStrings(await key.sign(data, hash)));
}

function encode(type: number, ...parts: readonly Buffer[]): Buffer {
  return encodeStrings(Buffer.concat([Buffer.of(type), ...parts]));
}

async function* readMessages(stream: AsyncIterable<Buffer>): AsyncGenerator<Buffer, undefined> {
  let pending: Buffer = Buffer.alloc(0);
  for await (const chunk of stream) {
    pending = Buffer.concat([pending, chunk]);
    if (pending.length > MAX_MESSAGE_BYTES) throw new Error("the message is too long");
    while (pending.length >= 4 && pending.length >= 4 + pending.readUInt32BE(0)) {
      const [message, rest] = splitString(pending);
      pending = rest;
      yield message;
    }
  }
}
