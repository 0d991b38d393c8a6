// Turns the records of a chaos run into its findings and its report. Has no side effects. All times are milliseconds
// since this machine has booted.

import { FAULT_KINDS, type Fault } from "./schedule.ts";

/** One request, write or row. `isOk` means that it was answered or acknowledged. */
export type Attempt = { readonly startMs: number; readonly isOk: boolean };

/** An answer of a coordinator that it is the primary. */
export type PrimaryClaim = {
  readonly startMs: number;
  readonly endMs: number;
  readonly host: string;
  readonly term: number;
};

/** A line that the service with `on_lease_lost: stop` has written. */
export type WriterLine = { readonly token: bigint; readonly atMs: number; readonly host: string };

/** What a coordinator or an agent uses at one moment. */
export type Footprint = {
  readonly atMs: number;
  readonly host: string;
  readonly program: "coordinator" | "agent";
  /** The ID and the start time of the process. Faults restart it, and a host that boots gives out the same IDs again. */
  readonly process: string;
  /** RssAnon, which leaves out the pages of the binary. */
  readonly memoryKib: number;
  readonly openFiles: number;
  /** The size of its data folder. */
  readonly diskKib: number;
};

export type RoundRecord = {
  readonly faults: readonly Fault[];
  readonly startMs: number;
  /** When the faults ended. */
  readonly endMs: number;
  /** Absent if the cluster did not heal. */
  readonly healedMs?: number;
  /** What was still wrong when the wait for healing ended. */
  readonly unhealed: readonly string[];
  /** A signal ended that wait before its time limit. */
  readonly isInterrupted?: true;
};

export type RunRecord = {
  readonly seed: string;
  readonly hosts: number;
  readonly rounds: readonly RoundRecord[];
  /** By service, in the order of their starts. */
  readonly attempts: ReadonlyMap<string, readonly Attempt[]>;
  readonly acknowledged: Readonly<Record<"changes" | "deployments" | "rows", number>>;
  readonly lostChanges: readonly string[];
  readonly lostRows: readonly number[];
  /** Errors of the lab while it caused or ended a fault. */
  readonly labErrors: readonly string[];
  readonly claims: readonly PrimaryClaim[];
  readonly writerLines: readonly WriterLine[];
  /** Oldest first. */
  readonly footprints: readonly Footprint[];
};

/** The time between two attempts for one service. */
export const ATTEMPT_INTERVAL_MS = 333;
/** docs/one-writer.md: after a pause of its machine, the old task runs until the watchdog's next check. */
const RESUME_GRACE_MS = 2_000;
const MAX_EXAMPLES = 10;

/** Returns a sentence for each broken promise. A run without findings has passed. */
export function findingsOf(run: RunRecord): readonly string[] {
  const inRound = (atMs: number): string => `in round ${roundAt(run, atMs)}`;
  return [
    ...listed("acknowledged changes were lost", run.lostChanges),
    ...listed("acknowledged rows were lost", run.lostRows),
    ...listed(
      "two coordinators acted",
      staleClaims(run.claims).map(
        ({ stale, newer }) =>
          `${stale.host} with term ${stale.term} after ${newer.host} with term ${newer.term}, ${inRound(stale.startMs)}`,
      ),
    ),
    ...listed(
      "a task that must never run twice wrote after its replacement",
      lateWriterLines(run).map(({ host, atMs }) => `on ${host} ${inRound(atMs)}`),
    ),
    ...run.rounds.flatMap(({ unhealed, isInterrupted }, index) =>
      listed(
        isInterrupted
          ? `round ${index + 1} was interrupted before the cluster had healed`
          : `the cluster did not heal in round ${index + 1}`,
        unhealed,
      ),
    ),
    ...listed("the lab could not cause or end a fault", run.labErrors),
    ...Object.entries(run.acknowledged).flatMap(([what, count]) =>
      count === 0 ? [`no ${what} were acknowledged, so the run proves nothing about them`] : [],
    ),
    ...(run.writerLines.length === 0 ? ["the task that must never run twice wrote nothing"] : []),
  ];
}

function listed(sentence: string, items: readonly (string | number)[]): readonly string[] {
  const distinct = [...new Set(items)];
  const more = distinct.length > MAX_EXAMPLES ? `; and ${distinct.length - MAX_EXAMPLES} more` : "";
  return distinct.length === 0 ? [] : [`${sentence}: ${distinct.slice(0, MAX_EXAMPLES).join("; ")}${more}`];
}

/** Counts from 1. Before the first round it is 0. */
function roundAt({ rounds }: RunRecord, atMs: number): number {
  return rounds.findLastIndex(({ startMs }) => startMs <= atMs) + 1;
}

/** Finds the claims that were requested after another host had already answered with the same or a higher term. */
function staleClaims(claims: readonly PrimaryClaim[]): readonly { stale: PrimaryClaim; newer: PrimaryClaim }[] {
  const byEnd = claims.toSorted((a, b) => a.endMs - b.endMs);
  const firstOfEachTerm = [...Map.groupBy(byEnd, ({ host, term }) => `${host} ${term}`).values()].flatMap((group) =>
    group.slice(0, 1),
  );
  return claims.flatMap((stale) => {
    const newer = firstOfEachTerm.find(
      ({ host, term, endMs }) => host !== stale.host && term >= stale.term && endMs < stale.startMs,
    );
    return newer === undefined ? [] : [{ stale, newer }];
  });
}

function lateWriterLines({ writerLines, rounds }: RunRecord): readonly WriterLine[] {
  const hasJustResumed = ({ host, atMs }: WriterLine): boolean =>
    rounds.some(
      ({ faults, endMs }) =>
        Math.abs(atMs - endMs) < RESUME_GRACE_MS &&
        faults.some((fault) => fault.kind === "host paused" && fault.host === host),
    );
  let highest = 0n;
  return writerLines
    .toSorted((a, b) => a.atMs - b.atMs || Number(a.token - b.token))
    .filter((line) => {
      if (line.token > highest) highest = line.token;
      return line.token < highest && !hasJustResumed(line);
    });
}

/** Skips lines that a full disk has cut off. */
export function parseWriterLog(text: string, host: string): readonly WriterLine[] {
  return [...text.matchAll(/^(\d{1,19}) (\d+\.\d\d) \.$/gm)].map(([, token = "", uptime]) => ({
    token: BigInt(token),
    atMs: Math.round(Number(uptime) * 1_000),
    host,
  }));
}

/** Reads the output of footprint.sh. Skips the line of a process that ended while it was measured. */
export function parseFootprints(text: string, host: string, atMs: number): readonly Footprint[] {
  return [...text.matchAll(/^(davit|davit-agent) (\d+-\d+) (\d+) (\d+) (\d+)$/gm)].map(
    ([, unit, process = "", memory, files, disk]) => ({
      atMs,
      host,
      program: unit === "davit" ? "coordinator" : "agent",
      process,
      memoryKib: Number(memory),
      openFiles: Number(files),
      diskKib: Number(disk),
    }),
  );
}

export const FOOTPRINT_HEADER = "seconds\thost\tprogram\tprocess\tmemory_kib\topen_files\tdisk_kib";

export function footprintLine({ atMs, host, program, process, memoryKib, openFiles, diskKib }: Footprint): string {
  return [Math.round(atMs / 1_000), host, program, process, memoryKib, openFiles, diskKib].join("\t");
}

export type Outage = { readonly startMs: number; readonly durationMs: number };

/** An outage lasts from the start of a failed attempt until the next one is due after the last failure in a row. */
export function longestOutage(attempts: readonly Attempt[], intervalMs = ATTEMPT_INTERVAL_MS): Outage | undefined {
  let longest: Outage | undefined;
  let sinceMs: number | undefined;
  for (const { startMs, isOk } of attempts) {
    sinceMs = isOk ? undefined : (sinceMs ?? startMs);
    if (sinceMs === undefined) continue;
    const durationMs = startMs - sinceMs + intervalMs;
    if (durationMs > (longest?.durationMs ?? 0)) longest = { startMs: sinceMs, durationMs };
  }
  return longest;
}

export function renderReport(run: RunRecord): string {
  const { rounds, acknowledged } = run;
  const minutes = ((rounds.at(-1)?.healedMs ?? rounds.at(-1)?.endMs ?? 0) - (rounds[0]?.startMs ?? 0)) / 60_000;
  const findings = findingsOf(run);
  return [
    `seed ${run.seed}, ${run.hosts} hosts, ${rounds.length} rounds in ${minutes.toFixed(1)} minutes`,
    renderTable(["fault", "times", "on a coordinator's host", "slowest healing"], faultRows(rounds)),
    renderTable(["service", "requests", "lost", "longest outage", "in round"], serviceRows(run)),
    renderTable(
      ["first / last / highest", "processes", "memory in MiB", "open files", "data folder in MiB"],
      footprintRows(run.footprints),
    ),
    [
      `acknowledged: ${acknowledged.changes} changes, ${acknowledged.deployments} deployments, ${acknowledged.rows} rows`,
      `lost: ${run.lostChanges.length} changes or deployments, ${run.lostRows.length} rows`,
    ].join("\n"),
    findings.length === 0 ? "passed" : findings.map((finding) => `FAILED: ${finding}`).join("\n"),
  ].join("\n\n");
}

function faultRows(rounds: readonly RoundRecord[]): readonly (readonly string[])[] {
  return FAULT_KINDS.flatMap((kind) => {
    const hits = rounds.flatMap(({ faults, endMs, healedMs = Number.POSITIVE_INFINITY }) =>
      faults.filter((fault) => fault.kind === kind).map(({ roles }) => ({ roles, healingMs: healedMs - endMs })),
    );
    if (hits.length === 0) return [];
    const onMembers = hits.filter(({ roles }) => roles.includes("primary") || roles.includes("standby"));
    const slowestMs = Math.max(...hits.map(({ healingMs }) => healingMs));
    return [[kind, `${hits.length}`, `${onMembers.length}`, Number.isFinite(slowestMs) ? seconds(slowestMs) : "never"]];
  });
}

function serviceRows(run: RunRecord): readonly (readonly string[])[] {
  return [...run.attempts].map(([service, attempts]) => {
    const outage = longestOutage(attempts);
    const counts = [`${attempts.length}`, `${attempts.filter(({ isOk }) => !isOk).length}`];
    return outage === undefined
      ? [service, ...counts, "none", ""]
      : [service, ...counts, seconds(outage.durationMs), `${roundAt(run, outage.startMs)}`];
  });
}

function footprintRows(footprints: readonly Footprint[]): readonly (readonly string[])[] {
  const groups = Map.groupBy(footprints, ({ program, host }) => `${program} on ${host}`);
  return [...groups]
    .sort(([a], [b]) => a.localeCompare(b, "en", { numeric: true }))
    .map(([name, samples]) => {
      const cell = (valueOf: (sample: Footprint) => number, digits = 0): string => {
        const values = samples.map(valueOf);
        return [values[0], values.at(-1), Math.max(...values)].map((value) => value?.toFixed(digits)).join(" / ");
      };
      return [
        name,
        `${new Set(samples.map(({ process }) => process)).size}`,
        cell(({ memoryKib }) => memoryKib / 1_024),
        cell(({ openFiles }) => openFiles),
        cell(({ diskKib }) => diskKib / 1_024, 1),
      ];
    });
}

export function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

function renderTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [header, ...rows];
  const widths = header.map((_, column) => Math.max(...lines.map((line) => line[column]?.length ?? 0)));
  const pad = (cell: string, column: number): string => cell.padEnd(widths[column] ?? 0);
  return lines.map((line) => line.map(pad).join("  ").trimEnd()).join("\n");
}
