// Pauses the containers that mount a volume while its last changes are copied, for a second copy, a backup or an export.
// The copy then shows one moment.

import { randomUUID } from "node:crypto";
import process from "node:process";
import { DavitError } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";
import type { MountingContainer } from "#ports/engine-volumes.ts";
import { isHolder, unitNames } from "../../host/program-names.ts";
import { takeTurn } from "../base/container-turns.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { runProgramOrThrow, runProgram } from "../base/program.ts";
import { findProcess, pausedContainer } from "./paused-container.ts";
import { unpause } from "./unpause.ts";

/** How long it may take to resume the containers after the limit of a pause. */
const RESUME_GRACE_MS = 5_000;

export type Pause = {
  readonly containerIds: readonly string[];
  /** The name of the systemd timer. */
  readonly timer: string;
  /** Resumes the containers. `wasUnbroken` is false if one has run meanwhile, also one that has started since. */
  readonly end: () => Promise<{ readonly wasUnbroken: boolean; readonly durationMs?: number }>;
};

/** `slices` have the processes of programs, which run outside of their containers. */
type PauseRequest = Omit<Pause, "end"> & { readonly slices: readonly string[]; readonly limitMs: number };
type ListContainers = () => Promise<readonly MountingContainer[]>;

/** The function that ends each pause, by the name of its timer, until that pause begins to end. */
const pauseEnds = new Map<string, () => Promise<unknown>>();

export const pauseContainers: VolumeOperation<"pauseUsers"> = async (context, { volumes, limitMs }) => {
  const { containerIds, timer } = await pause(context.clock, () => containersUsing(context, volumes), limitMs);
  return { containerIds, timer };
};

/** Resumes the containers. Throws if a container was already running, because the copy may then be inconsistent. */
export const resumeContainers: VolumeOperation<"resumeUsers"> = async (context, { volumes, ...paused }) => {
  if (await resume(() => containersUsing(context, volumes), paused)) return null;
  throw new DavitError(
    "unavailable",
    "the volume's containers were running again before all changes were copied: their pause is limited, so a busy node or a slow network can cause this",
  );
};

/** Pauses the containers for at most `limitMs`, after any earlier pause of them has ended. */
export async function pause(clock: Clock, list: ListContainers, limitMs: number): Promise<Pause> {
  const timer = `davit-unpause-${randomUUID()}`;
  const endTurn = await takeTurn(clock, idsOf(await list(), ["running", "paused"]), limitMs + RESUME_GRACE_MS);
  try {
    const containers = await list();
    const containerIds = idsOf(containers, ["running"]);
    const paused = { containerIds, timer };
    if (containerIds.length === 0) {
      endTurn();
      return { ...paused, end: async () => ({ wasUnbroken: await resume(list, paused) }) };
    }
    const slices = idsOf(containers.filter(isHolder), ["running"]).map((id) => unitNames(id).slice);
    const end = await startPause(clock, { ...paused, slices, limitMs }, endTurn);
    return { ...paused, end: async () => ({ wasUnbroken: await resume(list, paused), durationMs: await end() }) };
  } catch (error) {
    endTurn();
    throw error;
  }
}

/** Returns a function that ends the pause and returns its duration. A systemd timer ends it even if the agent fails. */
async function startPause(
  clock: Clock,
  { containerIds, timer, slices, limitMs }: PauseRequest,
  endTurn: () => void,
): Promise<() => Promise<number>> {
  const containers = await Promise.all(containerIds.map((id) => findProcess(clock, id)));
  const errorPrefix = "cannot pause the volume's containers";
  const schedule = [`--unit=${timer}`, `--on-active=${limitMs}ms`, "--timer-property=AccuracySec=100ms"];
  await runProgramOrThrow(errorPrefix, [
    "systemd-run",
    "--quiet",
    "--collect",
    ...schedule,
    ...slices.map((slice) => `--property=ExecStartPre=-${signalArgv(slice, "CONT").join(" ")}`),
    // A stop of the service waits for the helper, which could leave a container frozen if it were killed.
    "--property=KillSignal=SIGCONT",
    process.execPath,
    "unpause-helper",
    ...containers.map(({ id, pid }) => `${id}:${pid}`),
  ]);
  const startedMs = clock.bootMs();
  const endPause = async (): Promise<number> => {
    const results = await Promise.all([
      ...containers.map((container) => unpause(pausedContainer(clock, container))),
      ...slices.map(async (slice) => (await runProgram(signalArgv(slice, "CONT"))).exitCode === 0),
    ]);
    const durationMs = Math.ceil(clock.bootMs() - startedMs);
    // A helper that has started must end before the next pause begins.
    await runProgram(["systemctl", "stop", ...(results.every(Boolean) ? [`${timer}.timer`] : []), `${timer}.service`]);
    return durationMs;
  };
  let ending: Promise<number> | undefined;
  const end = (): Promise<number> => {
    limit.cancel();
    pauseEnds.delete(timer);
    return (ending ??= endPause().finally(endTurn));
  };
  const begin = async (): Promise<void> => {
    for (const slice of slices) await runProgramOrThrow(errorPrefix, signalArgv(slice, "STOP"));
    await runProgramOrThrow(errorPrefix, ["docker", "pause", ...containerIds]);
  };
  const paused = begin();
  const limit = clock.after(limitMs, () => void paused.then(end, end));
  pauseEnds.set(timer, end);
  await paused.catch(async (error: unknown) => {
    await end();
    throw error;
  });
  return end;
}

/** `systemctl freeze` would need cgroup v2. */
function signalArgv(slice: string, signal: "STOP" | "CONT"): readonly string[] {
  return ["systemctl", "kill", `--signal=${signal}`, slice];
}

/** Returns whether the pause has lasted until now. A container that has ended has run since, to handle its signal. */
async function resume(list: ListContainers, { containerIds, timer }: Omit<Pause, "end">): Promise<boolean> {
  try {
    const containers = await list();
    const pausedIds = idsOf(containers, ["paused"]);
    // While a pause ends, Docker may still list a container as paused that already runs.
    const isStillPaused = (id: string): boolean => pausedIds.includes(id) && pauseEnds.has(timer);
    return idsOf(containers, ["running"]).length === 0 && containerIds.every(isStillPaused);
  } finally {
    await pauseEnds.get(timer)?.();
  }
}

function idsOf(containers: readonly MountingContainer[], states: readonly string[]): readonly string[] {
  return [...new Set(containers.filter(({ state }) => states.includes(state)).map(({ id }) => id))];
}

async function containersUsing(
  { volumes }: OperationContext,
  names: readonly string[],
): Promise<readonly MountingContainer[]> {
  return (await Promise.all(names.map((name) => volumes.containersUsing(name)))).flat();
}

/** Lists the containers that can write to one of the volumes, running or not. */
export async function writersOf(
  context: OperationContext,
  names: readonly string[],
): Promise<readonly MountingContainer[]> {
  return (await containersUsing(context, names)).filter(
    ({ mounts }) => mounts?.some(({ volume, isReadOnly }) => names.includes(volume) && isReadOnly !== true) ?? true,
  );
}
