// Holds volumes as a power cut at one moment would have left them, while their programs go on. If no file changes,
// nothing is done. Otherwise the containers that write are paused while the changing files are copied on the same disk.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import {
  type EarlierAttempts,
  MAX_PAUSE_MS,
  type MomentFailure,
  type MomentOutcome,
  type MomentRequest,
  type MomentStep,
} from "#core/protocol/moment-calls.ts";
import type { Clock } from "#ports/clock.ts";
import { flushArgv, timeBeforeFlush } from "../base/flush.ts";
import type { OperationContext } from "../base/operation.ts";
import { observePrograms, runProgramOrThrow } from "../base/program.ts";
import { isAtReserve } from "../base/space.ts";
import { stopAtReserve } from "../base/stop-at-reserve.ts";
import { sourcePathOf } from "../base/volume-access.ts";
import { afterAll } from "./copy-files.ts";
import {
  type CopiedVolume,
  copyAhead,
  copyChanges,
  findChangeSince,
  latestListingOf,
  type ListedVolume,
  type PreparedVolume,
} from "./copy-volume.ts";
import { describePath, type FileState, lastChangeMs, listStates } from "./file-states.ts";
import { pause, writersOf } from "./pause.ts";
import { mountView, type VolumeView } from "./view.ts";
import { createWorkFolder, removeFolder } from "./work-folder.ts";

/** How long the files of running containers are watched, to find those that are busy. */
const WATCH_MS = 300;
/** Writes through a memory map change a file's time only once for each writeback, which Linux does every 30 s. */
const RESTING_MS = 60_000;

export type Moment = {
  readonly atMs: number;
  /** A file that was written after this time may change again with the same ctime. */
  readonly flushedAtMs: number;
  readonly views: ReadonlyMap<string, VolumeView>;
};

type Effort = { hasCopies?: true; pauseMs?: number | undefined };
export type Capture = ({ readonly kind: "held"; readonly moment: Moment } | MomentFailure) &
  Pick<MomentOutcome, "startedAtMs" | "hasCopies" | "pauseMs">;

/** `cleanup` gets all that must be removed afterwards, and `effort` what has been done, also if the attempt fails. */
type Attempt = OperationContext & {
  readonly cleanup: AsyncDisposableStack;
  readonly effort: Effort;
  readonly awaitOthers: AwaitOthers | undefined;
};

/** Resolves when the other nodes that share the moment have reached this step too. */
export type AwaitOthers = (step: MomentStep["kind"]) => Promise<void>;

const PAUSE_TOO_LONG = `copying the files that change needs a pause of more than ${MAX_PAUSE_MS / 1_000} s`;

/** Something else has happened at the wrong time, such as an update of the service. */
class InterruptionError extends Error {}

/** Calls `use`, also if there is no moment or `deadline` aborts its capture, and removes the copies. */
export async function withMoment<Result>(
  context: OperationContext,
  {
    deadline = context.signal,
    awaitOthers,
    ...request
  }: MomentRequest & { readonly deadline?: AbortSignal; readonly awaitOthers?: AwaitOthers | undefined },
  use: (capture: Capture) => Promise<Result>,
): Promise<Result> {
  await using cleanup = new AsyncDisposableStack();
  const startedAtMs = context.clock.nowMs();
  const effort: Effort = {};
  const signal = AbortSignal.any([context.signal, deadline]);
  const outcome = await capture({ ...context, signal, cleanup, effort, awaitOthers }, request).then(
    (moment) => ({ kind: "held", moment }) as const,
    async (error: unknown): Promise<MomentFailure> => {
      context.signal.throwIfAborted();
      await cleanup.disposeAsync();
      return { kind: error instanceof InterruptionError ? "changed" : "impossible", reason: reasonOf(error) };
    },
  );
  return await use({ ...outcome, ...effort, startedAtMs });
}

async function capture(attempt: Attempt, { volumes: names, earlier, mayPause = true }: MomentRequest): Promise<Moment> {
  const { clock, signal, cleanup } = attempt;
  const volumes = await afterAll(names.map((name) => listVolume(attempt, name)));
  const flushedAtMs = await timeBeforeFlush(clock);
  for (const { dataPath } of volumes) await runProgramOrThrow("cannot sync the disk", flushArgv(dataPath), { signal });
  const changes = earlier === undefined && (await areResting(attempt, volumes)) ? [] : await watch(attempt, volumes);
  if (earlier === undefined && changes.every((change) => change === undefined))
    return { atMs: flushedAtMs, flushedAtMs, views: new Map(volumes.map((one) => [one.name, viewInPlace(one)])) };
  if (!mayPause) {
    const changed = names.filter((_, index) => changes[index] !== undefined);
    throw new InterruptionError(`files are changing in ${changed.join(" and ")}, where 'pause: false' forbids a pause`);
  }
  attempt.effort.hasCopies = true;
  const limit = {
    folder: volumes[0]?.copyDisk,
    isAtReserve,
    message: "the disk has no space for copies of the files that change",
  };
  const { atMs, copied } = await stopAtReserve(attempt, limit, (inner) =>
    copyAtOneMoment({ ...attempt, ...inner }, volumes, earlier ?? { sinceMs: flushedAtMs, pauses: 0 }),
  );
  const views = new Map<string, VolumeView>();
  for (const volume of copied) views.set(volume.name, cleanup.use(await mountView(volume, signal).catch(interrupt)));
  return { atMs, flushedAtMs, views };
}

/** Such volumes need no second listing before they are read in place. The one afterwards finds any change. */
async function areResting({ clock, signal }: Attempt, volumes: readonly ListedVolume[]): Promise<boolean> {
  const changedAtMs = await afterAll(volumes.map(({ firstListing }) => lastChangeMs(firstListing, signal)));
  return changedAtMs.every((atMs) => atMs < clock.nowMs() - RESTING_MS);
}

/** Returns for each volume a file that has changed since its first listing. */
async function watch(attempt: Attempt, volumes: readonly ListedVolume[]): Promise<readonly (FileState | undefined)[]> {
  const names = volumes.map(({ name }) => name);
  if ((await writersOf(attempt, names)).some(({ state }) => state === "running")) await attempt.clock.sleep(WATCH_MS);
  return await afterAll(volumes.map((volume) => findChangeSince(volume, volume.firstListing, attempt.signal)));
}

async function listVolume(attempt: Attempt, name: string): Promise<ListedVolume> {
  const dataPath = await sourcePathOf(attempt, name);
  const { path: workDir } = attempt.cleanup.use(await createWorkFolder(attempt, name));
  const firstListing = await listStates(dataPath, `${workDir}/first`, { signal: attempt.signal });
  return { name, dataPath, workDir, copyDisk: isHostPath(name) ? attempt.stateDir : dataPath, firstListing };
}

async function copyAtOneMoment(
  attempt: Attempt,
  volumes: readonly ListedVolume[],
  earlier: EarlierAttempts,
): Promise<{ readonly atMs: number; readonly copied: readonly CopiedVolume[] }> {
  const { clock, signal, effort } = attempt;
  const prepared: PreparedVolume[] = [];
  for (const volume of volumes) prepared.push(await copyAhead(volume, latestListingOf(volume), earlier, signal));
  // The services wait for these programs, so they keep their priority.
  return await observePrograms(undefined, async () => {
    // A trial without the pause shows whether time and space suffice, and brings the files into the page cache.
    await copyInTime(attempt, prepared, "trial");
    for (const { workDir } of volumes) await removeFolder(`${workDir}/trial`);
    const names = volumes.map(({ name }) => name);
    await attempt.awaitOthers?.("ready").catch(interrupt);
    const paused = await pause(attempt, () => writersOf(attempt, names), MAX_PAUSE_MS).catch(interrupt);
    const atMs = clock.nowMs();
    const [copying, others] = await Promise.allSettled([
      copyInTime(attempt, prepared, "paused"),
      attempt.awaitOthers?.("paused"),
    ]);
    const { wasUnbroken, durationMs } = await paused.end();
    effort.pauseMs = durationMs;
    if (copying.status === "rejected") throw copying.reason;
    if (others.status === "rejected") interrupt(others.reason);
    const { copied, change } = copying.value;
    // The pause's limit includes the time to begin it, so it runs out before that of the copying.
    if (!wasUnbroken && (durationMs ?? 0) >= MAX_PAUSE_MS) throw new DavitError("timeout", PAUSE_TOO_LONG);
    if (!wasUnbroken) throw new InterruptionError("a container was started or stopped during the pause");
    if (change !== undefined)
      throw new InterruptionError(`a program that davit cannot pause has changed ${describePath(change)}`);
    return { atMs, copied };
  });
}

/** Does the work of a pause. `change` is a file that has changed meanwhile. */
async function copyInTime(
  attempt: Attempt,
  volumes: readonly PreparedVolume[],
  folder: string,
): Promise<{ readonly copied: readonly CopiedVolume[]; readonly change: FileState | undefined }> {
  using deadline = startDeadline(attempt.clock, MAX_PAUSE_MS, PAUSE_TOO_LONG);
  const signal = AbortSignal.any([attempt.signal, deadline.signal]);
  const copied = await afterAll(volumes.map((one) => copyChanges(one, `${one.workDir}/${folder}`, signal)));
  const changes = await afterAll(copied.map((one) => findChangeSince(one, one.listing, signal)));
  return { copied, change: changes.find((change) => change !== undefined) };
}

export function startDeadline(
  clock: Clock,
  delayMs: number,
  message: string,
): Disposable & { readonly signal: AbortSignal } {
  const abort = new AbortController();
  const timer = clock.after(delayMs, () => abort.abort(new DavitError("timeout", message)));
  return { signal: abort.signal, [Symbol.dispose]: () => timer.cancel() };
}

function viewInPlace(volume: ListedVolume): VolumeView {
  return { findChange: (signal) => findChangeSince(volume, volume.firstListing, signal) };
}

function interrupt(cause: unknown): never {
  throw new InterruptionError(reasonOf(cause), { cause });
}
