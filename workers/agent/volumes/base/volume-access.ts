// Looks up a volume's data folder and its running containers, and checks the free space for a copy.

import { realpath } from "node:fs/promises";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { isSystemPath } from "#core/facts/volumes/local-data.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import type { DiskSpace } from "#core/protocol/volume-transfer-calls.ts";
import { isInDockerFolder } from "#ports/engine-volumes.ts";
import type { VolumeOperationDeps } from "./operation.ts";
import { availableSpace } from "./space.ts";

export const FREE_SPACE_HINT =
  "free some space on that node, or use another one. `davit volume prune` deletes old data";

/** Rejects with `conflict` if the volume does not exist, or if its data is not in Docker's own folder. */
export async function dataPathOf({ volumes }: VolumeOperationDeps, name: string): Promise<string> {
  const volume = await volumes.inspect(name);
  if (volume === undefined)
    throw new DavitError("conflict", `volume ${name} does not exist on this node`, { hint: "see `davit volume ls`" });
  if (isInDockerFolder(volume)) return volume.path;
  throw new DavitError(
    "conflict",
    `volume ${name} uses a non-local driver or the 'device' option on this node, so davit cannot copy it`,
    {
      hint: "copy the data yourself",
    },
  );
}

/** Like `dataPathOf`, but `source` may be a path on the host. Docker follows a link there, so its target is meant. */
export async function sourcePathOf(host: VolumeOperationDeps, source: string): Promise<string> {
  if (!isHostPath(source)) return await dataPathOf(host, source);
  const path = await realpath(source);
  if (!isSystemPath(path)) return path;
  throw new DavitError("conflict", `${source} is a link to ${path}, which belongs to the host's system`);
}

export function noSpaceError(reason: string, hint = FREE_SPACE_HINT): DavitError {
  return new DavitError("conflict", `not enough disk space: ${reason}`, { kind: "no_space", hint });
}

/** Rejects with `conflict` unless the file system of `path` has the space. */
export async function checkSpace(path: string, needed: DiskSpace): Promise<void> {
  const available = await availableSpace(path);
  if (needed.bytes > available.bytes)
    throw noSpaceError(
      `the data needs ${formatBytes(needed.bytes)}, and ${formatBytes(available.bytes)} are available`,
    );
  if (needed.inodes > available.inodes)
    throw noSpaceError(`the data needs ${needed.inodes} inodes, and ${available.inodes} are available`);
}

export async function isSpaceUsedUp(path: string): Promise<boolean> {
  const { bytes, inodes } = await availableSpace(path);
  return bytes === 0 || inodes === 0;
}
