// Pauses a volume's users (the containers that mount it) while the last changes are copied to a replica of the volume.
// The replica is then a consistent snapshot.

import { randomUUID } from "node:crypto";
import { DavitError } from "../../../../src/core/model/errors.ts";
import type { VolumeUser } from "../../../../src/ports/engine-volumes.ts";
import type { OperationContext, VolumeOperation } from "../operation.ts";
import { mustRunProgram, runProgram } from "../program.ts";

/** Pauses the containers. A systemd timer resumes them after `limitMs`, even if the coordinator or the agent fails. */
export const pauseUsers: VolumeOperation<"pauseUsers"> = async (context, { volumes, limitMs }) => {
  const containerIds = [...new Set((await runningUsersOf(context, volumes)).map(({ id }) => id))];
  const timer = `davit-unpause-${randomUUID()}`;
  if (containerIds.length === 0) return { containerIds, timer };
  const action = "cannot pause the volume's containers";
  const schedule = [`--unit=${timer}`, `--on-active=${limitMs}ms`, "--timer-property=AccuracySec=100ms"];
  await mustRunProgram(action, [
    "systemd-run",
    "--quiet",
    "--collect",
    ...schedule,
    "docker",
    "unpause",
    ...containerIds,
  ]);
  await mustRunProgram(action, ["docker", "pause", ...containerIds]).catch(async (error: unknown) => {
    await runProgram(["docker", "unpause", ...containerIds]);
    throw error;
  });
  return { containerIds, timer };
};

/** Resumes the containers. Throws if a container was already running, because the copy may then be inconsistent. */
export const resumeUsers: VolumeOperation<"resumeUsers"> = async (context, { volumes, containerIds, timer }) => {
  const running = await runningUsersOf(context, volumes);
  if (containerIds.length > 0 && (await runProgram(["docker", "unpause", ...containerIds])).exitCode === 0)
    await runProgram(["systemctl", "stop", `${timer}.timer`]);
  if (running.length > 0)
    throw new DavitError("unavailable", "the volume's containers were running again before all changes were copied");
  return null;
};

async function runningUsersOf({ volumes }: OperationContext, names: readonly string[]): Promise<readonly VolumeUser[]> {
  const users = await Promise.all(names.map((name) => volumes.users(name)));
  return users.flat().filter(({ state }) => state === "running");
}
