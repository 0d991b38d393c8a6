// Reaches a paused container through the docker command and through its cgroup, for unpause.ts.

import type { Clock } from "#ports/clock.ts";
import { freezerPathOf, writeFreezer } from "../../host/cgroup-freezer.ts";
import { runProgram } from "../base/program.ts";
import type { PausedContainer } from "./unpause.ts";

const INSPECT_TIMEOUT_MS = 10_000;

export type ContainerProcess = { readonly id: string; readonly pid: number };

/** Call it before the pause, because Docker may not answer afterwards. Never rejects. */
export async function findProcess(clock: Clock, id: string): Promise<ContainerProcess> {
  return { id, pid: Number(await inspect(clock, id, "Pid")) };
}

export function pausedContainer(clock: Clock, { id, pid }: ContainerProcess): PausedContainer {
  return {
    unpause: async (timeoutMs) => {
      const result = await runDocker(clock, ["unpause", id], timeoutMs);
      if (result === undefined) return "timeout";
      return result.exitCode === 0 ? "resumed" : "refused";
    },
    // Without an answer, it still counts as paused.
    isPaused: async () => ((await inspect(clock, id, "Paused")) ?? "true") === "true",
    setFrozen: (isFrozen) => {
      try {
        writeFreezer(freezerPathOf("", id, pid), isFrozen);
      } catch {
        // The container has ended. If it has not, the agent reports after 15 s that it is still paused.
      }
    },
  };
}

async function inspect(clock: Clock, id: string, field: string): Promise<string | undefined> {
  return (await runDocker(clock, ["inspect", "--format", `{{.State.${field}}}`, id], INSPECT_TIMEOUT_MS))?.output;
}

/** Resolves with undefined if the command has not ended in time. */
async function runDocker(
  clock: Clock,
  args: readonly string[],
  timeoutMs: number,
): Promise<{ readonly exitCode: number; readonly output: string } | undefined> {
  const timeout = new AbortController();
  const timer = clock.after(timeoutMs, () => timeout.abort());
  const chunks: Uint8Array[] = [];
  const options = { signal: timeout.signal, output: (bytes: Uint8Array): void => void chunks.push(bytes) };
  const result = await runProgram(["docker", ...args], options).catch(() => undefined);
  timer.cancel();
  return result && { exitCode: result.exitCode, output: Buffer.concat(chunks).toString().trim() };
}
