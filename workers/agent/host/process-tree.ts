// Reads from /proc what a process and its descendants do. For a container, that is its own program: health checks and
// sidecars are no descendants of it, although they share its cgroup or its network.

import { readdirSync } from "node:fs";
import { readTextOrEmpty } from "#disk/read-file.ts";
import { type ListeningSocket, readListenersOfProcess, socketInodesOf } from "./listening.ts";
import { statFieldsOf } from "./live-containers.ts";

/** `readBytes` include reads from the page cache and from pipes. `diskBytes` are reads from and writes to a disk. */
export type WorkCounters = { readonly cpuMs: number; readonly readBytes: number; readonly diskBytes: number };

/** /proc counts in hundredths of a second on all architectures that davit supports. */
const TICK_MS = 10;
const PARENT_FIELD_INDEX = 1;
/** User and system time, of the process and of its ended children. */
const TIME_FIELD_INDEXES = [11, 12, 13, 14];

/** Returns undefined if the process has ended, or the kernel does not count its input and output. */
export function readWork(pid: number, procDir: string = "/proc"): WorkCounters | undefined {
  const read = (id: number, file: string): string => readTextOrEmpty(`${procDir}/${id}/${file}`, "latin1");
  if (read(pid, "io") === "") return undefined;
  const sums = { cpuMs: 0, readBytes: 0, diskBytes: 0 };
  for (const id of treeOf(pid, procDir)) {
    const fields = statFieldsOf(read(id, "stat"));
    const io = read(id, "io");
    const bytes = (name: string): number => Number(new RegExp(`^${name}: (\\d+)`, "m").exec(io)?.[1] ?? 0);
    for (const index of TIME_FIELD_INDEXES) sums.cpuMs += Number(fields[index] ?? 0) * TICK_MS;
    sums.readBytes += bytes("rchar");
    sums.diskBytes += bytes("read_bytes") + bytes("write_bytes");
  }
  return sums;
}

/** Returns the TCP sockets on which the process or a descendant listens. */
export function readOwnListeners(pid: number): readonly ListeningSocket[] {
  const inodes = new Set([...treeOf(pid, "/proc")].flatMap((id) => socketInodesOf(String(id))));
  const all = [...readListenersOfProcess(pid, "tcp"), ...readListenersOfProcess(pid, "tcp6")];
  return all.filter(({ inode }) => inodes.has(inode));
}

/** Whether the process has no handler for the signal. The first process of a container then never gets it. */
export function lacksSignalHandler(pid: number, signal: number, procDir: string = "/proc"): boolean {
  const mask = /^SigCgt:\s+([0-9a-f]+)/m.exec(readTextOrEmpty(`${procDir}/${pid}/status`, "latin1"))?.[1];
  return mask !== undefined && (BigInt(`0x${mask}`) & (1n << BigInt(signal - 1))) === 0n;
}

function treeOf(pid: number, procDir: string): ReadonlySet<number> {
  const children = Map.groupBy(readdirSync(procDir).map(Number).filter(Number.isInteger), (id) =>
    Number(statFieldsOf(readTextOrEmpty(`${procDir}/${id}/stat`, "latin1"))[PARENT_FIELD_INDEX]),
  );
  const tree = new Set([pid]);
  for (const id of tree) for (const child of children.get(id) ?? []) tree.add(child);
  return tree;
}
