// Renders the tables of docs/performance.md from the results of the benchmarks. Pure.

import type { Row } from "./harness/statistics.ts";
import type { Result, Results } from "./results.ts";

/** The page is generated from this line to the one after it. The rest has the figures of tests, written by hand. */
const BEGIN = "<!-- generated from bench/results: npx bun --bun run vitest run test/manual -u -->";
const END = "<!-- end of the generated part -->";

type Section = {
  readonly title: string;
  readonly benchmarks: readonly string[];
  readonly method: string;
  /** Matches the rows that the page leaves out: repetitions, variants and details. They still count as goals. */
  readonly omits?: RegExp;
};

export const SECTIONS: readonly Section[] = [
  {
    title: "Beside Swarm",
    benchmarks: ["swarm"],
    method: `Both take turns on three hosts, with default settings. After a host's loss, the clock stops when containers run.
*Engines alone* are the same containers, started through Docker's API.

![Seconds that davit and Swarm take for the five operations in the table](performance.svg)`,
  },
  {
    title: "With a standby",
    benchmarks: ["takeover", "standby"],
    method: "Three hosts. Swarm has its default settings.",
    omits: /^its commit alone/,
  },
  {
    title: "From a developer's machine",
    benchmarks: ["round-trips", "rebuild"],
    method: `The cluster is from \`davit init\`, with a standby and a sudo user. To count round trips, we add network delay, and
divide the command's extra time by that delay. Each command counts with its best time.
Three services share one image of 500 MB, which Docker 28 builds. The classic store
compresses all layers once, at the first edit. The command has no terminal, so it ends only when davit has
[watched the worker](scheduling.md#tasks) for 9 s.`,
    omits: /^the same through/,
  },
  {
    title: "Hosts and tasks",
    benchmarks: ["init", "joins", "replicas", "rollouts", "worker", "healing", "restore"],
    method: "Three hosts, and ten for the restore. A bare host has no Docker.",
    omits: /^(update of a worker|30 replicas|processor time|rolling update|a host loses power)/,
  },
  {
    title: "Visitors",
    benchmarks: ["visitors"],
    method: `The visitor is 50 ms away, with HTTP/2: curl for the transfers, and Chromium for the page, whose files have 20 kB each.
Traefik 3.7 and Caddy 2.6 have their defaults, and take turns with the ingress in front of one function. The factor is
davit's speed divided by that of the faster peer. The page waits [behind an upload](network.md#the-ingress-in-detail)
that the application reads slowly.`,
    omits: /^HAProxy 2\.6|resumed/,
  },
  {
    title: "Network",
    benchmarks: ["ingress", "packets", "routes", "names", "waking", "updates"],
    method: `The ingress is HAProxy 2.6, which davit gives one thread on up to two cores. Traefik 3.7 and Caddy 2.6 have their
defaults, and the same CPU weight. They take turns on one host, where wrk keeps 32 HTTPS connections to a small function
for 2 s. For service addresses and the published port, client and server share one core.`,
    omits: /POST: errors|same host|^DNS at|^change them|^longest wait at a move/,
  },
  {
    title: "Sleeping stacks",
    benchmarks: ["sleeping-stacks"],
    method: `Twenty stacks sleep on one host, whose swap is a file without encryption. The disk cache is emptied before each
wake, and the stacks wake in turn. Own memory is that of the programs, without cached files. WordPress shows its login
page, without PHP's OPcache.`,
  },
  {
    title: "Functions",
    benchmarks: ["functions", "function-requests", "light", "blobs", "scaling"],
    method: "The container runs the same file with Bun. Scaling is measured once.",
    omits: /node:http|^a bundle/,
  },
  {
    title: "Data and logs",
    benchmarks: ["volumes", "logs"],
    method: "The data is random, in ten large and 2,000 small files. Speeds are those of the whole command.",
  },
  {
    title: "Many files",
    benchmarks: ["many-files"],
    method: "The files have one line each, and a folder has 500. The disk cache holds them all.",
  },
  {
    title: "Backups",
    benchmarks: ["backups"],
    method:
      "PostgreSQL gets 200 transactions a second, and a checkpoint every 3 s. The disk has no reflinks, and the page cache\nholds all data. First backups include creating the repository on another node.",
  },
  {
    title: "Backups of the whole cluster",
    benchmarks: ["cluster-backups"],
    method:
      "One host with Docker, and an SFTP server. The data is random, and each service has five volumes. A rebuild ends when\nall services are healthy; by hand, none is started. Both install restic. The first backups are measured once.",
  },
  {
    title: "Moves and backups of many files",
    benchmarks: ["many-files-backups"],
    method:
      "Two nodes and an SFTP server. Each folder has 500 files of a few bytes, and none changes. The copy with tar ends with\na flush. Each small stack has one volume with one file.",
  },
  {
    title: "Undoing an update",
    benchmarks: ["undo"],
    method:
      "A site with SQLite gets 20 writes a second. Its volume also has 200 MB in 2,000 files, of which 10 MB have changed\nsince the last backup to an SFTP server.",
  },
  {
    title: "Idle",
    benchmarks: ["memory", "idle", "idle-ten"],
    method:
      "The single host serves one site. In the other rows, each run lasts 100 s, and memory is resident memory.\nMore than half of it is pages of the program's file.",
    omits: /\b3 nodes/,
  },
  {
    title: "Edge nodes",
    benchmarks: ["edge"],
    method: "One device behind NAT at 1 Mbit/s, 300 ms and 2 % loss, measured once. The upgrade keeps the runtime.",
  },
  {
    title: "API and large inputs",
    benchmarks: ["api", "compose", "dashboard", "limits"],
    method: `Each input near the [limits](limits.md) is sent once. *Stall* is the coordinator's most processor time between two
answers; after 3 s, nodes would count as unresponsive. The table counts the inputs that get the right answer within
that and 1 GiB of memory; \`bench/results/limits.json\` has each one's figures.`,
    omits: /^dashboard, overview/,
  },
];

/** Returns the page with its tables made anew. */
export function renderPage(page: string, results: Results): string {
  const [before, after] = [page.split(BEGIN), page.split(END)];
  if (before.length !== 2 || after.length !== 2) throw new Error(`the page must have the lines ${BEGIN} and ${END}`);
  const sections = SECTIONS.map((section) => renderSection(section, results));
  return `${before[0]}${[BEGIN, renderOrigins(results), renderGoals(results), ...sections, END].join("\n\n")}${after[1]}`;
}

/** Says once which commit and machine the figures are from. If they differ, it names the benchmarks of each. */
function renderOrigins(results: Results): string {
  const originOf = ({ commit, machine }: Result): string => `commit ${commit}, on ${machine}`;
  const groups = Map.groupBy(results, ([, result]) => originOf(result));
  if (groups.size === 1) return `Measured at ${[...groups.keys()].join()}.`;
  const rows = [...groups].map(([origin, group]) => [
    origin,
    group
      .map(([name]) => name)
      .sort()
      .join(", "),
  ]);
  return renderTable(["measured at", "benchmarks"], rows.toSorted());
}

function renderSection({ title, benchmarks, method, omits }: Section, results: Results): string {
  const measured = benchmarks.flatMap((name) => {
    const result = results.get(name);
    return result === undefined ? [] : { name, ...result };
  });
  const commands = [...Map.groupBy(measured, ({ runs }) => runs)].map(
    ([runs, group]) => `    npm run bench -- ${group.map(({ name }) => name).join(" ")} --runs ${runs}`,
  );
  const rows = measured.flatMap((result) =>
    (result.name === "limits" ? countMet(result.rows) : result.rows)
      .filter(({ what }) => omits?.test(what) !== true)
      .map(({ what, davit, floor = "" }) => [what, davit, floor]),
  );
  const missing = benchmarks.filter((name) => !results.has(name)).map((name) => `\`${name}\``);
  return [
    `## ${title}`,
    ...(rows.length === 0 ? [] : [commands.join("\n"), method, renderTable(["", "davit", "compared with"], rows)]),
    ...(missing.length === 0 ? [] : [`Not measured: ${missing.join(", ")}.`]),
  ].join("\n\n");
}

/** Replaces the rows that meet their targets with their number. */
function countMet(rows: readonly Row[]): readonly Row[] {
  const missed = rows.filter(({ holds }) => !holds);
  const davit = `${rows.length - missed.length} of ${rows.length}`;
  return [{ what: "inputs near or past the limits", davit, target: "all", holds: missed.length === 0 }, ...missed];
}

function renderGoals(results: Results): string {
  const goals = [...results.values()].flatMap(({ rows }) => rows.filter(({ target }) => target !== ""));
  const missed = goals.filter(({ holds }) => !holds).length;
  return `davit misses ${missed} of the ${goals.length} goals that the project has set for itself. \`bench/results\` has each of them.`;
}

function renderTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string =>
    `|${cells.map((cell) => (cell === "" ? " " : ` ${cell.replaceAll("|", "\\|")} `)).join("|")}|`;
  return [head, head.map(() => "---"), ...rows].map(line).join("\n");
}
