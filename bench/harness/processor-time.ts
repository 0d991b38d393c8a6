// Measures how much processor time each kind of process uses during an operation, on the lab's hosts and on this
// machine. Unlike the elapsed time, it changes little with other load. Reads the values from /proc.

import { readFileSync } from "node:fs";
import type { Cluster } from "#test/lab/harness/cluster.ts";

/** /proc/PID/stat counts in hundredths of a second. */
const MS_PER_TICK = 10;

export const PARTS = ["Docker", "rest of the hosts", "agents", "agents' programs", "coordinator", "clients"] as const;
export type ProcessorMs = Readonly<Record<(typeof PARTS)[number], number>>;

/** `childrenMs` counts the programs that the process has started and that have ended. */
type ProcessTime = { readonly name: string; readonly ownMs: number; readonly childrenMs: number };

function parseStat(line: string): ProcessTime {
  const [, name = "", fields = ""] = /^\d+ \((.*)\) (.*)$/m.exec(line) ?? [];
  // `fields` begins with field 3, and the times are fields 14 to 17.
  const [user = 0, system = 0, childUser = 0, childSystem = 0] = fields.split(" ").slice(11).map(Number);
  return { name, ownMs: (user + system) * MS_PER_TICK, childrenMs: (childUser + childSystem) * MS_PER_TICK };
}

function totalMs(processes: readonly ProcessTime[]): number {
  return processes.reduce((sum, { ownMs, childrenMs }) => sum + ownMs + childrenMs, 0);
}

function localProcess(pid: number | undefined): ProcessTime {
  return parseStat(readFileSync(`/proc/${pid}/stat`, "utf8"));
}

async function hostProcesses({ lab, nodes }: Cluster): Promise<readonly ProcessTime[]> {
  // `cat` fails if a process ends meanwhile, so its exit code is ignored.
  const results = await Promise.all(nodes.map((node) => lab.shell(node, "cat /proc/[0-9]*/stat")));
  return results.flatMap(({ stdout }) => stdout.split("\n").map(parseStat));
}

function byPart(hosts: readonly ProcessTime[], coordinator: ProcessTime, clients: ProcessTime): ProcessorMs {
  const agents = hosts.filter(({ name }) => name.startsWith("davit"));
  const docker = hosts.filter(({ name }) => name === "dockerd" || name.startsWith("containerd"));
  const agentsMs = agents.reduce((sum, { ownMs }) => sum + ownMs, 0);
  return {
    Docker: totalMs(docker),
    "rest of the hosts": totalMs(hosts) - totalMs(docker) - totalMs(agents),
    agents: agentsMs,
    "agents' programs": totalMs(agents) - agentsMs,
    coordinator: totalMs([coordinator]),
    clients: totalMs([clients]),
  };
}

/** Runs `operation` and returns its result with the processor time. The clients are this process and its commands. */
export async function withProcessorTime<Result>(
  cluster: Cluster,
  operation: () => Promise<Result>,
): Promise<{ readonly result: Result; readonly processorMs: ProcessorMs }> {
  const locals = (): [ProcessTime, ProcessTime] => [localProcess(cluster.coordinator.pid), localProcess(process.pid)];
  const before = byPart(await hostProcesses(cluster), ...locals());
  const result = await operation();
  const localsAfter = locals();
  const after = byPart(await hostProcesses(cluster), ...localsAfter);
  const processorMs = Object.fromEntries(PARTS.map((part) => [part, after[part] - before[part]])) as ProcessorMs;
  return { result, processorMs };
}
