// Decides from the daily sizes of a long simulation what keeps growing, and renders the report. Has no side effects.

import { KEY_LIFETIME_MS, KEY_RETENTION_MS } from "#coordinator/keys/key-rotation-controller.ts";
import { HISTORY_LIMIT } from "#workers/store/store-database.ts";

export const DAYS = 90;
/**
 * The days that are compared. By the first, every retention has passed that 90 days can reach: the longest is the 30 days
 * of an ended token and of an unused certificate. The two periods are 30 days apart, so the same things happen in both.
 */
const EARLIER = { from: 46, to: 60 };
const LATER = { from: 76, to: 90 };

/** Sizes that are measured together, by name. A name that is absent has the size 0. */
export type Sample = { readonly day: number; readonly sizes: ReadonlyMap<string, number> };

/** A limit that 90 days do not reach. */
type Bound = { readonly names: RegExp; readonly atMost: number; readonly reason: string };

/** The newest rows, as many again for quiet stacks and callers, and those since the last trim. */
const HISTORY_ROWS = 2 * HISTORY_LIMIT + 500;
const HISTORY_ROW_BYTES = 500;
const SIGNING_KEYS = Math.ceil(KEY_RETENTION_MS / KEY_LIFETIME_MS) + 1;
const HISTORY = `the history keeps at most ${HISTORY_ROWS} events, and as many changes`;
const KEYS = `a signing key is kept for ${KEY_RETENTION_MS / 86_400_000} days after its use, so there are at most ${SIGNING_KEYS}`;
/** The log's file keeps its largest size: 1,000 pages with their headers, and the commit that passed that number. */
const WAL_BYTES = 1_250 * (4_096 + 24);
const WAL = "SQLite begins the write-ahead log again after 1,000 pages";

const BOUNDS: readonly Bound[] = [
  { names: /^rows in table (event|audit)$/, atMost: HISTORY_ROWS, reason: HISTORY },
  { names: /^bytes in table (event|audit)$/, atMost: HISTORY_ROWS * HISTORY_ROW_BYTES, reason: HISTORY },
  { names: /^bytes in the coordinator's davit\.db$/, atMost: 2 * HISTORY_ROWS * HISTORY_ROW_BYTES, reason: HISTORY },
  { names: /^bytes in the coordinator's davit\.db-wal$/, atMost: WAL_BYTES, reason: WAL },
  { names: /^rows in table issuer_key$/, atMost: SIGNING_KEYS, reason: KEYS },
  { names: /^bytes in (table issuer_key|the agents' issuer.*)$/, atMost: SIGNING_KEYS * 300, reason: KEYS },
];

/** Counters get more digits, and collections have spare room. */
function toleranceOf(name: string, size: number): number {
  if (name.startsWith("bytes held by")) return 512 + 0.01 * size;
  if (name.startsWith("objects held by")) return 4;
  return name.startsWith("bytes") ? 32 + 0.005 * size : 0;
}

type Growth = { readonly name: string; readonly earlier: number; readonly later: number; readonly bound?: Bound };

/** Something grows if even its lowest size in the later days exceeds its highest in the earlier days. */
function findGrowth(samples: readonly Sample[]): readonly Growth[] {
  const [before = [], after = []] = [EARLIER, LATER].map(({ from, to }) =>
    samples.filter(({ day }) => from <= day && day <= to).map(({ sizes }) => sizes),
  );
  if (before.length === 0 || after.length === 0) throw new Error("there are too few samples to compare");
  return [...(after.at(-1)?.keys() ?? [])].flatMap((name) => {
    const highest = (list: typeof before): number => Math.max(...list.map((sizes) => sizes.get(name) ?? 0));
    const [earlier, lowest] = [highest(before), Math.min(...after.map((sizes) => sizes.get(name) ?? 0))];
    if (lowest <= earlier + toleranceOf(name, earlier)) return [];
    const bound = BOUNDS.find(({ names }) => names.test(name));
    return { name, earlier, later: highest(after), ...(bound && { bound }) };
  });
}

export type Verdict = { readonly faults: readonly string[]; readonly notes: readonly string[] };

export function judgeGrowth(samples: readonly Sample[]): Verdict {
  const [faults, notes]: [string[], string[]] = [[], []];
  for (const { name, earlier, later, bound } of findGrowth(samples)) {
    const sentence = `${name}: ${earlier} by day ${EARLIER.to}, ${later} by day ${LATER.to}`;
    if (bound === undefined) faults.push(`${sentence}, without a bound`);
    else if (later > bound.atMost) faults.push(`${sentence}, above the bound of ${bound.atMost}: ${bound.reason}`);
    else notes.push(`${sentence}; ${bound.reason}`);
  }
  return { faults, notes };
}

/** What must have happened, and how often at least, for a run to prove anything. Names with a dot are types of events. */
export const REQUIRED_ACTIVITIES: Readonly<Record<string, number>> = {
  "service.updated": DAYS,
  "image.pushed": DAYS,
  "image.removed": 60,
  "secret.updated": 40,
  "stack.expired": DAYS,
  "volume.data_deleted": DAYS,
  "run.succeeded": DAYS,
  "run.failed": 40,
  "task.failed": DAYS,
  "volume.backed_up": DAYS,
  "old volume backup removed": 60,
  "second copy updated": DAYS,
  "state backup stored": DAYS,
  "notification sent": 40,
  "token.created": DAYS,
  "token.revoked": DAYS,
  "node.returned": 15,
  "node.rebooted": 5,
  "ACME certificate renewed": 4,
  "internal certificate renewed": 1,
  "signing key rotated": 2,
};

export function missingActivities(counts: ReadonlyMap<string, number>): readonly string[] {
  return Object.entries(REQUIRED_ACTIVITIES).flatMap(([name, least]) => {
    const count = counts.get(name) ?? 0;
    return count < least ? `"${name}" happened ${count} times, not the ${least} that the run needs` : [];
  });
}

/** Each row of the report adds up the sizes whose names match. */
const SUMMARY: Readonly<Record<string, RegExp>> = {
  "rows of events and changes": /^rows in table (event|audit)$/,
  "other rows": /^rows in table (?!event$|audit$)/,
  "bytes in those rows": /^bytes in table (?!event$|audit$)/,
  "coordinator's files": /^files in the coordinator's/,
  "bytes in the coordinator's files": /^bytes in the coordinator's/,
  "agents' files": /^files in the agents'/,
  "bytes in the agents' files": /^bytes in the agents'/,
  ...Object.fromEntries(
    ["containers", "images", "networks", "volumes", "timers"].map((name) => [name, new RegExp(`^${name}$`)]),
  ),
  "objects in memory": /^objects held by/,
  "bytes in those objects": /^bytes held by/,
};
const SHOWN_DAYS = [30, 60, 90];

export function renderSummary(samples: readonly Sample[]): string {
  const line = (label: string, cell: (day: number) => string | number): string =>
    label.padEnd(34) + SHOWN_DAYS.map((day) => `${cell(day)}`.padStart(11)).join("");
  const sum = (names: RegExp, day: number): number =>
    samples
      .filter((sample) => sample.day === day)
      .flatMap(({ sizes }) => [...sizes])
      .reduce((total, [name, size]) => total + (names.test(name) ? size : 0), 0);
  const rows = Object.entries(SUMMARY).map(([label, names]) => line(label, (day) => sum(names, day)));
  return [line("", (day) => `day ${day}`), ...rows].join("\n");
}

/** Measuring the memory takes a second, so it is done only on some of the days that are shown or compared. */
export function isMemoryMeasuredOn(day: number): boolean {
  const isCompared = [EARLIER, LATER].some(({ from, to }) => from <= day && day <= to);
  return SHOWN_DAYS.includes(day) || (isCompared && day % 3 === 0);
}
