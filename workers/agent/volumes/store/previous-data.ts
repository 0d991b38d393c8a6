// Deletes the files of a volume to make space for an import or a restore. Only `--delete-previous` allows that,
// and only for the data as it was when the user gave the command.

import { createHash } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import type { DataHistory } from "#core/model/volumes/data-history.ts";
import { activeContainersOf } from "../base/check-containers.ts";
import type { OperationContext, VolumeOperationDeps } from "../base/operation.ts";
import { checkIsPlainFolder } from "../base/plain-folder.ts";
import { runProgram, runProgramOrThrow } from "../base/program.ts";
import { dataPathOf } from "../base/volume-access.ts";
import { HistoryFiles } from "./history-files.ts";
import { createVolumeDisk } from "./volume-disk.ts";

/** Rejects with `conflict` if a container uses the volume. */
export async function checkUnused(host: VolumeOperationDeps, volume: string): Promise<void> {
  const names = (await activeContainersOf(host.volumes, volume)).map(({ name }) => name);
  if (names.length > 0)
    throw new DavitError("conflict", `cannot delete the current data: container ${names.join(", ")} uses it`, {
      hint: "scale the volume's services to 0 first: `davit service scale SERVICE=0`",
    });
}

type Host = VolumeOperationDeps & Pick<OperationContext, "signal">;

/**
 * Returns a value that changes when a task has had the volume, or when any of its files has changed. The history alone
 * would not do: a full disk keeps it from being saved, and it knows nothing of containers that davit does not manage.
 */
export async function fingerprintData(host: Host, name: string): Promise<string> {
  const volume = await host.volumes.inspect(name);
  if (volume === undefined) return "no volume";
  const { dataId, usedAtMs } = (await historyOf(host, name)) ?? {};
  const hash = createHash("sha256").update(JSON.stringify([dataId, usedAtMs]));
  // A file that cannot be listed must not prevent the restore of a damaged volume.
  await runProgram(["find", volume.path, "-printf", String.raw`%C@ %s %P\0`], {
    signal: host.signal,
    output: (bytes) => void hash.update(bytes),
  });
  return hash.digest("hex");
}

/**
 * Rejects with `conflict` if the volume is in use, or no longer has this fingerprint. What an earlier attempt has begun
 * to delete may be deleted, because no task can have started on it.
 */
export async function checkDeletable(host: Host, volume: string, fingerprint: string): Promise<void> {
  const isDeleted = (await historyOf(host, volume))?.isDeleted === true;
  if (!isDeleted && (await fingerprintData(host, volume)) !== fingerprint)
    throw new DavitError(
      "conflict",
      "there is no space for both the new and the current data, and --delete-previous does not delete the current data, because the volume has been used or changed since the command was given",
      {
        kind: "data_changed",
        hint: "free some space on the node. If the current data may go, scale the volume's services to 0 and run the command again",
      },
    );
  await checkUnused(host, volume);
  await checkIsPlainFolder(await host.volumes.inspect(volume));
  host.signal.throwIfAborted();
}

async function historyOf({ volumes }: VolumeOperationDeps, name: string): Promise<DataHistory | undefined> {
  const volume = await volumes.inspect(name);
  return volume && (await new HistoryFiles(createVolumeDisk()).read(volume))?.history;
}

/** Call `checkDeletable` first. */
export async function deletePreviousData(host: VolumeOperationDeps, volume: string): Promise<void> {
  const argv = ["find", await dataPathOf(host, volume), "-mindepth", "1", "-delete"];
  await markAsDeleted(host, volume);
  await runProgramOrThrow("cannot delete the current data", argv);
}

/**
 * Records the deletion in the volume's history file on this node, because the coordinator may be killed before it hears
 * of the deletion.
 */
async function markAsDeleted({ volumes }: VolumeOperationDeps, name: string): Promise<void> {
  const files = new HistoryFiles(createVolumeDisk());
  const volume = await volumes.inspect(name);
  const data = volume && (await files.read(volume));
  if (volume !== undefined && data?.history !== undefined)
    await files.write(volume, { ...data, history: { ...data.history, isDeleted: true } });
}
