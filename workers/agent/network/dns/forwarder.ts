// Forwards DNS queries for names outside the cluster to the host's resolvers. Each query uses its own socket, so its
// source port cannot be guessed. Queries have a timeout and a concurrency limit. The host's resolv.conf is reloaded
// when it changes, so the host's split DNS keeps working.

import { randomInt } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import type { Clock } from "#ports/clock.ts";
import { ClientQuota } from "./client-quota.ts";
import { parseNameservers, parseSearchDomains } from "./resolv-conf.ts";
import { serverFailureFor } from "./respond.ts";

/** Timeout for one server. After it, the next server is tried. */
const SERVER_TIMEOUT_MS = 1_500;
const MAX_SERVERS = 3;
/** Without these limits, a flood of queries from some containers could block DNS for the others. */
const PENDING_QUERIES = { shared: 512, perClient: 128, guaranteed: 16 } as const;
const RELOAD_INTERVAL_MS = 2_000;
const DNS_PORT = 53;

export class Forwarder {
  readonly #clock: Clock;
  readonly #resolvConfPath: string;
  readonly #ownAddresses: () => ReadonlySet<string>;
  readonly #port: number;
  readonly #pending = new ClientQuota(PENDING_QUERIES);
  #servers: readonly string[] = [];
  #searchDomains: readonly string[] = [];
  #checked: Promise<void> | undefined;
  #checkedAtMs = -Infinity;
  #mtimeMs = -1;

  /** `ownAddresses` returns the addresses of davit's resolvers, which are never used as upstream servers. */
  constructor(clock: Clock, resolvConfPath: string, ownAddresses: () => ReadonlySet<string>, port = DNS_PORT) {
    this.#clock = clock;
    this.#resolvConfPath = resolvConfPath;
    this.#ownAddresses = ownAddresses;
    this.#port = port;
  }

  /**
   * Returns the upstream response, or a SERVFAIL response if there is none. Never rejects. `servers` overrides the
   * host's resolvers.
   */
  async forward(
    query: Uint8Array,
    client: string,
    transport: "udp" | "tcp",
    servers: readonly string[] | undefined,
  ): Promise<Uint8Array> {
    const release = this.#pending.take(client);
    if (release === undefined) return serverFailureFor(query);
    try {
      let errorResponse: Uint8Array | undefined;
      for (const server of (servers ?? (await this.#hostServers())).slice(0, MAX_SERVERS)) {
        const response = await this.#queryServer(server, query, transport);
        if (response !== undefined && !isServerError(response)) return response;
        errorResponse ??= response;
      }
      return errorResponse ?? serverFailureFor(query);
    } finally {
      release();
    }
  }

  async searchDomains(): Promise<readonly string[]> {
    await this.#checkFile();
    return this.#searchDomains;
  }

  async #hostServers(): Promise<readonly string[]> {
    await this.#checkFile();
    return this.#servers;
  }

  /** Queries that arrive together, as those for A and AAAA do, wait for the same check. */
  async #checkFile(): Promise<void> {
    const nowMs = this.#clock.bootMs();
    if (nowMs >= this.#checkedAtMs + RELOAD_INTERVAL_MS) {
      this.#checkedAtMs = nowMs;
      this.#checked = this.#readFileIfChanged();
    }
    await this.#checked;
  }

  async #readFileIfChanged(): Promise<void> {
    try {
      const { mtimeMs } = await stat(this.#resolvConfPath);
      if (mtimeMs !== this.#mtimeMs) {
        const text = await readFile(this.#resolvConfPath, "utf8");
        this.#servers = parseNameservers(text, this.#ownAddresses());
        this.#searchDomains = parseSearchDomains(text);
        this.#mtimeMs = mtimeMs;
      }
    } catch {
      // The file is missing or being replaced. Keep the last known servers.
    }
  }

  async #queryServer(server: string, query: Uint8Array, transport: "udp" | "tcp"): Promise<Uint8Array | undefined> {
    // Each query gets a random id, so an attacker who cannot see the query cannot forge the response.
    const upstreamQuery = Buffer.from(query);
    upstreamQuery.writeUInt16BE(randomInt(0x10000), 0);
    const { promise, resolve } = Promise.withResolvers<Uint8Array | undefined>();
    const onMessage = (bytes: Uint8Array): void => {
      if (!isResponseTo(upstreamQuery, bytes)) return;
      const response = Buffer.from(bytes);
      query.slice(0, 2).forEach((byte, offset) => (response[offset] = byte));
      resolve(response);
    };
    const timer = this.#clock.after(SERVER_TIMEOUT_MS, () => resolve(undefined));
    const close = await (transport === "udp" ? queryOverUdp : queryOverTcp)(
      server,
      this.#port,
      upstreamQuery,
      onMessage,
      () => resolve(undefined),
    );
    try {
      return await promise;
    } finally {
      timer.cancel();
      close();
    }
  }
}

type SendQuery = (
  server: string,
  port: number,
  query: Uint8Array,
  onMessage: (bytes: Uint8Array) => void,
  onFailure: () => void,
) => Promise<() => void>;

/**
 * Queries a server whose IPv6 address names an interface (`fe80::1%eth0`). Bun cannot connect a socket to such an
 * address, so the sender of the response is checked here.
 */
const queryScopedAddress: SendQuery = async (server, port, query, onMessage, onFailure) => {
  const socket = await Bun.udpSocket({
    hostname: "::",
    socket: {
      data: (_, bytes, fromPort, from) => {
        if (from === server && fromPort === port) onMessage(bytes);
      },
      error: () => onFailure(),
    },
  });
  socket.send(query, port, server);
  return () => socket.close();
};

const queryOverUdp: SendQuery = async (server, port, query, onMessage, onFailure) => {
  try {
    if (server.includes("%")) return await queryScopedAddress(server, port, query, onMessage, onFailure);
    // The socket is connected, so the kernel drops packets from other senders.
    const socket = await Bun.udpSocket({
      hostname: server.includes(":") ? "::" : "0.0.0.0",
      connect: { hostname: server, port },
      socket: { data: (_, bytes) => onMessage(bytes), error: () => onFailure() },
    });
    socket.send(query);
    return () => socket.close();
  } catch {
    onFailure();
    return () => {};
  }
};

const queryOverTcp: SendQuery = async (server, port, query, onMessage, onFailure) => {
  try {
    const reader = new TcpMessageReader(onMessage);
    const socket = await Bun.connect({
      hostname: server,
      port,
      socket: { data: (_, bytes) => reader.push(bytes), close: () => onFailure(), error: () => onFailure() },
    });
    socket.write(withLengthPrefix(query));
    return () => socket.end();
  } catch {
    onFailure();
    return () => {};
  }
};

/**
 * Whether the response is SERVFAIL, NOTIMP or REFUSED, in which case the next server is tried. As in glibc, NXDOMAIN is
 * a final answer.
 */
function isServerError(response: Uint8Array): boolean {
  return [2, 4, 5].includes((response[3] ?? 0) & 0x0f);
}

/** Whether `bytes` is a response to `query`: it has the same id and, if it includes a question, the same question. */
function isResponseTo(query: Buffer, bytes: Uint8Array): boolean {
  if (bytes.length < 12 || bytes[0] !== query[0] || bytes[1] !== query[1]) return false;
  if (((bytes[2] ?? 0) & 0x80) === 0) return false;
  const end = questionEnd(query);
  const hasSameQuestion = Buffer.from(bytes.subarray(12, end)).equals(query.subarray(12, end));
  return hasSameQuestion || bytes[5] === 0;
}

function questionEnd(query: Uint8Array): number {
  let offset = 12;
  while (offset < query.length && query[offset] !== 0) offset += (query[offset] ?? 0) + 1;
  return offset + 5;
}

/** Prefixes a DNS message with its length, as DNS over TCP requires. */
export function withLengthPrefix(message: Uint8Array): Uint8Array {
  const bytes = Buffer.alloc(message.length + 2);
  bytes.writeUInt16BE(message.length, 0);
  bytes.set(message, 2);
  return bytes;
}

/** Splits a TCP stream into length-prefixed DNS messages. */
export class TcpMessageReader {
  readonly #onMessage: (message: Uint8Array) => void;
  #buffer: Buffer = Buffer.alloc(0);

  constructor(onMessage: (message: Uint8Array) => void) {
    this.#onMessage = onMessage;
  }

  push(bytes: Uint8Array): void {
    this.#buffer = Buffer.concat([this.#buffer, bytes]);
    while (this.#buffer.length >= 2) {
      const end = 2 + this.#buffer.readUInt16BE(0);
      if (this.#buffer.length < end) return;
      const message = this.#buffer.subarray(2, end);
      this.#buffer = this.#buffer.subarray(end);
      this.#onMessage(message);
    }
  }
}
