// Provides the temporary volumes that take the place of a service's other data in a trial. Afterwards they show whether
// the program has used the restored files: a database whose dumps were restored just sets up an empty folder.

import type { EngineVolumes } from "#ports/engine-volumes.ts";
import { programError, runProgram } from "../volumes/base/program.ts";
import { availableSpace, usedSpace } from "../volumes/base/space.ts";
import { walk } from "../volumes/base/walk.ts";
import type { Substitute } from "./plan-trial.ts";

export async function createSubstitute(
  { volumes, clusterId }: { readonly volumes: EngineVolumes; readonly clusterId: string },
  substitute: Substitute,
  signal: AbortSignal,
): Promise<void> {
  const { path } = await volumes.create(substitute.name, { "davit.cluster": clusterId });
  if (substitute.kind === "empty") return;
  const source = await pathOf(volumes, substitute.source);
  if ((await usedSpace(source, signal)).bytes > (await availableSpace(path)).bytes)
    throw new Error(`the disk has no room for a copy of ${substitute.source}`);
  const result = await runProgram(["cp", "--archive", `${source}/.`, path], { signal, untrustedFolders: [source] });
  if (result.exitCode !== 0) throw programError(`cannot copy ${substitute.source}`, result);
}

/** Returns why the program may have become ready without the restored files, or undefined if it has used only those. */
export async function findOtherData(
  volumes: EngineVolumes,
  restoredVolume: string,
  substitutes: readonly Substitute[],
  sinceMs: number,
): Promise<string | undefined> {
  const empty = substitutes.filter((substitute) => substitute.kind === "empty");
  for (const { name, target } of empty)
    if (await hasWrittenFile(await pathOf(volumes, name), sinceMs))
      return `it also keeps data in ${target}, which this backup does not hold`;
  if (empty.length === 0 || (await hasWrittenFile(await pathOf(volumes, restoredVolume), sinceMs))) return undefined;
  return `it wrote to none of the restored files, and may keep its data in ${empty.map(({ target }) => target).join(" or ")}`;
}

/** One time would not do: entrypoints change the owner of all files, and a restored file may be dated in the future. */
async function hasWrittenFile(path: string, sinceMs: number): Promise<boolean> {
  for await (const { stats } of walk(path))
    if (stats.isFile() && Math.min(stats.mtimeMs, stats.ctimeMs) > sinceMs) return true;
  return false;
}

async function pathOf(volumes: EngineVolumes, name: string): Promise<string> {
  const volume = await volumes.inspect(name);
  if (volume === undefined) throw new Error(`the volume ${name} is gone`);
  return volume.path;
}
