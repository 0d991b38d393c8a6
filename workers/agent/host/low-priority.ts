// Lowers the priority of a background program, so that the program slows down neither heartbeats nor containers. Such
// programs copy volume data, back it up, or search logs. A `nice` value is not enough: it only ranks processes within
// the agent's systemd unit, and that unit has a higher priority than containers. So the program is moved to its own
// systemd scope. The move happens after one second, because moving a short-lived program is not worth the cost.

import { readdir, readFile, writeFile } from "node:fs/promises";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { RunHostCommand } from "../os/run-command.ts";

const DELAY_MS = 1_000;
/** systemd refuses the scope if one of the processes has just exited. */
const MAX_ATTEMPTS = 3;
/** The CPU and I/O weight of the program's scope. For comparison, a container has the weight 100. */
const WEIGHT = "20";
const AGENT_UNIT = "davit-agent.service";

type PriorityHost = { readonly clock: Clock; readonly log: Log; readonly run: RunHostCommand };

/** Returns a function to call when the program has exited. */
export function lowerPriority({ clock, log, run }: PriorityHost, processGroup: number): () => void {
  let timer: Timer;
  let hasExited = false;
  const attempt = async (attemptNumber: number): Promise<void> => {
    const pids = await processesOf(processGroup);
    if (hasExited || pids.length === 0) return;
    // The processes have inherited the agent's protection from the OOM killer.
    for (const pid of pids) await writeFile(`/proc/${pid}/oom_score_adj`, "0").catch(() => undefined);
    // `renice` and `ionice` help where the kernel ignores weights, as most disk schedulers do.
    await run(["renice", "--priority", "10", "--pgrp", `${processGroup}`]);
    await run(["ionice", "--class", "best-effort", "--classdata", "7", "--pgid", `${processGroup}`]);
    const { exitCode, stderr } = await run(createScopeArgv(processGroup, pids));
    if (exitCode === 0 || hasExited) return;
    if (attemptNumber < MAX_ATTEMPTS) timer = clock.after(DELAY_MS, () => void attempt(attemptNumber + 1));
    else log.warn("cannot lower the priority of a program", { reason: stderr.trim() });
  };
  timer = clock.after(DELAY_MS, () => void attempt(1));
  return () => {
    hasExited = true;
    timer.cancel();
  };
}

/**
 * Returns the command that moves the processes into a new scope. It uses busctl, because systemd-run cannot adopt
 * running processes. `BindsTo` makes systemd kill the processes when the agent exits.
 */
function createScopeArgv(processGroup: number, pids: readonly string[]): readonly string[] {
  const properties = [
    ["Description", "s", "davit background work"],
    ["PIDs", "au", `${pids.length}`, ...pids],
    ["CPUWeight", "t", WEIGHT],
    ["IOWeight", "t", WEIGHT],
    ["BindsTo", "as", "1", AGENT_UNIT],
    ["After", "as", "1", AGENT_UNIT],
    ["KillSignal", "i", "9"],
    ["CollectMode", "s", "inactive-or-failed"],
  ];
  const manager = ["org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"];
  const method = ["StartTransientUnit", "ssa(sv)a(sa(sv))", `davit-background-${processGroup}.scope`, "fail"];
  return ["busctl", "call", ...manager, ...method, `${properties.length}`, ...properties.flat(), "0"];
}

async function processesOf(processGroup: number): Promise<readonly string[]> {
  const members: string[] = [];
  for (const pid of (await readdir("/proc").catch(() => [])).filter((name) => /^\d+$/.test(name))) {
    const stat = await readFile(`/proc/${pid}/stat`, "utf8").catch(() => "");
    const [state, , group] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    if (group === `${processGroup}` && state !== "Z") members.push(pid);
  }
  return members;
}
