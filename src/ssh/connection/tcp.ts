// Opens the TCP connection to an SSH server, and explains why that has failed.

import { connect as connectTcp, isIP, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { DavitError } from "#core/base/errors.ts";
// oxlint-disable-next-line no-restricted-imports -- a plain function that the agent needs too, and no adapter
import { hasRouteTo } from "#system/has-route.ts";
import { ConnectError } from "../base/connect-error.ts";
import type { SshTarget } from "../base/target.ts";

export async function openSocket(target: SshTarget, timeoutMs: number): Promise<Socket> {
  try {
    return await connectSocket(target, timeoutMs);
  } catch (cause) {
    const version = isIP(target.host);
    if (version === 0 || (await hasRouteTo(target.host))) throw cause;
    throw new ConnectError(target, `this machine has no IPv${version} route to that address`, {
      kind: "host_unreachable",
      hint: `give this machine IPv${version}, or use another address of the host`,
      cause,
    });
  }
}

function connectSocket(target: SshTarget, timeoutMs: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connectTcp({ host: target.host, port: target.port, noDelay: true });
    const timer = setTimeout(() => fail(new Error(`no answer within ${timeoutMs / 1000} s`)), timeoutMs);
    function fail(error: Error): void {
      clearTimeout(timer);
      socket.destroy();
      reject(unreachableError(target, error));
    }
    socket.once("error", fail);
    socket.once("connect", () => {
      clearTimeout(timer);
      socket.off("error", fail);
      resolve(withJoinedWrites(socket));
    });
  });
}

/**
 * Joins all writes of one turn of the event loop. ssh2 writes the length, the content and the checksum of a message one
 * by one. Each would be a packet of its own, and the packets' headers would be most of an idle node's traffic.
 */
export function withJoinedWrites<Stream extends Duplex>(stream: Stream): Stream {
  const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
  stream.write = (...args: unknown[]): boolean => {
    if (stream.writableCorked === 0) {
      stream.cork();
      process.nextTick(() => stream.uncork());
    }
    return write(...args);
  };
  return stream;
}

function unreachableError(target: SshTarget, error: Error): DavitError {
  const code = (error as NodeJS.ErrnoException).code ?? "";
  if (code === "ECONNREFUSED") {
    return new ConnectError(target, `connection refused: no SSH server answers on port ${target.port}`, {
      kind: "host_unreachable",
      hint: "check the address, start its SSH server (`systemctl enable --now ssh`), or use the right port: user@host:port. If the host limits connections (ufw limit), wait 30 s",
      cause: error,
    });
  }
  if (code === "ENOTFOUND" || code === "EAI_AGAIN") {
    return new ConnectError(target, `the name ${target.host} cannot be resolved`, {
      kind: "host_unreachable",
      hint: "check the spelling, use an IP address, or add a HostName for it to ~/.ssh/config",
      cause: error,
    });
  }
  return new ConnectError(target, `the host cannot be reached: ${error.message}`, {
    kind: "host_unreachable",
    hint: "check that the host is running, that the address is right, and that no firewall blocks SSH",
    cause: error,
  });
}

/** Whether a host has refused a TCP connection, from this machine or from a jump host, whose sshd reports it as text. */
export function isRefused(error: unknown): boolean {
  if (error instanceof DavitError) return isRefused(error.cause);
  return error instanceof Error && /ECONNREFUSED|Connection refused/.test(error.message);
}
