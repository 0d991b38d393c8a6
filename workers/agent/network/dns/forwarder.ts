// Forwards DNS queries for names outside the cluster to the host's resolvers. Each query uses its own socket, so its
// source port cannot be guessed. Queries have a timeout and a concurrency limit. The host's resolv.conf is reloaded
// when it changes, so the host's split DNS keeps working.

import { randomInt } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import type { Clock } from "../../../../src/ports/clock.ts";
import { failureFor } from "./respond.ts";
import { nameserversIn } from "./resolv-conf.ts";

/** Timeout for one server. After it, the next server is tried. */
const TRY_MS = 1_500;
const MAX_SERVERS = 3;
/**
 * Limits on pending queries, in total and per client. A container that floods the resolver must not block DNS for the
 * others.
 */
const MAX_UNDER_WAY = 512;
const MAX_FOR_ONE = 128;
const RELOOK_MS = 2_000;
const DNS_PORT = 53;

export class Forwarder {
  readonly #clock: Clock;
  readonly #path: string;
  readonly #own: () => ReadonlySet<string>;
  readonly #port: number;
  readonly #underWay = new Map<string, number>();
  #count = 0;
  #servers: readonly string[] = [];
  #lookedAtMs = -Infinity;
  #changedMs = -1;

  /**
   * `path` is the host's resolv.conf. `ownAddresses` returns the addresses of davit's resolvers, which are never used
   * as upstream servers.
   */
  constructor(clock: Clock, path: string, own: () => ReadonlySet<string>, port = DNS_PORT) {
    this.#clock = clock;
    this.#path = path;
    this.#own = own;
    this.#port = port;
  }

  /**
   * Returns the upstream response, or a SERVFAIL response if there is none. Never rejects. `servers` overrides the
   * host's resolvers.
   */
  async ask(
    query: Uint8Array,
    asker: string,
    over: "udp" | "tcp",
    servers: readonly string[] | undefined,
  ): Promise<Uint8Array> {
    const underWay = this.#underWay.get(asker) ?? 0;
    if (this.#count >= MAX_UNDER_WAY || underWay >= MAX_FOR_ONE) return failureFor(query);
    this.#count++;
    this.#underWay.set(asker, underWay + 1);
    try {
      let refusal: Uint8Array | undefined;
      for (const server of (servers ?? (await this.#hostServers())).slice(0, MAX_SERVERS)) {
        const answer = await this.#askOne(server, query, over);
        if (answer !== undefined && !isRefusal(answer)) return answer;
        refusal ??= answer;
      }
      return refusal ?? failureFor(query);
    } finally {
      this.#count--;
      const left = (this.#underWay.get(asker) ?? 1) - 1;
      if (left === 0) this.#underWay.delete(asker);
      else this.#underWay.set(asker, left);
    }
  }

  async #hostServers(): Promise<readonly string[]> {
    const nowMs = this.#clock.bootMs();
    if (nowMs < this.#lookedAtMs + RELOOK_MS) return this.#servers;
    this.#lookedAtMs = nowMs;
    try {
      const { mtimeMs } = await stat(this.#path);
      if (mtimeMs !== this.#changedMs) {
        this.#servers = nameserversIn(await readFile(this.#path, "utf8"), this.#own());
        this.#changedMs = mtimeMs;
      }
    } catch {
      // The file is missing or being replaced. Keep the last known servers.
    }
    return this.#servers;
  }

  async #askOne(server: string, query: Uint8Array, over: "udp" | "tcp"): Promise<Uint8Array | undefined> {
    // Each query gets a random id, so an attacker who cannot see the query cannot forge the response.
    const sent = Buffer.from(query);
    sent.writeUInt16BE(randomInt(0x10000), 0);
    const { promise, resolve } = Promise.withResolvers<Uint8Array | undefined>();
    const take = (bytes: Uint8Array): void => {
      if (!answers(sent, bytes)) return;
      const answer = Buffer.from(bytes);
      query.slice(0, 2).forEach((byte, at) => (answer[at] = byte));
      resolve(answer);
    };
    const timer = this.#clock.after(TRY_MS, () => resolve(undefined));
    const close = await (over === "udp" ? askByUdp : askByTcp)(server, this.#port, sent, take, () =>
      resolve(undefined),
    );
    try {
      return await promise;
    } finally {
      timer.cancel();
      close();
    }
  }
}

type Ask = (
  server: string,
  port: number,
  query: Uint8Array,
  take: (bytes: Uint8Array) => void,
  fail: () => void,
) => Promise<() => void>;

/**
 * Queries a server whose address has a zone (`fe80::1%eth0`). Bun cannot connect a socket to such an address, so the
 * sender of the response is checked here.
 */
const askByLink: Ask = async (server, port, query, take, fail) => {
  const socket = await Bun.udpSocket({
    hostname: "::",
    socket: {
      data: (_, bytes, fromPort, from) => {
        if (from === server && fromPort === port) take(bytes);
      },
      error: () => fail(),
    },
  });
  socket.send(query, port, server);
  return () => socket.close();
};

const askByUdp: Ask = async (server, port, query, take, fail) => {
  try {
    if (server.includes("%")) return await askByLink(server, port, query, take, fail);
    // The socket is connected, so the kernel drops packets from other senders.
    const socket = await Bun.udpSocket({
      connect: { hostname: server, port },
      socket: { data: (_, bytes) => take(bytes), error: () => fail() },
    });
    socket.send(query);
    return () => socket.close();
  } catch {
    fail();
    return () => {};
  }
};

const askByTcp: Ask = async (server, port, query, take, fail) => {
  try {
    const frames = new TcpFrames(take);
    const socket = await Bun.connect({
      hostname: server,
      port,
      socket: { data: (_, bytes) => frames.push(bytes), close: () => fail(), error: () => fail() },
    });
    socket.write(framed(query));
    return () => socket.end();
  } catch {
    fail();
    return () => {};
  }
};

/**
 * Whether the response is SERVFAIL, NOTIMP or REFUSED, in which case the next server is tried. As in glibc, NXDOMAIN is
 * a final answer.
 */
function isRefusal(answer: Uint8Array): boolean {
  return [2, 4, 5].includes((answer[3] ?? 0) & 0x0f);
}

/** Whether `bytes` is a response to `query`: it has the same id and, if it includes a question, the same question. */
function answers(query: Buffer, bytes: Uint8Array): boolean {
  if (bytes.length < 12 || bytes[0] !== query[0] || bytes[1] !== query[1]) return false;
  if (((bytes[2] ?? 0) & 0x80) === 0) return false;
  const end = questionEnd(query);
  const isEcho = Buffer.from(bytes.subarray(12, end)).equals(query.subarray(12, end));
  return isEcho || bytes[5] === 0;
}

function questionEnd(query: Uint8Array): number {
  let at = 12;
  while (at < query.length && query[at] !== 0) at += (query[at] ?? 0) + 1;
  return at + 5;
}

/** Prefixes a DNS message with its length, as DNS over TCP requires. */
export function framed(message: Uint8Array): Uint8Array {
  const bytes = Buffer.alloc(message.length + 2);
  bytes.writeUInt16BE(message.length, 0);
  bytes.set(message, 2);
  return bytes;
}

/** Splits a TCP stream into length-prefixed DNS messages. */
export class TcpFrames {
  readonly #take: (message: Uint8Array) => void;
  #rest: Buffer = Buffer.alloc(0);

  constructor(take: (message: Uint8Array) => void) {
    this.#take = take;
  }

  push(bytes: Uint8Array): void {
    this.#rest = Buffer.concat([this.#rest, bytes]);
    while (this.#rest.length >= 2) {
      const end = 2 + this.#rest.readUInt16BE(0);
      if (this.#rest.length < end) return;
      const message = this.#rest.subarray(2, end);
      this.#rest = this.#rest.subarray(end);
      this.#take(message);
    }
  }
}
