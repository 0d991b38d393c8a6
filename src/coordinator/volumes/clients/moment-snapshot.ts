// Creates the snapshot of one moment, or else a live one. Each attempt is a snapshot that is marked as incomplete. Only
// the one that has passed its check loses that mark, so no crash can leave a wrong snapshot that claims one moment.

import type { MomentResult } from "#core/backups/moments.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Snapshot, SnapshotResult } from "#core/model/volumes/volume-backup.ts";
import type {
  BackupHooks,
  ResticInput,
  ResticOperation,
  ResticResult,
  SnapshotRequest,
} from "#core/protocol/backup-calls.ts";
import type { HoldMoment, ReadAtOneMoment } from "./shared-moments.ts";

export type MomentRepository = {
  readonly run: <Name extends ResticOperation>(name: Name, input: ResticInput<Name>) => Promise<ResticResult<Name>>;
  readonly hold: HoldMoment;
  readonly runAfterHook: (hooks: BackupHooks) => Promise<Pick<SnapshotResult, "warnings" | "notes">>;
};

/** `listed` has the repository's snapshots after the backup, if they are known. */
export type CreatedSnapshot = SnapshotResult & {
  readonly moment?: MomentResult;
  readonly listed?: readonly Snapshot[];
};

/**
 * The `after` command may delete files, so it runs when nothing more will be read. The node runs it by itself after a
 * live snapshot and after a failed one. Otherwise it is still due.
 */
export async function createSnapshotOfMoment(
  repository: MomentRepository,
  request: SnapshotRequest,
  readAtOneMoment: ReadAtOneMoment,
): Promise<CreatedSnapshot> {
  const after = { isDue: false };
  const create = async (input: SnapshotRequest): Promise<SnapshotResult> => {
    after.isDue = false;
    const created = await repository.run("createSnapshot", input);
    after.isDue = input.momentId !== undefined && input.hooks.after !== undefined;
    return created;
  };
  const result = await readAndConfirm({ ...repository, create }, request, readAtOneMoment).catch(
    async (error: unknown) => {
      if (after.isDue) await repository.runAfterHook(request.hooks).catch(() => undefined);
      throw error;
    },
  );
  if (!after.isDue) return result;
  const { warnings, notes } = await repository.runAfterHook(request.hooks);
  return { ...result, warnings: [...new Set([...result.warnings, ...warnings])], notes: [...result.notes, ...notes] };
}

async function readAndConfirm(
  { run, hold, create }: MomentRepository & { readonly create: (input: SnapshotRequest) => Promise<SnapshotResult> },
  request: SnapshotRequest,
  readAtOneMoment: ReadAtOneMoment,
): Promise<CreatedSnapshot> {
  const attempts: SnapshotResult[] = [];
  const read = async (momentId: string): Promise<string | undefined> => {
    const readsAllFiles = request.readsAllFiles === true && attempts.length === 0;
    const attempt = await create({ ...request, momentId, readsAllFiles });
    attempts.push(attempt);
    return attempt.change;
  };
  const moment = await readAtOneMoment({ volume: request.volume, hold, read });
  const checked = moment.liveReason === undefined ? attempts.pop() : undefined;
  const result = checked ?? (await create(request));
  // The caller reports these failures. An earlier attempt may have what is missing now, so it stays.
  if (result.readFailure !== undefined || (request.refuseIfEmpty && result.bytes === 0)) return result;
  // The index names the snapshot that counts, and the end of the run removes the others.
  if (request.isIndexed === true) return { ...result, moment };
  const superseded = attempts.map(({ snapshot }) => snapshot);
  // If they stay, they are incomplete snapshots like any other.
  if (superseded.length > 0) await run("removeSnapshots", { snapshots: superseded }).catch(() => undefined);
  const addedBytes = attempts.reduce((sum, attempt) => sum + attempt.addedBytes, result.addedBytes);
  if (checked === undefined) return { ...result, addedBytes, moment };
  const confirmation = await confirm(run, request, checked);
  if ("listed" in confirmation) return { ...checked, ...confirmation, addedBytes, moment };
  const live = await create(request);
  return { ...live, addedBytes: addedBytes + live.addedBytes, moment: { ...moment, ...confirmation } };
}

/** A new tag needs the repository for itself, and a backup does not. */
async function confirm(
  run: MomentRepository["run"],
  { volume, repository }: SnapshotRequest,
  { snapshot, bytes }: SnapshotResult,
): Promise<{ readonly snapshot: string; readonly listed: readonly Snapshot[] } | { readonly liveReason: string }> {
  const failure = await run("confirmSnapshot", { snapshot }).catch(reasonOf);
  const listed = await run("recordConfirmedSnapshot", { volume, snapshot, bytes, ...(repository && { repository }) });
  const confirmed = listed.find(({ originalId, consistency }) => originalId === snapshot && consistency === "moment");
  if (confirmed !== undefined) return { snapshot: confirmed.id, listed };
  return {
    liveReason: `backup ${snapshot} does show one, but stays marked as incomplete (${failure ?? "restic has not changed its tags"})`,
  };
}
