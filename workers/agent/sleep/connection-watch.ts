// Watches a container's network interface on the host for new clients, with a packet socket (packet(7)). A
// filter in the kernel passes only the first packet of a connection, so a watch costs nothing while none arrives.
// Packets reach the interface only after they have passed the firewall, so a blocked client cannot wake a frozen
// container. This module calls libc, because Bun cannot open such a socket.

import { dlopen, ptr } from "bun:ffi";
import { close } from "node:fs";
import { parseCidr } from "#core/base/ip-address.ts";
import { PROBE_PORT } from "../peers/tcp-links.ts";
import type { WatchListener } from "./freezer.ts";

const AF_PACKET = 17;
/** SOCK_DGRAM, so that packets start with their IP header, with SOCK_NONBLOCK and SOCK_CLOEXEC. */
const SOCKET_TYPE = 2 | 0o4000 | 0o2000000;
const ETH_P_ALL = 3;
const SOL_SOCKET = 1;
const SO_ATTACH_FILTER = 26;
const F_DUPFD_CLOEXEC = 1_030;
const PROGRAM_HEAD_BYTES = 16;

/** The kernel's limit is 4,096 instructions. */
const MAX_UDP_PORTS = 1_000;

/** The packets that count: new TCP connections to `address`, and UDP to these ports, unless an insider sends them. */
export type Clients = {
  readonly address: string;
  readonly insiders: readonly string[];
  readonly udpPorts: readonly number[];
};

export type InterfaceWatch = { readonly change: (clients: Clients) => void; readonly stop: () => void };

/** One instruction of the kernel's packet filter (classic BPF). A comparison skips a number of instructions. */
type Instruction = readonly [operation: number, operand: number, skipIfEqual?: number, skipOtherwise?: number];

const PASS: Instruction = [0x06, 1];
const DROP: Instruction = [0x06, 0];

function onEqual(value: number, ...then: readonly Instruction[]): readonly Instruction[] {
  return [[0x15, value, 0, then.length], ...then];
}

function dropUnless(value: number): readonly Instruction[] {
  return [[0x15, value, 1, 0], DROP];
}

function filterFor({ address, insiders, udpPorts }: Clients): readonly Instruction[] {
  const numberOf = (text: string): number => parseCidr(`${text}/32`).base;
  const loadPort: Instruction = [0x48, 2];
  const tcp: readonly Instruction[] = [
    loadPort,
    ...onEqual(PROBE_PORT, DROP), // a probe of another node, which the kernel answers
    [0x50, 13], // load TCP's flags
    [0x54, 0x12], // keep SYN and ACK
    ...dropUnless(0x02), // only SYN
    PASS,
  ];
  return [
    [0x20, 0xfffff000], // load the packet's protocol
    ...dropUnless(0x0800), // IPv4
    [0x20, 16], // load the destination, because a bridge sends some packets to all its ports
    ...dropUnless(numberOf(address)),
    [0x20, 12], // load the source
    ...insiders.flatMap((insider) => onEqual(numberOf(insider), DROP)),
    [0xb1, 0], // find the end of the IP header
    [0x30, 9], // load the protocol inside
    ...onEqual(6, ...tcp),
    ...dropUnless(17), // UDP
    loadPort,
    ...udpPorts.slice(0, MAX_UDP_PORTS).flatMap((port) => onEqual(port, PASS)),
    udpPorts.length > MAX_UDP_PORTS ? PASS : DROP,
  ];
}

function openLibc() {
  return dlopen("libc.so.6", {
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    setsockopt: { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" },
    bind: { args: ["i32", "ptr", "u32"], returns: "i32" },
    fcntl: { args: ["i32", "i32", "i32"], returns: "i32" },
  }).symbols;
}

let libc: ReturnType<typeof openLibc> | undefined;

/** Watches what goes out through the host's interface with this index. */
export async function watchInterface(
  interfaceIndex: number,
  clients: Clients,
  listener: WatchListener,
): Promise<InterfaceWatch> {
  const { setsockopt, bind, fcntl, socket: openSocket } = (libc ??= openLibc());
  // With the protocol 0, the socket gets no packet until it has its filter and its interface.
  const fd = openSocket(AF_PACKET, SOCKET_TYPE, 0);
  if (fd < 0) throw new Error("the kernel refuses a packet socket");
  // The last close of a packet socket takes about 20 ms. Bun would close it on the main thread, so Bun gets a duplicate
  // of the descriptor. The original is closed last, by `close` on another thread.
  const release = (): void => close(fd, () => undefined);
  const change = (next: Clients): void => {
    if (setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, filterProgram(filterFor(next)), PROGRAM_HEAD_BYTES) !== 0)
      throw new Error("the kernel refuses a packet filter");
  };
  try {
    change(clients);
    const link = linkAddress(interfaceIndex);
    const duplicate = bind(fd, link, link.length) === 0 ? fcntl(fd, F_DUPFD_CLOEXEC, 0) : -1;
    if (duplicate < 0) throw new Error(`cannot watch the network interface ${interfaceIndex}`);
    const handlers = { data: () => listener("client"), close: () => listener("ended"), error: () => listener("ended") };
    // Bun's types describe this form of the options, but `connect` does not list it.
    const options: Bun.FdSocketOptions = { fd: duplicate, socket: handlers };
    const socket = await Bun.connect(options as unknown as Bun.TCPSocketConnectOptions);
    const stop = (): void => {
      socket.terminate();
      release();
    };
    return { change, stop };
  } catch (error) {
    release();
    throw error;
  }
}

/** Builds a struct sock_fprog, followed by the instructions that it points to. */
function filterProgram(filter: readonly Instruction[]): Buffer {
  const program = Buffer.alloc(PROGRAM_HEAD_BYTES + 8 * filter.length);
  program.writeUInt16LE(filter.length);
  program.writeBigUInt64LE(BigInt(ptr(program, PROGRAM_HEAD_BYTES)), 8);
  for (const [index, [operation, operand, skipIfEqual = 0, skipOtherwise = 0]] of filter.entries()) {
    const at = PROGRAM_HEAD_BYTES + 8 * index;
    program.writeUInt16LE(operation, at);
    program.set([skipIfEqual, skipOtherwise], at + 2);
    program.writeUInt32LE(operand, at + 4);
  }
  return program;
}

/** Builds a struct sockaddr_ll. */
function linkAddress(interfaceIndex: number): Buffer {
  const address = Buffer.alloc(20);
  address.writeUInt16LE(AF_PACKET);
  address.writeUInt16BE(ETH_P_ALL, 2);
  address.writeInt32LE(interfaceIndex, 4);
  return address;
}
