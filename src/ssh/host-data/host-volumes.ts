// Lists, measures and deletes Docker volumes on a host with the Docker CLI. Used to find existing data when a host
// joins the cluster, and to delete the data of a removed volume.

import { DavitError } from "#core/base/errors.ts";
import { findMountInVolume, MOUNT_TABLE_PATH, isPathInVolume } from "#core/facts/volumes/volume-mounts.ts";
import type { FilesSince } from "#core/facts/volumes/waiting-deletions.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { scriptArgv, lastLine } from "../base/script.ts";
import countOldFilesScript from "./count-old-files.sh" with { type: "text" };
import emptyScript from "./empty-volume.sh" with { type: "text" };
import filesSinceScript from "./files-since.sh" with { type: "text" };
import unchangedScript from "./unchanged-volumes.sh" with { type: "text" };
import sizesScript from "./volume-sizes.sh" with { type: "text" };

/**
 * Maps each volume name to the ID of the cluster that created it, or to "" if davit did not create it. Rejects with
 * `unavailable`.
 */
export async function listVolumes(shell: HostCommands): Promise<ReadonlyMap<string, string>> {
  const argv = ["docker", "volume", "ls", "--format", '{{.Name}} {{.Label "davit.cluster"}}'];
  const result = await shell.exec(argv, { root: true });
  if (result.exitCode !== 0)
    throw new DavitError("unavailable", `cannot list the volumes of ${shell.target}: ${lastLine(result.stderr)}`, {
      hint: "check Docker on the host: `systemctl status docker`",
    });
  const lines = result.stdout.split("\n").filter((line) => line !== "");
  return new Map(
    lines.map((line) => {
      const [name = "", clusterId = ""] = line.split(" ");
      return [name, clusterId];
    }),
  );
}

/** Timeout for measuring volumes. It is short because a user is waiting for the result. */
const SIZES_TIMEOUT_MS = 8_000;

/**
 * Returns the disk usage of volumes in bytes, by name. Volumes that are missing or were not measured in time are
 * omitted.
 */
export async function volumeSizes(shell: HostCommands, names: readonly string[]): Promise<ReadonlyMap<string, number>> {
  const argv = scriptArgv("davit-sizes", sizesScript, ...names);
  const { stdout } = await shell.exec(argv, { root: true, timeoutMs: SIZES_TIMEOUT_MS });
  const lines = stdout.split("\n").filter((line) => /^\d+ \S+$/.test(line));
  return new Map(
    lines.map((line) => {
      const [size = "", name = ""] = line.split(" ");
      return [name, Number(size)];
    }),
  );
}

/**
 * Returns the old copies that the current data visibly continues. No file in such a copy has changed since it was
 * superseded, and the current data has at least half as many files from that time. A volume that was emptied and filled
 * again has none. Volumes that were not checked in time are omitted.
 */
export async function continuedOldCopies(
  hosts: { readonly old: HostCommands; readonly current: HostCommands },
  names: readonly string[],
): Promise<readonly string[]> {
  const unchanged = await readTable(hosts.old, scriptArgv("davit-unchanged", unchangedScript, ...names));
  if (unchanged.length === 0) return [];
  // A container that davit does not manage may write to the copy between this check and the deletion.
  const unmanaged = (await listContainers(hosts.old)).filter(({ isTask }) => !isTask);
  const namesAndTimes = unchanged.flatMap(([name = "", , time = ""]) => [name, time]);
  const counts = await readTable(hosts.current, scriptArgv("davit-old-files", countOldFilesScript, ...namesAndTimes));
  return unchanged.flatMap(([name = "", files]) => {
    const remainingFiles = counts.find(([other]) => other === name)?.[1];
    return !unmanaged.some((container) => hasMounted(container, name)) && Number(remainingFiles) >= Number(files) / 2
      ? [name]
      : [];
  });
}

/** Returns the words of each line that a script has finished in time. */
async function readTable(shell: HostCommands, argv: readonly string[]): Promise<readonly (readonly string[])[]> {
  const { stdout } = await shell.exec(argv, { root: true, timeoutMs: SIZES_TIMEOUT_MS });
  return stdout
    .split("\n")
    .slice(0, -1)
    .map((line) => line.split(" "));
}

/** Enough for millions of files. No user waits for the result. */
const ALL_FILES_TIMEOUT_MS = 600_000;

/** Rejects with `unavailable` unless all files were checked. */
export async function filesSince(shell: HostCommands, volume: string, sinceMs: number): Promise<FilesSince> {
  const argv = scriptArgv("davit-files-since", filesSinceScript, volume, String(sinceMs / 1_000));
  const { stdout, stderr } = await shell.exec(argv, { root: true, timeoutMs: ALL_FILES_TIMEOUT_MS });
  const [, files, olderFiles, changed] = /^(\d+) (\d+) (\d+)\n$/.exec(stdout) ?? [];
  if (changed === undefined)
    throw new DavitError("unavailable", `cannot check the files of ${volume} on ${shell.target}: ${lastLine(stderr)}`);
  return { files: Number(files), olderFiles: Number(olderFiles), isChanged: changed !== "0" };
}

export type DeletionRequest = {
  readonly volume: string;
  readonly clusterId: string;
  /**
   * True if a task has used the volume on this host. An unused volume is deleted only if this cluster created it.
   */
  readonly wasUsed: boolean;
};

/**
 * Deletes a volume and its data. Returns false if there is nothing to delete. Rejects with `conflict` if a container
 * that davit does not manage uses it or a file system is mounted in it, with `in_use` if only containers of tasks use
 * it, or with `unavailable`.
 */
export async function deleteVolume(shell: HostCommands, request: DeletionRequest): Promise<boolean> {
  const { volume, clusterId, wasUsed } = request;
  const ownerClusterId = (await listVolumes(shell)).get(volume);
  if (ownerClusterId === undefined || (!wasUsed && ownerClusterId !== clusterId)) return false;
  await checkHasNoMount(shell, volume);
  await checkHasNoContainer(shell, volume);
  const options = { root: true, timeoutMs: ALL_FILES_TIMEOUT_MS };
  const emptied = await shell.exec(scriptArgv("davit-empty", emptyScript, volume), options);
  const { exitCode, stderr } =
    emptied.exitCode === 0 ? await shell.exec(["docker", "volume", "rm", volume], options) : emptied;
  if (exitCode === 0) return true;
  // A container may have started since the first check. If the files were gone by then, it has got a new, empty volume.
  const isTaken = (await listContainers(shell)).some((container) => hasMounted(container, volume));
  if (isTaken && emptied.stdout.trim() === "emptied") return true;
  await checkHasNoContainer(shell, volume);
  throw new DavitError("unavailable", lastLine(stderr));
}

async function checkHasNoContainer(shell: HostCommands, volume: string): Promise<void> {
  const users = (await listContainers(shell)).filter((container) => hasMounted(container, volume));
  if (users.length > 0)
    throw new DavitError(
      users.every(({ isTask }) => isTask) ? "in_use" : "conflict",
      `container ${users.map(({ name }) => name).join(", ")} uses it`,
      { hint: "remove that container" },
    );
}

/** `mounts` has the names of volumes and the paths of bind mounts. */
type Container = { readonly name: string; readonly isTask: boolean; readonly mounts: readonly string[] };

async function listContainers(shell: HostCommands): Promise<readonly Container[]> {
  const argv = ["docker", "ps", "--all", "--no-trunc", "--format", '{{.Names}} {{.Label "davit.task"}} {{.Mounts}}'];
  const { exitCode, stdout, stderr } = await shell.exec(argv, { root: true, timeoutMs: SIZES_TIMEOUT_MS });
  if (exitCode !== 0)
    throw new DavitError("unavailable", `cannot list the containers of ${shell.target}: ${lastLine(stderr)}`);
  return stdout.split("\n").map((line) => {
    const [name = "", task, ...words] = line.split(" ");
    return { name, isTask: task !== "", mounts: words.join(" ").split(",") };
  });
}

/** Docker itself does not protect a volume whose folder a container mounts by its path. */
function hasMounted({ mounts }: Container, volume: string): boolean {
  return mounts.some((mount) => mount === volume || isPathInVolume(mount, volume));
}

async function checkHasNoMount(shell: HostCommands, volume: string): Promise<void> {
  const table = await shell.exec(["grep", "-aF", `/${volume}/`, MOUNT_TABLE_PATH], { root: true });
  // grep exits with 1 if no line matches.
  if (table.exitCode !== 0 && table.exitCode !== 1)
    throw new DavitError("unavailable", `cannot list the host's mounts: ${lastLine(table.stderr)}`);
  const mount = findMountInVolume(table.stdout, volume);
  if (mount === undefined) return;
  // Docker unmounts what it has mounted itself for `driver_opts`.
  const inspect = ["docker", "volume", "inspect", "--format", '{{if index .Options "device"}}device{{end}}', volume];
  if ((await shell.exec(inspect, { root: true })).stdout.trim() === "device") return;
  throw new DavitError("conflict", `a file system is mounted at ${mount}, and would be emptied too. Unmount it first`);
}
