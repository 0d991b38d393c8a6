// Pauses the containers that mount a volume while the last changes are copied to a replica of the volume.
// The replica (a standby copy on another node) is then a consistent snapshot.

import { randomUUID } from "node:crypto";
import { DavitError } from "../../../../src/core/model/errors.ts";
import type { MountingContainer } from "../../../../src/ports/engine-volumes.ts";
import { takeTurn } from "../container-turns.ts";
import type { OperationContext, VolumeOperation } from "../operation.ts";
import { runProgramOrThrow, runProgram } from "../program.ts";
import { preparePause } from "./paused-container.ts";
import { type PausedContainer, unpause } from "./unpause.ts";

/** How long it may take to resume the containers after the limit of a pause. */
const RESUME_GRACE_MS = 5_000;

/** The function that ends each pause, by the name of its timer, until that pause begins to end. */
const pauseEnds = new Map<string, () => Promise<void>>();

/** Pauses the containers for at most `limitMs`. A systemd timer resumes them even if the agent fails. */
export const pauseContainers: VolumeOperation<"pauseUsers"> = async (context, { volumes, limitMs }) => {
  const containerIds = [...new Set((await runningContainersUsing(context, volumes)).map(({ id }) => id))];
  const timer = `davit-unpause-${randomUUID()}`;
  if (containerIds.length === 0) return { containerIds, timer };
  const containers = await Promise.all(containerIds.map((id) => preparePause(context.clock, id)));
  const endTurn = await takeTurn(context.clock, containerIds, limitMs + RESUME_GRACE_MS);
  const errorPrefix = "cannot pause the volume's containers";
  const schedule = [`--unit=${timer}`, `--on-active=${limitMs}ms`, "--timer-property=AccuracySec=100ms"];
  await runProgramOrThrow(errorPrefix, [
    "systemd-run",
    "--quiet",
    "--collect",
    ...schedule,
    "docker",
    "unpause",
    ...containerIds,
  ]);
  let ending: Promise<void> | undefined;
  const end = (): Promise<void> => {
    limit.cancel();
    pauseEnds.delete(timer);
    return (ending ??= endPause(containers, timer).finally(endTurn));
  };
  const paused = runProgramOrThrow(errorPrefix, ["docker", "pause", ...containerIds]);
  // The timer's own `docker unpause` hangs if the pause has caught the start of a command.
  const limit = context.clock.after(limitMs, () => void paused.then(end, end));
  pauseEnds.set(timer, end);
  await paused.catch(async (error: unknown) => {
    await end();
    throw error;
  });
  return { containerIds, timer };
};

/** Resumes the containers. Throws if a container was already running, because the copy may then be inconsistent. */
export const resumeContainers: VolumeOperation<"resumeUsers"> = async (context, { volumes, containerIds, timer }) => {
  const running = await runningContainersUsing(context, volumes);
  // While a pause ends, Docker may still list a container as paused that already runs.
  const hasEnded = containerIds.length > 0 && !pauseEnds.has(timer);
  await pauseEnds.get(timer)?.();
  if (running.length > 0 || hasEnded)
    throw new DavitError(
      "unavailable",
      "the volume's containers were running again before all changes were copied: their pause is limited, so a busy node or a slow network can cause this",
    );
  return null;
};

async function endPause(containers: readonly PausedContainer[], timer: string): Promise<void> {
  const results = await Promise.all(containers.map(unpause));
  if (results.every(Boolean)) await runProgram(["systemctl", "stop", `${timer}.timer`]);
}

async function runningContainersUsing(
  { volumes }: OperationContext,
  names: readonly string[],
): Promise<readonly MountingContainer[]> {
  const containers = await Promise.all(names.map((name) => volumes.containersUsing(name)));
  return containers.flat().filter(({ state }) => state === "running");
}
