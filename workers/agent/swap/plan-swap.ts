// Decides whether a node can get davit's swap, and which piece of it is added or removed next. Swap cannot be resized
// while it is in use, so it grows in pieces. Pure.

import { type DiskSpace, lowDiskReason } from "#core/model/nodes/low-disk.ts";
import { PIECE_PREFIX, type SwapArea } from "../host/swap-areas.ts";
import type { HostMemory } from "../host/task-memory.ts";

/** What can be known without running a program. */
export type SwapFacts = {
  readonly areas: readonly SwapArea[];
  /** The pieces that have a file or a device, whether or not they are in use. */
  readonly pieces: readonly string[];
  readonly disk: DiskSpace;
  readonly isContainer: boolean;
  readonly hasCgroupV2: boolean;
  readonly hasSwapAccounting: boolean;
  readonly hasDmCrypt: boolean;
  readonly hasDmsetup: boolean;
  readonly hasSafeFileSystem: boolean;
};

/** `stackBytes` is the memory of the stacks that sleep, also in swap. It is undefined if the node has no such stack. */
export type SwapNeed = { readonly memory: HostMemory; readonly stackBytes: number | undefined };

export type SwapStep =
  | { readonly kind: "add"; readonly piece: string; readonly bytes: number }
  | { readonly kind: "remove"; readonly piece: string };

const MIB = 1024 ** 2;
/** A host with less memory gets a first piece of that size. The swap stays half of this ahead of the stacks. */
const FIRST_PIECE_BYTES = 1024 * MIB;
const MIN_PIECE_BYTES = 128 * MIB;
/** The kernel allows between 23 and 32 areas. */
const MAX_PIECES = 16;
/** Without a limit, a leak in such a stack would take the disk before the memory guard ends it. */
const MAX_TIMES_MEMORY = 8;
/** A piece leaves this many times the room at which davit warns of a low disk. */
const DISK_MARGIN = 1.5;
/** The part of the memory that must still be available when a piece's pages have come back. */
const KEPT_MEMORY_FRACTION = 0.15;

const OBSTACLES: readonly (readonly [applies: (facts: SwapFacts) => boolean, reason: string])[] = [
  [({ isContainer }) => isContainer, "the host is itself a container, and shares its kernel"],
  [
    ({ hasCgroupV2 }) => !hasCgroupV2,
    "the host lacks cgroup v2 with memory_recursiveprot, which Debian 11, Ubuntu 22.04 and RHEL 9 have: add swap of your own",
  ],
  [
    ({ hasSwapAccounting }) => !hasSwapAccounting,
    "the kernel does not count swap by cgroup: boot it with cgroup_enable=memory swapaccount=1",
  ],
  [({ hasDmCrypt }) => !hasDmCrypt, "the kernel lacks the module dm-crypt, which encrypts the swap"],
  [
    ({ hasSafeFileSystem }) => !hasSafeFileSystem,
    "the agent's state folder is not on ext4 or XFS, and swap on other file systems can hang the host",
  ],
  [
    ({ hasDmsetup }) => !hasDmsetup,
    "the program dmsetup is missing: install the package dmsetup (device-mapper with dnf)",
  ],
  [({ disk }) => !leavesRoom(disk, MIN_PIECE_BYTES), "the disk of the agent's state folder has too little free space"],
];

/** Returns why davit cannot add swap to this host. */
export function swapObstacle(facts: SwapFacts): string | undefined {
  return OBSTACLES.find(([applies]) => applies(facts))?.[1];
}

export function planSwap(facts: SwapFacts, need: SwapNeed): SwapStep | undefined {
  // The pieces that a container sees belong to the machine around it.
  if (facts.isContainer) return undefined;
  // A reboot or a killed agent has left it, and its key is lost or was never used.
  const leftover = facts.pieces.find((name) => !facts.areas.some(({ piece }) => piece === name));
  if (leftover !== undefined) return { kind: "remove", piece: leftover };
  const hasOwnSwap = facts.areas.some(({ piece }) => piece === undefined);
  const wantedBytes = hasOwnSwap ? 0 : wantedBytesOf(need);
  return planRemoval(facts, need.memory, wantedBytes) ?? planAddition(facts, need.memory, wantedBytes);
}

function wantedBytesOf({ memory, stackBytes }: SwapNeed): number {
  return stackBytes === undefined ? 0 : stackBytes + firstPieceBytes(memory) / 2;
}

function firstPieceBytes({ totalBytes }: HostMemory): number {
  return Math.min(totalBytes, FIRST_PIECE_BYTES);
}

function sizeOf(areas: readonly SwapArea[]): number {
  return areas.reduce((sum, { bytes }) => sum + bytes, 0);
}

function leavesRoom({ freeBytes, totalBytes }: DiskSpace, bytes: number): boolean {
  return lowDiskReason({ freeBytes: (freeBytes - bytes) / DISK_MARGIN, totalBytes }) === undefined;
}

/** A piece goes if the rest is twice what is wanted, or if the disk is low. But its pages must fit in memory. */
function planRemoval({ areas, disk }: SwapFacts, memory: HostMemory, wantedBytes: number): SwapStep | undefined {
  const isDiskLow = lowDiskReason(disk) !== undefined;
  const roomBytes = Math.max(0, memory.availableBytes - memory.totalBytes * KEPT_MEMORY_FRACTION);
  const pieces = areas.filter(({ piece }) => piece !== undefined);
  // The kernel fills the last piece last.
  const { piece } =
    pieces.findLast((area) => {
      const others = pieces.filter((other) => other !== area);
      return area.usedBytes <= roomBytes && (isDiskLow || sizeOf(others) >= 2 * wantedBytes);
    }) ?? {};
  return piece === undefined ? undefined : { kind: "remove", piece };
}

function planAddition(facts: SwapFacts, memory: HostMemory, wantedBytes: number): SwapStep | undefined {
  const { areas, pieces, disk } = facts;
  const size = sizeOf(areas);
  if (size >= wantedBytes || pieces.length >= MAX_PIECES || swapObstacle(facts) !== undefined) return undefined;
  let bytes = Math.min(Math.max(firstPieceBytes(memory), size / 2), memory.totalBytes * MAX_TIMES_MEMORY - size);
  if (bytes < MIN_PIECE_BYTES) return undefined;
  while (!leavesRoom(disk, bytes)) bytes = Math.max(MIN_PIECE_BYTES, bytes / 2);
  let number = 1;
  while (pieces.includes(`${PIECE_PREFIX}${number}`)) number++;
  return { kind: "add", piece: `${PIECE_PREFIX}${number}`, bytes: Math.floor(bytes / MIB) * MIB };
}
