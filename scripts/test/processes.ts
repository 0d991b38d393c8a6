// Runs the programs of a test run, in the foreground or the background, and passes interruptions on to them.

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";

const WITH_IDLE_PRIORITY = ["chrt", "--idle", "0"];

export class Processes {
  isInterrupted = false;
  /** Whether background programs get only the CPU time that others leave. Virtual hosts must not wait for them. */
  #isBackgroundIdle: boolean;
  readonly #backgroundLog: string;
  readonly #running = new Map<ChildProcess, { readonly isBackground: boolean }>();

  constructor(backgroundLog: string, isBackgroundIdle: boolean) {
    this.#backgroundLog = backgroundLog;
    this.#isBackgroundIdle = isBackgroundIdle;
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => this.#interrupt(signal));
  }

  /**
   * Returns the exit code, or why there is none. In the background a program has a session of its own, and its output
   * comes in one piece at the end.
   */
  async run(argv: readonly string[], isBackground: boolean): Promise<number | string> {
    const isIdle = isBackground && this.#isBackgroundIdle;
    const [program = "", ...rest] = [...(isIdle ? WITH_IDLE_PRIORITY : []), ...argv];
    const output = isBackground ? openSync(this.#backgroundLog, "w") : "inherit";
    const child = spawn(program, rest, { stdio: ["ignore", output, output], detached: isBackground });
    this.#running.set(child, { isBackground });
    if (isIdle) setSessionNice(child, 19);
    const status = await new Promise<number | string>((resolve) => {
      child.on("error", (error) => resolve(error.message));
      child.on("close", (code, signal) => resolve(code ?? String(signal)));
    });
    this.#running.delete(child);
    if (output !== "inherit") {
      closeSync(output);
      process.stdout.write(readFileSync(this.#backgroundLog));
    }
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
