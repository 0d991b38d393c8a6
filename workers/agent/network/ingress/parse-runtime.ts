// Parses the output of HAProxy's runtime API: workers, servers, maps, certificates and statistics. Pure.

import type { TrafficCounts, TrafficStats } from "#core/model/network/traffic-stats.ts";
import type { ProxyMap } from "./config/maps.ts";

/** A server entry of an HAProxy backend. */
export type ServerSlot = {
  readonly name: string;
  /** 0.0.0.0 if the slot has never been used. */
  readonly address: string;
  readonly port: number;
  readonly weight: number;
  /** The server is in maintenance mode: it gets no new requests but finishes its open ones. */
  readonly isDisabled: boolean;
  /** Whether health checks are switched on. Absent if the backend has none. */
  readonly isChecked?: boolean;
  /** Seconds since its state last changed. */
  readonly secondsSinceChange: number;
};

/** Server slots by backend name. */
export type RunningServers = ReadonlyMap<string, readonly ServerSlot[]>;

/**
 * The bits of `srv_admin_state` that mean maintenance: forced, inherited from a tracked server, or caused by failed
 * name resolution.
 */
const MAINTENANCE_FLAGS = 0x01 | 0x02 | 0x20;
/** Bits of `srv_check_state`. */
const CHECK_FLAGS = { configured: 0x02, enabled: 0x04 } as const;

export type Workers = {
  /** The pid of the worker that accepts new connections. */
  readonly currentPid: string | undefined;
  /** The pids of workers from before a reload, which finish their open connections. */
  readonly oldPids: readonly string[];
};

/** Parses the output of `show proc`. */
export function parseWorkers(text: string): Workers {
  const [currentSection = "", oldSection = ""] = text.split("# old workers");
  const pids = (part: string): readonly string[] =>
    [...part.matchAll(/^(\d+)\s+worker\s/gm)].map(([, pid]) => pid ?? "");
  return { currentPid: pids(currentSection)[0], oldPids: pids(oldSection) };
}

/** Parses the output of `show servers state`. */
export function parseServers(text: string): RunningServers {
  const [, header = "", ...lines] = text.split("\n").filter((line) => line.trim() !== "");
  const columns = header.replace(/^#\s*/, "").split(" ");
  const columnOf = (name: string): number => columns.indexOf(name);
  const [backend, name, address, port] = [
    columnOf("be_name"),
    columnOf("srv_name"),
    columnOf("srv_addr"),
    columnOf("srv_port"),
  ];
  const [adminStateColumn, weight, lastChangeColumn] = [
    columnOf("srv_admin_state"),
    columnOf("srv_uweight"),
    columnOf("srv_time_since_last_change"),
  ];
  const checkStateColumn = columnOf("srv_check_state");
  const servers = new Map<string, ServerSlot[]>();
  for (const line of lines) {
    const fields = line.split(" ");
    const slots = servers.get(fields[backend] ?? "") ?? [];
    const checkState = Number(fields[checkStateColumn]);
    slots.push({
      name: fields[name] ?? "",
      address: fields[address] ?? "",
      port: Number(fields[port]),
      weight: Number(fields[weight]),
      isDisabled: (Number(fields[adminStateColumn]) & MAINTENANCE_FLAGS) !== 0,
      ...((checkState & CHECK_FLAGS.configured) !== 0 && { isChecked: (checkState & CHECK_FLAGS.enabled) !== 0 }),
      secondsSinceChange: Number(fields[lastChangeColumn]),
    });
    servers.set(fields[backend] ?? "", slots);
  }
  return servers;
}

/**
 * A worker's connections to one server. Active ones carry a request, and idle ones are kept for reuse.
 */
export type Connections = { readonly active: number; readonly idle: number };

/** Parses the output of `show servers conn`. Keys are backend and server, such as `b7/s1`. */
export function parseConnections(text: string): ReadonlyMap<string, Connections> {
  const [header = "", ...lines] = text.split("\n").filter((line) => line.trim() !== "");
  const columns = header.replace(/^#\s*/, "").split(" ");
  const [used, idle] = [columns.indexOf("used_cur"), columns.indexOf("idle_cur")];
  return new Map(
    lines.map((line) => {
      const fields = line.split(" ");
      return [fields[0] ?? "", { active: Number(fields[used]), idle: Number(fields[idle]) }];
    }),
  );
}

/** Parses the output of `show map FILE`, where each line has an id, a key and a value. */
export function parseMap(text: string): ProxyMap {
  const entries = text
    .split("\n")
    .map((line) => /^0x[0-9a-f]+ (\S+) (.*)$/.exec(line))
    .flatMap((match) => (match === null ? [] : [[match[1] ?? "", match[2] ?? ""] as const]));
  return new Map(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Parses the output of `show ssl crt-list FILE` into the hosts of each certificate file. */
export function parseCertificateList(text: string): ReadonlyMap<string, readonly string[]> {
  const lines = text.split("\n").filter((line) => line.startsWith("/"));
  return new Map(
    lines.map((line) => {
      const [file = "", ...hosts] = line.trim().split(/\s+/);
      return [file, hosts];
    }),
  );
}

/**
 * Parses the output of `show ssl cert FILE`. Returns the SHA-1 fingerprint in upper-case hex, or undefined if there is
 * no such certificate.
 */
export function parseFingerprint(text: string): string | undefined {
  return /^SHA1 FingerPrint: ([0-9A-F]+)$/m.exec(text)?.[1];
}

/**
 * A worker's counters for one backend since the worker started. `open` is the number of open requests. `firstByteMs`
 * and `tookMs` are the average time to the first byte and the average total time of recent requests.
 */
export type BackendSample = Pick<TrafficStats, "open" | "firstByteMs" | "tookMs"> & {
  readonly counts: TrafficCounts;
};

/** Parses the output of `show stat -1 2 -1` (backends only) into samples by backend name. */
export function parseSamples(text: string): ReadonlyMap<string, BackendSample> {
  const [header = "", ...lines] = text.split("\n").filter((line) => line.trim() !== "");
  const columns = new Map(
    header
      .replace(/^#\s*/, "")
      .split(",")
      .map((name, index) => [name, index]),
  );
  return new Map(lines.map((line) => sampleOf(line.split(","), columns)));
}

/**
 * Parses one backend's line. `answers` counts responses by status class, `unreached` counts connection errors, and
 * `broken` counts response errors.
 */
function sampleOf(fields: readonly string[], columns: ReadonlyMap<string, number>): readonly [string, BackendSample] {
  const text = (column: string): string => fields[columns.get(column) ?? -1] ?? "";
  // A column is empty if it does not apply, such as HTTP status counts for TCP backends.
  const count = (column: string): number => Number(text(column)) || 0;
  const counts: TrafficCounts = {
    answers: {
      "1": count("hrsp_1xx"),
      "2": count("hrsp_2xx"),
      "3": count("hrsp_3xx"),
      "4": count("hrsp_4xx"),
      "5": count("hrsp_5xx"),
    },
    requests: count("stot"),
    bytesIn: count("bin"),
    bytesOut: count("bout"),
    rejected: count("dreq"),
    retries: count("wretr"),
    unreached: count("econ"),
    broken: count("eresp"),
  };
  return [text("pxname"), { counts, open: count("scur"), firstByteMs: count("rtime"), tookMs: count("ttime") }];
}

/** Returns one field from the output of `show info`. */
export function infoField(text: string, name: string): string | undefined {
  return new RegExp(`^${name}: (.*)$`, "m").exec(text)?.[1];
}
