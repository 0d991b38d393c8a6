// Sends commands to HAProxy's workers through its master socket. Each command uses a new connection, because the master
// reads only the first line.

import { createConnection } from "node:net";
import { DavitError } from "#core/base/errors.ts";

/** Timeout for a response. A proxy that takes longer is hung or reloading. */
const RESPONSE_TIMEOUT_MS = 5_000;

/** Addresses HAProxy's master process instead of a worker. */
export const MASTER = "master";

export interface ProxySocket {
  /**
   * Sends a command to a worker (by pid) or to MASTER and returns the response. Rejects if the proxy does not respond;
   * the system's error, if any, is the cause.
   */
  send(worker: string, command: string): Promise<string>;
}

/** Creates a client for the master's Unix socket at `path`. */
export function createProxySocket(path: string): ProxySocket {
  return { send: (worker, command) => send(path, worker === MASTER ? command : `@!${worker} ${command}`) };
}

function send(path: string, command: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = createConnection({ path });
    const chunks: Buffer[] = [];
    const fail = (reason: string, cause?: unknown): void => {
      socket.destroy();
      reject(new DavitError("unavailable", `cannot query the ingress proxy: ${reason}`, { cause }));
    };
    socket.setTimeout(RESPONSE_TIMEOUT_MS, () => fail(`no answer within ${RESPONSE_TIMEOUT_MS / 1_000} s`));
    socket.on("error", (error) => fail(error.message, error));
    socket.on("data", (chunk: Buffer) => chunks.push(chunk));
    socket.on("close", () => resolve(Buffer.concat(chunks).toString("utf8")));
    socket.on("connect", () => socket.end(`${command}\n`));
  });
}
