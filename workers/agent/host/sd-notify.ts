// Sends notifications to systemd over NOTIFY_SOCKET (sd_notify(3)). It calls libc, because neither Bun nor node:dgram
// can send a datagram on a Unix socket. Without systemd it does nothing.

import { dlopen, FFIType, ptr } from "bun:ffi";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_CLOEXEC = 0o2000000;

export interface SdNotify {
  /** READY=1: the agent's sockets accept connections. */
  ready(): void;
  status(text: string): void;
  /** WATCHDOG=1: the main loop is alive. */
  pingWatchdog(): void;
  stopping(): void;
  /** EXTEND_TIMEOUT_USEC=: asks systemd to wait for another `ms` from now. */
  extendTimeout(ms: number): void;
}

/** `socketPath` is the value of NOTIFY_SOCKET. A leading @ means an abstract socket. */
export function createSdNotify(socketPath: string | undefined): SdNotify {
  const send = socketPath === undefined || socketPath === "" ? () => {} : createSender(socketPath);
  return {
    ready: () => send("READY=1"),
    status: (text) => send(`STATUS=${text.replaceAll("\n", " ")}`),
    pingWatchdog: () => send("WATCHDOG=1"),
    stopping: () => send("STOPPING=1"),
    extendTimeout: (ms) => send(`EXTEND_TIMEOUT_USEC=${ms * 1_000}`),
  };
}

function createSender(socketPath: string): (text: string) => void {
  const { symbols } = dlopen("libc.so.6", {
    socket: { args: [FFIType.i32, FFIType.i32, FFIType.i32], returns: FFIType.i32 },
    sendto: {
      args: [FFIType.i32, FFIType.ptr, FFIType.u64, FFIType.i32, FFIType.ptr, FFIType.u32],
      returns: FFIType.i64,
    },
  });
  const socket = symbols.socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  const address = socketAddress(socketPath);
  return (text) => {
    const bytes = Buffer.from(text);
    symbols.sendto(socket, ptr(bytes), bytes.length, 0, ptr(address), address.length);
  };
}

/**
 * Builds a struct sockaddr_un: the address family, then the path. An abstract name starts with a zero byte and has no
 * terminating zero.
 */
export function socketAddress(path: string): Buffer {
  const isAbstract = path.startsWith("@");
  const name = Buffer.from(isAbstract ? `\0${path.slice(1)}` : `${path}\0`);
  const family = Buffer.alloc(2);
  family.writeUInt16LE(AF_UNIX);
  return Buffer.concat([family, name]);
}
