// Pauses the containers that mount a volume while the last changes are copied to a replica of the volume.
// The replica (a standby copy on another node) is then a consistent snapshot.

import { randomUUID } from "node:crypto";
import { DavitError } from "../../../../src/core/model/errors.ts";
import type { MountingContainer } from "../../../../src/ports/engine-volumes.ts";
import type { OperationContext, VolumeOperation } from "../operation.ts";
import { runProgramOrThrow, runProgram } from "../program.ts";

/** Pauses the containers. A systemd timer resumes them after `limitMs`, even if the coordinator or the agent fails. */
export const pauseContainers: VolumeOperation<"pauseUsers"> = async (context, { volumes, limitMs }) => {
  const containerIds = [...new Set((await runningContainersUsing(context, volumes)).map(({ id }) => id))];
  const timer = `davit-unpause-${randomUUID()}`;
  if (containerIds.length === 0) return { containerIds, timer };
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
  await runProgramOrThrow(errorPrefix, ["docker", "pause", ...containerIds]).catch(async (error: unknown) => {
    await runProgram(["docker", "unpause", ...containerIds]);
    throw error;
  });
  return { containerIds, timer };
};

/** Resumes the containers. Throws if a container was already running, because the copy may then be inconsistent. */
export const resumeContainers: VolumeOperation<"resumeUsers"> = async (context, { volumes, containerIds, timer }) => {
  const running = await runningContainersUsing(context, volumes);
  if (containerIds.length > 0 && (await runProgram(["docker", "unpause", ...containerIds])).exitCode === 0)
    await runProgram(["systemctl", "stop", `${timer}.timer`]);
  if (running.length > 0)
    throw new DavitError(
      "unavailable",
      "the volume's containers were running again before all changes were copied: their pause is limited, so a busy node or a slow network can cause this",
    );
  return null;
};

async function runningContainersUsing(
  { volumes }: OperationContext,
  names: readonly string[],
): Promise<readonly MountingContainer[]> {
  const containers = await Promise.all(names.map((name) => volumes.containersUsing(name)));
  return containers.flat().filter(({ state }) => state === "running");
}
