// Finds the folders in which a task can fill a disk, and measures them with du and find. Docker's own count covers
// neither volumes nor single files.

import { stat } from "node:fs/promises";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { DiskGrowth, LargeFile } from "#core/model/nodes/growth.ts";
import { readTextOrEmpty, tryRead } from "#disk/read-file.ts";
import type { EngineContainer } from "#ports/container-engine.ts";
import type { RunHostCommand } from "../os/run-command.ts";
import { diskBytes } from "./proc.ts";
import type { Capacity } from "./resource-pressure.ts";
import { parseCgroups } from "./usage.ts";

/** With containerd's image store, the containers' own files may be on another disk than the volumes. */
export type Disk = "containers" | "data";
export type DataFolder = Required<Pick<DiskGrowth, "kind" | "name">> & { readonly path: string };

export interface DiskReader {
  /** The total is 0 if the engine's directory is missing. */
  capacity(disk: Disk): Capacity;
  /** The folder with a running container's own files. Undefined unless the engine uses overlayfs. */
  ownFilesOf(container: EngineContainer): string | undefined;
  /** The volumes and host folders that the task can write to. */
  dataOf(task: TaskAssignment, container: EngineContainer): readonly DataFolder[];
  /** Returns the sizes of those folders that are on this disk, by the same keys. */
  measure(disk: Disk, paths: ReadonlyMap<string, string>): Promise<ReadonlyMap<string, number>>;
  /** The paths begin at the folder, as the container sees them. */
  largestFiles(path: string): Promise<readonly LargeFile[]>;
}

const WALK_TIMEOUT_MS = 120_000;
const MAX_LISTED_FILES = 3;
const MAX_PATH_CHARS = 200;
/** Several thousand files of more than 1 MiB. */
const MAX_OUTPUT_CHARS = 1_000_000;
/** find's %b counts such blocks. */
const BLOCK_BYTES = 512;

/** `directoryOf` returns the engine's directory on each disk. */
export function createDiskReader(run: RunHostCommand, directoryOf: (disk: Disk) => string): DiskReader {
  const options = { timeoutMs: WALK_TIMEOUT_MS, maxOutputChars: MAX_OUTPUT_CHARS };
  const volume = (name: string): string => `${directoryOf("data")}/volumes/${name}/_data`;
  return {
    capacity: (disk) => tryRead(() => diskBytes(directoryOf(disk))) ?? { free: 0, total: 0 },
    ownFilesOf({ id, pid }) {
      if (pid === undefined || parseCgroups(readTextOrEmpty(`/proc/${pid}/cgroup`), id).size === 0) return undefined;
      return upperDirectoryIn(readTextOrEmpty(`/proc/${pid}/mountinfo`));
    },
    dataOf: (task, { imageVolumes = {} }) => [
      ...task.container.mounts.flatMap((mount): readonly DataFolder[] => {
        if (mount.kind === "volume" && !mount.readOnly)
          return [{ kind: "volume", name: mount.volume, path: volume(mount.volume) }];
        // The root folder contains all other data.
        return mount.kind === "bind" && !mount.readOnly && mount.source !== "/"
          ? [{ kind: "folder", name: mount.source, path: mount.source }]
          : [];
      }),
      ...Object.entries(imageVolumes).map(
        ([target, name]) => ({ kind: "folder", name: target, path: volume(name) }) as const,
      ),
    ],
    async measure(disk, paths) {
      const deviceOf = async (path: string): Promise<number | undefined> =>
        (await stat(path).catch(() => undefined))?.dev;
      const device = await deviceOf(directoryOf(disk));
      const onDisk = new Map<string, string>();
      for (const [key, path] of paths) if ((await deviceOf(path)) === device) onDisk.set(path, key);
      if (onDisk.size === 0) return new Map();
      // du fails if a file vanishes meanwhile, but still prints the sums.
      const { exitCode, stdout, stderr } = await run(["du", "-sx0", "-B1", "--", ...onDisk.keys()], options);
      if (exitCode > 1) throw new Error(`du: ${stderr.trim()}`);
      return new Map(
        recordsIn(stdout).flatMap(([bytes, path]) => (onDisk.has(path) ? [[onDisk.get(path) ?? "", bytes]] : [])),
      );
    },
    async largestFiles(folder) {
      const { stdout } = await run(
        ["find", folder, "-xdev", "-type", "f", "-size", "+1M", "-printf", String.raw`%b\t/%P\0`],
        options,
      );
      return recordsIn(stdout)
        .toSorted(([a], [b]) => b - a)
        .slice(0, MAX_LISTED_FILES)
        .map(([blocks, path]) => ({ path: path.slice(0, MAX_PATH_CHARS), bytes: blocks * BLOCK_BYTES }));
    },
  };
}

/** Returns the writable layer of the root mount. The kernel writes a space or a comma in it as an octal escape. */
export function upperDirectoryIn(mountinfo: string): string | undefined {
  const path = /^\S+ \S+ \S+ \S+ \/ .* - overlay .*[ ,]upperdir=(\/[^,\s]*)/m.exec(mountinfo)?.[1];
  return path?.replaceAll(/\\([0-7]{3})/g, (_, code: string) => String.fromCodePoint(Number.parseInt(code, 8)));
}

/** Each record is a number, a tab and a path, and ends with a zero byte. */
function recordsIn(output: string): readonly (readonly [number, string])[] {
  return output
    .split("\0")
    .slice(0, -1)
    .map((record) => [Number.parseInt(record, 10), record.slice(record.indexOf("\t") + 1)]);
}
