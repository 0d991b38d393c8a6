// Runs the programs of a test run, in the foreground or the background, and passes interruptions on to them.

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, writeFileSync } from "node:fs";

const WITH_IDLE_PRIORITY = ["chrt", "--idle", "0"];

export class Processes {
  isInterrupted = false;
  /** Whether background programs get only the CPU time that others leave. Virtual hosts must not wait for them. */
  #isBackgroundIdle: boolean;
  readonly #running = new Map<ChildProcess, { readonly isBackground: boolean }>();

  constructor(isBackgroundIdle: boolean) {
    this.#isBackgroundIdle = isBackgroundIdle;
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => this.#interrupt(signal));
  }

  /**
   * Returns the exit code, or why there is none. In the background a program has a session of its own. Its output goes
   * to the file `log`, or else to this program's.
   */
  async run(argv: readonly string[], isBackground: boolean, log?: string): Promise<number | string> {
    const isIdle = isBackground && this.#isBackgroundIdle;
    const [program = "", ...rest] = [...(isIdle ? WITH_IDLE_PRIORITY : []), ...argv];
    const output = log === undefined ? "inherit" : openSync(log, "w");
    const child = spawn(program, rest, { stdio: ["ignore", output, output], detached: isBackground });
    this.#running.set(child, { isBackground });
    if (isIdle) setSessionNice(child, 19);
    const status = await new Promise<number | string>((resolve) => {
      child.on("error", (error) => resolve(error.message));
      child.on("close", (code, signal) => resolve(code ?? String(signal)));
    });
    this.#running.delete(child);
    if (output !== "inherit") closeSync(output);
    return status;
  }

  endIdlePriority(): void {
    if (this.#isBackgroundIdle) for (const child of this.#running.keys()) setSessionNice(child, 0);
    this.#isBackgroundIdle = false;
  }

  #interrupt(signal: NodeJS.Signals): void {
    this.isInterrupted = true;
    for (const [child, { isBackground }] of this.#running) {
      if (isBackground) signalGroup(child, signal);
      // Children of a terminal have their own SIGINT already.
      else if (signal !== "SIGINT") child.kill(signal);
    }
  }
}

function signalGroup({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  try {
    if (pid !== undefined) process.kill(-pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

/** Linux may share CPU time between sessions first (autogroups). A process's priority then counts only within its session. */
function setSessionNice({ pid }: ChildProcess, nice: number): void {
  try {
    writeFileSync(`/proc/${pid}/autogroup`, String(nice));
  } catch {
    // This kernel has no autogroups, or the process has ended.
  }
}
