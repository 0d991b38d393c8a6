// Pauses the containers that mount a volume while its last changes are copied, for a second copy, a backup or an export.
// The copy then shows one moment.

import { DavitError } from "#core/base/errors.ts";
import { pathsOverlap } from "#core/facts/volumes/host-folders.ts";
import { isSystemPath, plainPath } from "#core/facts/volumes/local-data.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import type { MountingContainer } from "#ports/engine-volumes.ts";
import { takeTurn } from "../base/container-turns.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { type Freeze, freeze, type FreezeDeps } from "./freeze.ts";

/** How long it may take to resume the containers after the limit of a pause. */
const RESUME_GRACE_MS = 5_000;

export type Pause = {
  readonly containerIds: readonly string[];
  /** The name of the systemd timer, or empty if no container was running. */
  readonly timer: string;
  /** Resumes the containers. `wasUnbroken` is false if one has run meanwhile, also one that has started since. */
  readonly end: () => Promise<{ readonly wasUnbroken: boolean; readonly durationMs?: number }>;
};

type ListContainers = () => Promise<readonly MountingContainer[]>;

/** The pauses that have not ended, by the name of their timer. */
const freezes = new Map<string, Freeze>();

export const pauseContainers: VolumeOperation<"pauseUsers"> = async (context, { volumes, limitMs }) => {
  const { containerIds, timer } = await pause(context, () => containersUsing(context, volumes), limitMs);
  return { containerIds, timer };
};

/** Resumes the containers. Throws if a container was already running, because the copy may then be inconsistent. */
export const resumeContainers: VolumeOperation<"resumeUsers"> = async (context, { volumes, containerIds, timer }) => {
  const { wasUnbroken } = await resume(() => containersUsing(context, volumes), containerIds, freezes.get(timer));
  if (wasUnbroken) return null;
  throw new DavitError(
    "unavailable",
    "the volume's containers were running again before all changes were copied: their pause is limited, so a busy node or a slow network can cause this",
  );
};

/** Pauses the containers for at most `limitMs`, after any earlier pause of them has ended. */
export async function pause(deps: FreezeDeps, list: ListContainers, limitMs: number): Promise<Pause> {
  const endTurn = await takeTurn(deps.clock, [...runningById(await list()).keys()], limitMs + RESUME_GRACE_MS);
  try {
    const running = runningById(await list());
    const containerIds = [...running.keys()];
    if (running.size === 0) {
      endTurn();
      return { containerIds, timer: "", end: () => resume(list, containerIds, undefined) };
    }
    const frozen = await freeze(deps, [...running.values()], limitMs);
    freezes.set(frozen.timer, frozen);
    void frozen.ended.then(() => freezes.delete(frozen.timer)).finally(endTurn);
    return { containerIds, timer: frozen.timer, end: () => resume(list, containerIds, frozen) };
  } catch (error) {
    endTurn();
    throw error;
  }
}

export function isFrozen(containerId: string): boolean {
  return freezes.values().some(({ containerIds }) => containerIds.includes(containerId));
}

/** For an agent that stops. If its host is shutting down, no timer would end them. */
export async function endPauses(): Promise<void> {
  await Promise.all([...freezes.values()].map(({ end }) => end()));
}

/** Docker lists frozen containers as running. So the pause was broken if its list has changed. */
async function resume(
  list: ListContainers,
  containerIds: readonly string[],
  frozen: Freeze | undefined,
): ReturnType<Pause["end"]> {
  const [listing] = await Promise.allSettled([list()]);
  const result = (await frozen?.end()) ?? { wasUnbroken: containerIds.length === 0 };
  if (listing.status === "rejected") throw listing.reason;
  const changedIds = new Set(containerIds).symmetricDifference(runningById(listing.value));
  return { ...result, wasUnbroken: result.wasUnbroken && changedIds.size === 0 };
}

function runningById(containers: readonly MountingContainer[]): ReadonlyMap<string, MountingContainer> {
  return new Map(containers.filter(({ state }) => state === "running").map((container) => [container.id, container]));
}

async function containersUsing(
  { volumes }: Pick<OperationContext, "volumes">,
  names: readonly string[],
): Promise<readonly MountingContainer[]> {
  return (await Promise.all(names.map((name) => volumes.containersUsing(name)))).flat();
}

/** Lists the containers that can write to one of the volumes or paths of the host, running or not. */
export async function writersOf(
  context: Pick<OperationContext, "volumes">,
  names: readonly string[],
): Promise<readonly MountingContainer[]> {
  const { paths = [], volumes = [] } = Object.groupBy(names, (name) => (isHostPath(name) ? "paths" : "volumes"));
  const ofVolumes = (await containersUsing(context, volumes)).filter(
    ({ mounts }) => mounts?.some(({ volume, isReadOnly }) => names.includes(volume) && isReadOnly !== true) ?? true,
  );
  if (paths.length === 0) return ofVolumes;
  const overlaps = (mounted: string): boolean =>
    !isSystemPath(plainPath(mounted)) && paths.some((path) => pathsOverlap(path, plainPath(mounted)));
  return [...ofVolumes, ...(await context.volumes.containersWriting(overlaps))];
}
