// Validates values that the container engine would check only when it creates or starts a container. A value that every
// engine rejects is reported as a problem. A value that only some engines reject gets a warning, and so does a value
// that is accepted but cannot work. Pure.

import { isIP } from "node:net";
import { isSignal } from "#core/base/signal.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { readSortedUniqueList, readNonEmptyText } from "./fields.ts";
import type { ComposeReader } from "./reader.ts";

/** The capabilities of Linux 5.9. A newer engine may support more. */
const CAPABILITIES =
  "ALL AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM".split(
    " ",
  );
/** The lowest memory limit that the engine accepts. */
const MIN_MEMORY_BYTES = 6 * 1024 * 1024;
/** The longest hostname that Linux accepts. */
const MAX_HOSTNAME_BYTES = 64;

export function readStopSignal(reader: ComposeReader, node: ComposeNode, path: string): string | undefined {
  const text = readNonEmptyText(reader, node, path);
  if (text === undefined || isSignal(text)) return text;
  return reader.reportProblem(node.at, path, `'${text}' is not a signal, such as SIGTERM or 15`);
}

export function readCapabilities(reader: ComposeReader, node: ComposeNode, path: string): readonly string[] {
  const names = readSortedUniqueList(reader, node, path);
  for (const text of names) {
    const name = text.toUpperCase().replace(/^CAP_/, "");
    if (!CAPABILITIES.includes(name))
      reader.reportWarning(
        node.at,
        path,
        `'${text}' is not a known capability, and nodes may refuse it${reader.didYouMean(name, CAPABILITIES)}`,
      );
  }
  return names;
}

export function readDnsServers(reader: ComposeReader, node: ComposeNode, path: string): readonly string[] {
  const servers = reader.textList(node, path);
  for (const server of servers)
    if (isIP(server) === 0)
      reader.reportWarning(node.at, path, `'${server}' is not an IP address, so containers cannot use this DNS server`);
  return servers;
}

/**
 * Reads and validates a hostname. Swarm template placeholders such as {{.Task.Slot}} are expanded later, so the checks
 * skip them.
 */
export function readHostname(reader: ComposeReader, node: ComposeNode, path: string): string | undefined {
  const text = readNonEmptyText(reader, node, path);
  if (text === undefined) return undefined;
  const literalPart = text.replaceAll(/\{\{.*?\}\}/g, "");
  if (Buffer.byteLength(literalPart) > MAX_HOSTNAME_BYTES)
    return reader.reportProblem(node.at, path, `has more than ${MAX_HOSTNAME_BYTES} characters, which Linux refuses`);
  if (/[^\w.-]/.test(literalPart))
    reader.reportWarning(
      node.at,
      path,
      `'${text}' is not a host name: use only letters, digits and '-'; otherwise other services cannot use the name`,
    );
  return text;
}

export function readUser(reader: ComposeReader, node: ComposeNode, path: string): string | undefined {
  const text = readNonEmptyText(reader, node, path);
  if (text !== undefined && /\s/.test(text))
    reader.reportWarning(node.at, path, `'${text}' has a space in it: write a name or number, or USER:GROUP`);
  return text;
}

export function readWorkingDir(reader: ComposeReader, node: ComposeNode, path: string): string | undefined {
  const text = readNonEmptyText(reader, node, path);
  if (text === undefined || text.startsWith("/")) return text;
  return reader.reportProblem(node.at, path, `'${text}' is not an absolute path`);
}

type Memory = { readonly limitBytes: number; readonly reservedBytes: number };
type MemorySetting = { readonly node: ComposeNode; readonly path: string; readonly bytes: number };

/** Reads the memory limit and reservation. `deploy.resources` takes precedence over the older keys. 0 means not set. */
export function readMemory(
  reader: ComposeReader,
  service: MapNode,
  { limits, reservations }: { readonly limits: MapNode | undefined; readonly reservations: MapNode | undefined },
  path: string,
): Memory {
  const readSetting = (map: MapNode | undefined, key: string, keyPath: string): MemorySetting | undefined => {
    const node = get(map, key);
    const bytes = reader.bytes(node, keyPath);
    return node === undefined || bytes === undefined ? undefined : { node, path: keyPath, bytes };
  };
  const resourcesPath = `${path}.deploy.resources`;
  const limit =
    readSetting(limits, "memory", `${resourcesPath}.limits.memory`) ??
    readSetting(service, "mem_limit", `${path}.mem_limit`);
  const reservation =
    readSetting(reservations, "memory", `${resourcesPath}.reservations.memory`) ??
    readSetting(service, "mem_reservation", `${path}.mem_reservation`);
  if (limit !== undefined && isTooSmall(limit))
    reader.reportProblem(
      limit.node.at,
      limit.path,
      `${describeSmallSize(limit)}, and the engine refuses limits below 6m`,
    );
  if (reservation !== undefined && isTooSmall(reservation))
    reader.reportWarning(
      reservation.node.at,
      reservation.path,
      `${describeSmallSize(reservation)}, and nodes may refuse less than 6m`,
    );
  else if (reservation !== undefined && limit !== undefined && limit.bytes > 0 && reservation.bytes > limit.bytes)
    reader.reportWarning(
      reservation.node.at,
      reservation.path,
      "is more than the memory limit, and nodes may refuse that",
    );
  return { limitBytes: limit?.bytes ?? 0, reservedBytes: reservation?.bytes ?? 0 };
}

function isTooSmall({ bytes }: MemorySetting): boolean {
  return bytes > 0 && bytes < MIN_MEMORY_BYTES;
}

/** Describes a size that is too small. Below 1024 bytes, the user has probably forgotten the unit. */
function describeSmallSize({ bytes }: MemorySetting): string {
  return bytes < 1024 ? `is ${bytes} bytes, because it has no unit` : `is ${bytes} bytes`;
}
