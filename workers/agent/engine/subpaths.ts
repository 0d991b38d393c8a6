// Prepares the mounts of single files and nested folders, which are a part of the volume of a local path. Docker before
// version 26 cannot mount a part of a volume, so there the part is mounted by its path on the host.

import { constants } from "node:fs";
import { lstat, mkdir, open } from "node:fs/promises";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import { EngineError } from "#ports/container-engine.ts";

/** The whole volume is mounted below this path too. Otherwise Docker would take it for unused, and might prune it. */
const WHOLE_VOLUMES = "/.davit-volumes";

export async function prepareSubpaths(
  { container, volumes, isConfined }: TaskAssignment,
  engine: { readonly supportsSubpaths: boolean; readonly pathOf: (volume: string) => Promise<string> },
): Promise<readonly Mount[]> {
  const mounts = container.mounts.map((mount): Mount =>
    mount.kind === "volume" && volumes.some(({ name, noCopy }) => name === mount.volume && noCopy)
      ? { ...mount, noCopy: true }
      : mount,
  );
  for (const [index, mount] of container.mounts.entries()) {
    if (mount.kind !== "volume" || mount.subpath === undefined) continue;
    const { volume, subpath, target, readOnly } = mount;
    if (!volumes.some(({ name, isLocalPath }) => name === volume && isLocalPath)) continue;
    const root = await engine.pathOf(volume);
    const hasNoLinks = await createPath(`${root}/`, subpath.split("/"));
    // Another container can put a link there before Docker mounts the path, so a confined stack needs Docker's own way.
    if (engine.supportsSubpaths || isConfined === true) continue;
    if (!hasNoLinks)
      throw new EngineError("invalid", `cannot mount ${subpath} of volume ${volume}: replace the link in that path`);
    mounts[index] = { kind: "bind", source: `${root}/${subpath}`, target, readOnly };
    mounts.push({ kind: "volume", volume, target: `${WHOLE_VOLUMES}/${index}`, readOnly: true, noCopy: true });
  }
  if (mounts.length > container.mounts.length) mounts.push({ kind: "tmpfs", target: WHOLE_VOLUMES, mode: 0o700 });
  return mounts;
}

/** Creates the missing directories, as Docker does for a host folder. Returns false if the path may leave `parent`. */
async function createPath(parent: string, [name, ...rest]: readonly string[]): Promise<boolean> {
  if (name === undefined) return true;
  if (name === "..") return false;
  await using handle = await open(parent, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  const path = `/proc/self/fd/${handle.fd}/${name}`;
  try {
    await mkdir(path);
    await using created = await open(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    await created.chmod(0o755);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
  }
  return !(await lstat(path)).isSymbolicLink() && (await createPath(path, rest));
}
