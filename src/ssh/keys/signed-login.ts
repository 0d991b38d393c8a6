// Lets ssh2 log in with any key that can sign, also with a certificate or a security key (FIDO). ssh2 would write their
// signatures wrongly, so this file sends the signed request itself (RFC 4252, 7). That needs private parts of ssh2.

import { BaseAgent, type Client, type ParsedKey, type SignCallback, type SigningRequestOptions, utils } from "ssh2";
import { convertSignature, sendPacket } from "ssh2/lib/protocol/utils.js";
import { encodeStrings, skipStrings, typeOfKey } from "../base/key-encoding.ts";
import type { RsaHash, SigningKey } from "./agent-protocol.ts";

type ClientInternals = {
  readonly _remoteVer: string;
  readonly _readyTimeout: ReturnType<typeof setTimeout>;
  readonly _protocol: {
    readonly _authsQueue: string[];
    readonly _packetRW: {
      readonly write: { readonly allocStart: number; alloc(bytes: number): Buffer; finalize(packet: Buffer): Buffer };
    };
  };
};

export function isOpenSshServer(client: Client): boolean {
  const { _remoteVer: software } = client as Client & ClientInternals;
  return software.startsWith("OpenSSH");
}

export function signWithPrivateKey(key: ParsedKey, data: Buffer, hash: RsaHash | undefined): Buffer {
  const algorithm = hash === undefined ? key.type : hash.replace("sha", "rsa-sha2-");
  return encodeStrings(algorithm, convertSignature(key.sign(data, hash), key.type));
}

/** Stops the time limit of the login during `work`, which may wait for a person. Afterwards the limit begins again. */
export async function withoutLoginTimeout<Result>(
  client: Client,
  timeoutMs: number,
  work: () => Promise<Result>,
): Promise<Result> {
  const { _readyTimeout: timer } = client as Client & ClientInternals;
  const postponing = setInterval(() => timer.refresh(), timeoutMs / 4).unref();
  try {
    return await work();
  } finally {
    clearInterval(postponing);
  }
}

/** Presents one key to ssh2 as an agent, so that keys are offered one at a time. */
export class SingleKeyAgent extends BaseAgent<ParsedKey> {
  readonly #client: Client;
  readonly #key: SigningKey;
  readonly #isRsaCertificate: boolean;

  constructor(client: Client, key: SigningKey) {
    super();
    this.#client = client;
    this.#key = key;
    this.#isRsaCertificate = typeOfKey(key.blob).startsWith("ssh-rsa-cert");
  }

  override getIdentities(callback: (error: Error | undefined, keys?: ParsedKey[]) => void): void {
    const { blob } = this.#key;
    const type = this.#isRsaCertificate ? "rsa-sha2-512-cert-v01@openssh.com" : typeOfKey(blob);
    // ssh2 accepts only keys from its own parser, but reads only these two fields.
    const anyKey = utils.parseKey(
      `ssh-ed25519 ${encodeStrings("ssh-ed25519", Buffer.alloc(32, 1)).toString("base64")}`,
    );
    callback(undefined, [Object.assign(anyKey, { type, getPublicSSH: () => blob }) as ParsedKey]);
  }

  override sign(
    _key: ParsedKey,
    data: Buffer,
    options: SigningRequestOptions | SignCallback,
    onFailure?: SignCallback,
  ): void {
    const asked = this.#isRsaCertificate ? "sha512" : (options as SigningRequestOptions).hash;
    this.#key
      .sign(data, asked === "sha1" ? undefined : asked)
      // The signed data is the session's ID, followed by the request.
      .then((signature) => this.#send(Buffer.concat([skipStrings(data, 1), encodeStrings(signature)])))
      .catch((cause: unknown) => onFailure?.(new Error("the key did not sign", { cause })));
  }

  #send(request: Buffer): void {
    const { _protocol: protocol } = this.#client as Client & ClientInternals;
    const { _authsQueue: openRequests, _packetRW: packets } = protocol;
    const packet = packets.write.alloc(request.length);
    packet.set(request, packets.write.allocStart);
    openRequests.push("publickey");
    sendPacket(protocol, packets.write.finalize(packet));
  }
}
