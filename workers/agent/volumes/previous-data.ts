// Deletes the files of a volume to make space for an import or a restore. Only `--delete-previous` allows that.

import { DavitError } from "../../../src/core/model/errors.ts";
import type { VolumeOperationDeps } from "./operation.ts";
import { runProgramOrThrow } from "./program.ts";
import { HistoryFiles } from "./store/history-files.ts";
import { createVolumeDisk } from "./store/volume-disk.ts";
import { activeContainersUsing, dataPathOf } from "./transfer/volume-access.ts";

/** Rejects with `conflict` if a container uses the volume. */
export async function checkUnused(host: VolumeOperationDeps, volume: string): Promise<void> {
  const names = (await activeContainersUsing(host, volume)).map(({ name }) => name);
  if (names.length > 0)
    throw new DavitError("conflict", `cannot delete the previous data: container ${names.join(", ")} uses it`, {
      hint: "scale the volume's services to 0 first: davit service scale SERVICE=0",
    });
}

/** Call `checkUnused` first. */
export async function deletePreviousData(host: VolumeOperationDeps, volume: string): Promise<void> {
  const argv = ["find", await dataPathOf(host, volume), "-mindepth", "1", "-delete"];
  await markAsDeleted(host, volume);
  await runProgramOrThrow("cannot delete the previous data", argv);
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
